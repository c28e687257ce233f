/* Every request gets its right result while a long operation is half done.
 *
 *   half_done_test.c      the operations, one test for each
 *   half_done_cases.c     the requests
 *   half_done_streams.c   watches and backups, which are no rows of requests.def
 *   half_done_member.c    the member's initial state, and its peers' responses
 *   half_done_check.c     the comparisons
 *
 * The model is the same member at rest, before and after the operation. Other tests show that its results are right.
 * ETCDC_LONG=1 runs all cases; otherwise SEED selects a sample. */
#ifndef SIM_SCRIPTED_HALF_DONE_H
#define SIM_SCRIPTED_HALF_DONE_H

#include "stage.h"

#define SPAN "'range_end':'keyz'"
#define ALL "'key':'keyA'," SPAN
#define KIND(name) (UINT64_C(1) << REQUEST_##name)

/* ---- operations ------------------------------------------------------------------------------ */

/* What clients may see of an operation that is half done. */
enum visibility {
    CHANGES_NOTHING,
    IS_APPLIED, /* All requests see its effect. */
    IS_COMMITTED, /* A request with a later read index sees its effect, and others all or none of it. */
};

struct operation {
    const char *name;
    enum visibility visibility;
    enum { IN_BOTH_ROLES, AS_FOLLOWER, AS_LEADER } roles;
    bool changes_auth;
    bool is_paced_by_writes; /* Applying them may finish it. */
    /* KIND() bits of the requests that may report its progress. Only their status is compared. */
    uint64_t shows_in;
    void (*prepare)(void); /* Adds to the initial state; may be NULL. */
    void (*begin)(void);
    bool (*is_half_done)(void);
    /* Lets it continue, and checks its own result; may be NULL. Disks and applying have resumed before. */
    void (*finish)(void);
};

void check_operation(const struct operation *operation);

/* ---- requests -------------------------------------------------------------------------------- */

#define CASES_MAX 16384

struct request_case {
    enum request_kind kind;
    const char *user;
    const char *json;
    const ProtobufCMessageDescriptor *type;
    struct call *decoded; /* It is made at the first use, and never submitted. */
    bool is_combination;  /* One of thousands, of which CI takes a sample. */
};

/* Lists every case, as root and as the limited user. The member must be open, for the IDs of its peers. */
struct request_case *cases_list(size_t *count_out);
/* Returns a new request with a current token. */
struct call *case_call(struct request_case *which);
/* Returns true if a member may have changed for good after the request, even with its writes held back. */
bool case_changes_member(const struct request_case *which);
/* Hashes a response, without the fields that depend on the time or on the layout of the file. */
uint64_t reply_digest(const struct server_request *request);

/* ---- streams --------------------------------------------------------------------------------- */

enum moment { BEFORE, DURING, AFTER, MOMENT_COUNT };

/* Opens watches with every pair of options. DURING also begins a backup. */
void streams_open(enum moment moment);
/* Compares what the watches of all moments have received, and closes them. */
void streams_check(void);

/* ---- the member ------------------------------------------------------------------------------ */

/* The user u may use the keys from keyB to keyz, and CAT is a learner.
 *
 *   lease 1   keyA to keyZ, which have two versions
 *   lease 2   hidA
 *   lease 3   no key */
void open_with_state(enum who leader);
struct call *as_user(const char *user, struct call *call);
/* Root's request must succeed. */
void run_as_root(struct call *call);
/* The scripted leader responds to forwarded requests. */
void respond_to_forwarded(void);
/* Formats into static storage, until the next call. */
__attribute__((format(printf, 1, 2))) const char *formatted(const char *format, ...);

#endif
