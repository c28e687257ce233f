/* Describes a request for slow-request warnings, in upstream's format. Values are replaced by their sizes, and long
 * texts are truncated. */
#ifndef MACHINE_REQUEST_TEXT_H
#define MACHINE_REQUEST_TEXT_H

#include "machine/request_kind.h"

/* Longer texts end in "...". */
#define REQUEST_TEXT_MAX ((size_t)1024)

/* Appends a text such as `put:<key:"a" value_size:3 >` or `key:"a" range_end:"b" limit:5 `. For a kind without keys it
 * appends the kind's name. */
void request_text(enum request_kind kind, const void *message, struct buf *out);

/* The `text` functions of requests.def. */
void request_text__range(const void *message, struct buf *out);
void request_text__txn_read(const void *message, struct buf *out);
void request_text__put(const void *message, struct buf *out);
void request_text__delete(const void *message, struct buf *out);
void request_text__txn(const void *message, struct buf *out);
void request_text__compact(const void *message, struct buf *out);
void request_text__lease_grant(const void *message, struct buf *out);
void request_text__lease_revoke(const void *message, struct buf *out);

#endif
