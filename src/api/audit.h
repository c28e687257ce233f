/* The audit log (--audit-log): one JSON line for each change, login, denied request and snapshot download, and with
 * --audit-reads for each read. The member that received the request writes the line; audit_changes.h adds its
 * effects. Lines contain keys, but never values, passwords or tokens.
 *
 * Lines are buffered in memory and written by a dedicated thread. A full or slow disk drops lines, and never fails a
 * request. The number of dropped lines is reported in the server log and in the next audit line.
 *
 * Threads: loop thread only. */
#ifndef API_AUDIT_H
#define API_AUDIT_H

#include "base/text/json_writer.h"
#include "config/config.h"
#include "env/loop.h"

struct audit;

/* Opens the audit log. Sets *out to NULL if none is configured. */
FALLIBLE audit_open(struct env *env, struct loop *loop, const struct config *config,
                    uint64_t cluster_id, struct audit **out, struct errbuf *why);
/* Reopens the file after another program, such as logrotate, has renamed it. */
void audit_reopen(struct audit *audit);
/* Writes the buffered lines, closes the file and sets *audit to NULL. Safe on NULL. */
void audit_close(struct audit **audit);

/* One event. Texts are borrowed. */
struct audit_event {
    const char *method;   /* "Put" */
    const char *client;   /* the client's address */
    struct slice user;    /* else the name in the client's certificate; may be empty */
    struct slice request; /* the request as text; may be empty */
    int64_t revision;     /* the revision that it created; 0: no key has changed */
    const char *error;    /* NULL on success */
    struct slice fields;  /* further JSON fields, from audit_fields() */
};
/* Returns a writer that adds to the `fields` of an event. */
static inline struct json_writer audit_fields(struct buf *fields)
{
    return json_continue_object(fields, JSON_ESCAPE_ZAP, fields->len > 0);
}
void audit_write(struct audit *audit, const struct audit_event *event);
/* Returns an empty, reused buffer in which to build the `request` or `fields` of the next event. */
struct buf *audit_scratch(struct audit *audit);
/* Returns true while at least half of the buffer is free. Lines that can wait do so until then. */
bool audit_has_room(const struct audit *audit);
/* Stops the thread and writes the buffer on the calling thread, which blocks. Later lines are written by the next
 * call or by audit_close(). */
void audit_flush_at_exit(struct audit *audit);
bool audit_has_reads(const struct audit *audit);

#endif
