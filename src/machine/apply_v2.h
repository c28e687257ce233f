/* What the v2 API asks for, done to the v2 store (state/v2store/v2store.h).
 *
 * A request is an etcdserverpb.Request: a PUT, POST or DELETE, a GET that is to wait for all entries
 * before it (QGET), or a SYNC, with which the leader tells what has expired. It stands in the log as
 * it is, not inside an InternalRaftRequest.
 *
 * Compatibility: whatever a member is started with, it applies these entries, so that all members
 * have the same store. */
#ifndef MACHINE_APPLY_V2_H
#define MACHINE_APPLY_V2_H

#include "codec/proto/status.h"
#include "state/v2store/v2store.h"

#include "etcdserver.pb-c.h"

/* The keys of the v2 API are below this directory, and clients do not see it. */
#define V2_KEYS "/1"

struct arena;
struct machine;

/* What a request is answered with: the reply of REQUEST_V2 and REQUEST_V2_READ is one of these. */
struct v2_response {
    enum v2_error error;
    enum v2_action action; /* without an error */
    bool creates;          /* something came to be */
    uint64_t index;        /* the store's */
    struct slice text;     /* JSON: the event, or the error */
    /* A large directory, instead of the text: the caller frees it. It may not be whole yet. */
    struct v2_image *image;
};

/* GET and HEAD of this member's own store. *reply_out is a struct v2_response in the arena. False: it is
 * `is_hasty` and would take an image that holds entries up. */
bool machine_read_v2(struct machine *machine, const Etcdserverpb__Request *request, bool is_hasty,
                     struct arena *arena, struct slice *reply_out);

/* Applies a request of the v2 API, for the table of kinds; `reply_out` NULL: no answer is
 * wanted. */
enum status machine__apply_v2_request(struct machine *machine, const void *message,
                                      struct arena *arena, struct slice *reply_out);

#endif
