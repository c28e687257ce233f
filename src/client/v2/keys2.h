/* Builds v2 API requests to /v2/keys, and parses their responses.
 *
 * Ownership: requests and results live in the caller's arena. A result does not point into the response body.
 *
 * Threads: any; the functions hold no state. */
#ifndef CLIENT2_KEYS2_H
#define CLIENT2_KEYS2_H

#include "client/v2/client2.h"

/* Returns "/v2/keys/a" for the key "a" or "/a". The requests below take such a path, or that of a discovery URL. */
const char *keys2_path(struct arena *arena, const char *key);

enum keys2_exist {
    KEYS2_ANY,    /* create or replace */
    KEYS2_EXISTS, /* update only */
    KEYS2_IS_NEW, /* create only */
};

struct keys2_set {
    const char *path;
    struct slice value; /* ignored for a directory */
    bool is_dir;
    enum keys2_exist exist;
    const char *old_value; /* required previous value; "": any */
    uint64_t old_index;    /* required previous index; 0: any */
    int64_t ttl_s;         /* 0 or less: none */
};
/* Each request builder sets every field of `out` except total_ns. */
void keys2_set(struct arena *arena, const struct keys2_set *set, struct client2_request *out);
/* Creates an in-order key, named after its index, in the directory `path`. */
void keys2_append(struct arena *arena, const char *path, struct slice value, int64_t ttl_s,
                  struct client2_request *out);

struct keys2_get {
    const char *path;
    bool is_recursive;
    bool is_sorted;
    bool is_quorum; /* linearizable read */
};
void keys2_get(struct arena *arena, const struct keys2_get *get, struct client2_request *out);

/* Waits for the first change at or after `index`; 0 means from now on. */
void keys2_watch(struct arena *arena, const char *path, bool is_recursive, uint64_t index,
                 struct client2_request *out);

struct keys2_delete {
    const char *path;
    bool is_dir; /* also allows deleting an empty directory */
    bool is_recursive;
    const char *old_value;
    uint64_t old_index;
};
void keys2_delete(struct arena *arena, const struct keys2_delete *delete,
                  struct client2_request *out);

/* ---- responses --------------------------------------------------------------------------------- */

struct keys2_node {
    struct slice key;
    struct slice value;
    bool is_dir;
    bool has_nodes; /* "nodes" was present, even if empty */
    const struct keys2_node *nodes;
    size_t node_count;
    uint64_t created_index;
    uint64_t modified_index;
    struct slice expiration; /* RFC 3339; empty: none */
    int64_t ttl_s;
};

struct keys2_event {
    struct slice action; /* "get", "set", ... */
    const struct keys2_node *node;
    const struct keys2_node *previous; /* or NULL */
    uint64_t index;                    /* X-Etcd-Index */
};

struct keys2_error {
    int64_t code; /* 100: Key not found, ... */
    struct slice message;
    struct slice cause;
    uint64_t index;
};
#define KEYS2_EXISTS_ALREADY 105

struct keys2_result {
    struct keys2_event event; /* with ERR_OK */
    struct keys2_error error; /* with ERR_INVALID */
};

/* Parses a response.
 *
 * ERR_INVALID  the server returned an error, which is in out->error, and in *why in upstream's format:
 *              "100: Key not found (/x) [7]"
 * ERR_EOF      an empty body: a long poll that has ended without an event
 * ERR_CORRUPT  the body is not an etcd response */
FALLIBLE keys2_read(struct arena *arena, const struct client2_response *response,
                    struct keys2_result *out, struct errbuf *why);

/* The event as Go's encoding/json writes client.Response. Appends, without a newline. */
void keys2_event_json(const struct keys2_event *event, struct buf *out);

#endif
