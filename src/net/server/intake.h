/* The input of one call or connection, as net/server/admission.h counts it. Every protocol keeps an unfinished message,
 * and the request that it becomes, in one of these.
 *
 * It also bounds the time for which an unfinished message keeps other requests out. stalled() is called if the message has
 * not grown by 16 KiB in 30 s while half of a limit is in use. Otherwise it may take any time, as with upstream etcd.
 *
 * Ownership: `admission` is borrowed, and may be NULL for no limits.
 * Threads:   loop thread only. */
#ifndef NET_INTAKE_H
#define NET_INTAKE_H

#include "net/server/admission.h"

#define INTAKE_STALLED_TEXT "etcdserver: too many requests: an unfinished message has stalled"

struct intake {
    uint64_t held; /* bytes; read-only for the owner */
    struct admission *admission;
    struct timer timer;
    void (*stalled)(struct intake *intake);
    uint64_t timed_len; /* of the message when the timer was started */
};

void intake_init(struct intake *intake, struct admission *admission,
                 void (*stalled)(struct intake *intake));
/* Sets the bytes that are held. Returns false, with the client's error in `why`, if an increase is refused. */
bool intake_hold(struct intake *intake, enum admission_class class, uint64_t bytes,
                 struct errbuf *why);
/* Reports how much of an unfinished message has arrived, or 0 once it is complete. */
void intake_await(struct intake *intake, uint64_t len);
/* Releases the bytes and stops the stall timer. Call it before the intake is freed; it may also be used again. */
void intake_release(struct intake *intake);

#endif
