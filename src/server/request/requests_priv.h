/* The state of the request path; private to this directory. */
#ifndef SERVER_REQUEST_REQUESTS_PRIV_H
#define SERVER_REQUEST_REQUESTS_PRIV_H

#include "server/request/requests.h"

/* How many lease requests may be in flight to the leader: server/request/lease_forward.c. */
struct lease_window {
    size_t in_flight;
    size_t extra;      /* allowed beyond the minimum */
    raft_id leader;    /* the leader that `extra` applies to */
    mono_ns grown_at;  /* waiting up to this time is accounted for in `extra` */
    mono_ns needed_at; /* when more than half of the window was last in use */
};

/* A read that takes several steps. It is embedded in the state of its kind, in the request's arena. */
struct server_read {
    /* Works until the response is known (true), or *budget is used up. */
    bool (*step)(struct server *server, struct server_request *request, uint64_t *budget);
    /* Exactly one of these two ends the read. respond() finishes the request, or moves it to its next state. */
    void (*respond)(struct server *server, struct server_request *request,
                    struct server_read *read);
    void (*drop)(struct server_read *read);
};

/* read_queue.c */
/* Returns true if the read must be refused for lack of memory, and sets request->text. Many reads are admitted
 * before the first one ends, so each is checked again as it grows. A member's own requests, such as those of
 * /health, always pass. */
bool server__lacks_memory(struct server *server, struct server_request *request,
                          uint64_t reply_len);
#define READ_LANES 64
/* Queues `read` for its first step. */
void server__queue_read(struct server *server, struct server_request *request,
                        struct server_read *read);
/* Like server__queue_read(), but takes the first step immediately. */
void server__begin_read(struct server *server, struct server_request *request,
                        struct server_read *read);
/* Appends a request that has become RANGING to its lane. */
void server__enter_lane(struct server *server, struct server_request *request);

/* submit.c: serves a request that has passed its gates after a wait; `ctx` is the server. */
void server__on_gates_passed(void *ctx, struct gate_entry *entry);

/* reconfig_check.c: checks the waiting membership changes again, until one is proposed. */
void server__resume_changes(struct server *server);

/* resubmit.c */
struct resubmission {
    raft_index seen_index; /* of the last entry that was searched for its request */
    raft_term seen_term;
    mono_ns unprovable_until; /* A proposal up to this time may have been applied unseen. */
    raft_term proposed_term;  /* of the last proposal of a request */
    raft_term awaited_term;   /* New proposals wait for its first entry, until `awaits_until`. */
    mono_ns awaits_until;
};

struct requests {
    struct request_hooks hooks;
    struct gate_queue gates;
    struct list in_state[REQUEST_STATE_COUNT]; /* each in the order of arrival */
    struct map proposed;  /* proposed writes by ID; unused in a single-member cluster */
    mono_ns submitted_at; /* when the last request passed its gates */
    struct read_attempts read_attempts; /* for the requests in AWAITS_READ_INDEX */

    struct list lanes[READ_LANES]; /* the requests that are RANGING, by their connection */
    uint64_t busy_lanes;           /* bit i is set if lane i may have requests */
    unsigned next_lane;
    struct resubmission resubmission;

    struct list lease_forward_queue; /* lease requests that wait to be sent to the leader */
    struct lease_window lease_window;
    struct server_request
        *assured_list; /* may finish while memory is short (lease_list.c); or NULL */

    struct list sources;                /* struct server_source: large responses being sent */
    struct read_ahead_pool *read_ahead; /* the memory of `sources` */
    mono_ns sources_until;              /* This turn works on sources until this time. */
    struct list pins;                   /* struct server_pin: those that wait for a commit */

    struct tokens *tokens;
    struct signed_tokens *signed_tokens; /* NULL if simple tokens are used */
    server_auth_change_fn *auth_changed; /* server_on_auth_change() */
    void *auth_changed_ctx;
};

#endif
