/* The set of active alarms. Each is stored in bucket `alarm`, with the marshalled AlarmMember as its key.
 *
 * The set changes only when an Alarm request is applied, so it is the same on every member.
 *
 * Threads: loop thread only. */
#ifndef MACHINE_ALARM_H
#define MACHINE_ALARM_H

#include "storage/backend/backend.h"

enum alarm_type {
    ALARM_NONE = 0,
    ALARM_NOSPACE = 1,
    ALARM_CORRUPT = 2,
};

struct alarm {
    uint64_t member_id;
    int32_t type; /* enum alarm_type, or a type of a newer version */
};

struct alarms;

/* Reads the bucket. ERR_CORRUPT: a row is no AlarmMember. The backend must outlive the set. */
FALLIBLE alarms_open(struct backend *backend, struct alarms **out, struct errbuf *why);
void alarms_close(struct alarms **alarms);

/* Returns false if the alarm was already active, or the set is full. */
bool alarms_activate(struct alarms *alarms, struct alarm alarm);
/* Returns false if the alarm was not active. */
bool alarms_deactivate(struct alarms *alarms, struct alarm alarm);

bool alarms_any(const struct alarms *alarms, enum alarm_type type);
/* Alarms are indexed in order of type, then member ID. */
size_t alarms_count(const struct alarms *alarms);
struct alarm alarms_at(const struct alarms *alarms, size_t at);

/* "NONE", "NOSPACE", "CORRUPT", or "UNKNOWN" */
const char *alarm_type_name(int32_t type);

/* Appends the marshalled AlarmMember, which is both the wire and the disk format. */
void alarm_encode(struct alarm alarm, struct buf *out);
FALLIBLE alarm_decode(struct slice in, struct alarm *out);

#endif
