/* Applies requests of the v2 API to the v2 store (state/v2store/v2store.h).
 *
 * A request is an etcdserverpb.Request: a PUT, POST or DELETE, a quorum read (QGET), or a SYNC, by which the leader
 * expires keys. It is stored in the Raft log directly, not inside an InternalRaftRequest.
 *
 * Compatibility: every member applies these entries regardless of its flags, so that all have the same store. */
#ifndef MACHINE_APPLY_V2_H
#define MACHINE_APPLY_V2_H

#include "codec/proto/status.h"
#include "state/v2store/v2store.h"

#include "etcdserver.pb-c.h"

/* The keys of the v2 API are below this directory, and clients do not see it. */
#define V2_KEYS "/1"

struct arena;
struct machine;

/* The reply of REQUEST_V2 and REQUEST_V2_READ. */
struct v2_response {
    enum v2_error error;
    enum v2_action action; /* valid if there is no error */
    bool creates;          /* a node was created */
    uint64_t index;        /* the store's index */
    struct slice text;     /* JSON: the event, or the error */
    /* Replaces `text` for a large directory. The caller frees it. It may still be incomplete. */
    struct v2_image *image;
};

/* Serves GET and HEAD from this member's store. *reply_out is a struct v2_response in the arena. Returns false if
 * `is_opportunistic` is set and the read would need an image, which delays the applying of entries. */
bool machine_read_v2(struct machine *machine, const Etcdserverpb__Request *request,
                     bool is_opportunistic, struct arena *arena, struct slice *reply_out);

/* The `apply` function of REQUEST_V2. `reply_out` is NULL if no response is needed. */
enum status machine__apply_v2_request(struct machine *machine, const void *message,
                                      struct arena *arena, struct slice *reply_out);

#endif
