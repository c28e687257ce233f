/* Shared by the sources of locks and elections. A contender is one attempt to hold a lock or win an election. A
 * lock_key is the etcd key that represents it, attached to the lease of a session. */
#ifndef CLIENT_CONTENDER_PRIV_H
#define CLIENT_CONTENDER_PRIV_H

#include "client/client_priv.h"
#include "client/client_rpc.h"
#include "client/lock/contender.h"
#include "client/lock/session.h"

struct client_session {
    struct client_session_options options;
    struct map_node node; /* client->sessions, once it is ready */
    struct client_rpc *grant;
    struct client_keep *keep; /* NULL before the grant, and after the loss */
    struct list lock_keys;
    /* Released keys, kept to detect that a restore has brought them back; oldest first. */
    struct list idle_keys;
    size_t idle_count;
    int64_t lease;
    bool is_ready;
};

enum contender_state {
    CONTENDER_BLOCKED,  /* The key is another owner's, or is being deleted. */
    CONTENDER_ENTERING, /* In this state and the next two, it is a user of the key. */
    CONTENDER_WAITING,
    CONTENDER_HOLDING,
    CONTENDER_LEAVING, /* It waits for the deletion of the key. */
    CONTENDER_GONE,
};

struct client_contender {
    struct lock_key *key;
    struct list link; /* key->contenders */
    enum contender_state state;
    uint64_t owner;
    bool is_election;
    bool is_try;
    bool is_evicted;
    struct buf value;
    int64_t revision;        /* create revision of the key */
    int64_t header_revision; /* of the response with which it acquired the lock */
    struct client_rpc *proposal;
    struct timer report; /* calls done(): immediately, or at the deadline of leaving */
    client_contender_fn *done;
    void *ctx;
    struct errbuf error;
};

/* The key "<name>/<lease>", which all contenders of one client with that name and lease share. */
struct lock_key {
    struct client *client;
    struct list link;               /* client->lock_keys */
    struct map_node node;           /* client->lock_key_names */
    struct client_session *session; /* NULL: it has ended, or the lease is not a session's */
    struct list session_link;
    struct list idle_link;
    struct buf name; /* the whole key */
    size_t prefix_len;
    int64_t lease;
    struct list contenders; /* oldest first */
    struct timer step;
    struct client_rpc *rpc;
    bool is_entering; /* `rpc` may create the key. */
    bool is_looking;  /* `rpc` only serves waiting contenders. */
    /* the contender for which the key is created; NULL: it was freed */
    struct client_contender *entrant;
    struct client_watch *own_watch;
    struct client_watch *other_watch; /* of the predecessor */
    int64_t revision;                 /* the key's create revision; 0: the key does not exist */
    int64_t known_at;                 /* the store revision at which `revision` was observed */
    int64_t created; /* the revision at which this client is known to have created it */
    bool needs_read; /* `revision` is in doubt. */
    bool has_strays; /* An abandoned attempt may still create it. */
};

/* session.c */
struct client_session *client__session_find(const struct client *client, int64_t lease);
/* Calls lost(), which may free the session and any contender. */
void client__session_lose(struct client_session *session, const char *error);

/* lock_key.c. A key frees itself in a step that finds nothing left to do or to remember. */
struct lock_key *lock_key_get(struct client *client, struct slice name, int64_t lease);
/* Schedules a step, because the key's contenders have changed. */
void lock_key_wake(struct lock_key *key);
/* After a renewal: reads the keys that are held and one that is remembered, because a proxy can hide a restore.
 * After an interruption it reads all. */
void lock_keys_verify(struct client_session *session, bool was_interrupted);
/* The session has ended: the contenders that still wait fail. */
void lock_keys_detach(struct client_session *session);

/* contender.c. Both call done() in a later event-loop iteration. The first error of a contender is the one reported. */
void contender_report(struct client_contender *contender, enum contender_state state,
                      const char *error);
/* Makes a contender leave with an error. NULL stands for the error of an expired session. */
void contender_fail(struct client_contender *contender, const char *error);
/* The key of this holder is gone. It loses its session unless it releases immediately. */
void contender_evict(struct client_contender *contender);

/* lock_request.c: the transactions, which are allocated in the arena and borrow from their arguments. */
/* Creates the key if it is missing, and reads it otherwise. Then reads the oldest key of the name. */
Etcdserverpb__TxnRequest *lock_request_enter(struct arena *arena, const struct lock_key *key,
                                             struct slice value);
/* Both apply only if the key has its known create revision. The first reads its predecessor, the second deletes
 * it. */
Etcdserverpb__TxnRequest *lock_request_look(struct arena *arena, const struct lock_key *key);
Etcdserverpb__TxnRequest *lock_request_delete(struct arena *arena, const struct lock_key *key);
Etcdserverpb__TxnRequest *lock_request_read(struct arena *arena, const struct lock_key *key);
/* Both put the value: the first if the key has this create revision, the second if it has this mod revision. */
Etcdserverpb__TxnRequest *lock_request_propose(struct arena *arena, const struct lock_key *key,
                                               int64_t create_revision, struct slice value);
Etcdserverpb__TxnRequest *lock_request_replace(struct arena *arena, const struct lock_key *key,
                                               int64_t mod_revision, struct slice value);
/* Returns the range at this position of a response with a header, or NULL. `txn` may be NULL. */
const Etcdserverpb__RangeResponse *lock_response_range(const Etcdserverpb__TxnResponse *txn,
                                                       size_t index);

#endif
