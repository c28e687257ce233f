/* Requests to /v2/keys and what their answers mean.
 *
 * Ownership: requests and answers live in the caller's arena; answers point into the body that they
 *            were read from only while keys2_read() runs.
 * Threads:   pure. */
#ifndef CLIENT2_KEYS2_H
#define CLIENT2_KEYS2_H

#include "client/v2/client2.h"

/* "/v2/keys/a" of the key "a" or "/a". Requests take such a path, or whatever a discovery URL has in
 * its place. */
const char *keys2_path(struct arena *arena, const char *key);

enum keys2_exist {
    KEYS2_ANY,    /* create or replace */
    KEYS2_EXISTS, /* only what is there */
    KEYS2_IS_NEW, /* only what is not there */
};

struct keys2_set {
    const char *path;
    struct slice value; /* not of a directory */
    bool is_dir;
    enum keys2_exist exist;
    const char *old_value; /* what it has to be; "": anything */
    uint64_t old_index;    /* likewise; 0: anything */
    int64_t ttl_s;         /* 0 or less: none */
};
/* All requests: everything but total_ns is filled in. */
void keys2_set(struct arena *arena, const struct keys2_set *set, struct client2_request *out);
/* A new key below the directory, named after the index. */
void keys2_append(struct arena *arena, const char *path, struct slice value, int64_t ttl_s,
                  struct client2_request *out);

struct keys2_get {
    const char *path;
    bool is_recursive;
    bool is_sorted;
    bool is_quorum; /* agreed upon by a majority */
};
void keys2_get(struct arena *arena, const struct keys2_get *get, struct client2_request *out);

/* The first change from `index` on, or with 0 from now on. */
void keys2_watch(struct arena *arena, const char *path, bool is_recursive, uint64_t index,
                 struct client2_request *out);

struct keys2_delete {
    const char *path;
    bool is_dir; /* an empty one, too */
    bool is_recursive;
    const char *old_value;
    uint64_t old_index;
};
void keys2_delete(struct arena *arena, const struct keys2_delete *delete,
                  struct client2_request *out);

/* ---- answers --------------------------------------------------------------------------------- */

struct keys2_node {
    struct slice key;
    struct slice value;
    bool is_dir;
    bool has_nodes; /* "nodes" was there, if empty */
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

/* What a server has answered.
 *
 * ERR_INVALID  it refuses: out->error says why, and *why as etcd's client does:
 *              "100: Key not found (/x) [7]"
 * ERR_EOF      an empty body: a long poll that has ended without an event
 * ERR_CORRUPT  no answer of etcd's */
FALLIBLE keys2_read(struct arena *arena, const struct client2_response *answer,
                    struct keys2_result *out, struct errbuf *why);

/* The event as Go's encoding/json writes client.Response. Appends, without a newline. */
void keys2_event_json(const struct keys2_event *event, struct buf *out);

#endif
