/* One contact with the endpoints of --join: it logs in, and requests each endpoint's identity and member list. A
 * membership change then goes to the endpoint whose list it is based on, and never to one that may belong to
 * another cluster. Each attempt to join makes a new contact, so that names are resolved again.
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOIN_CONTACT_H
#define BOOTSTRAP_JOIN_CONTACT_H

#include "bootstrap/join_match.h"
#include "client/client_rpc.h"

struct join_contact;

/* Everything in it is borrowed until join_contact_free(). */
struct join_findings {
    /* This is the first linearizable member list; its header is not NULL. NULL: `failure` has the reason. */
    const Etcdserverpb__MemberListResponse *list;
    struct client_result failure;
    const char *failed_step;
    const struct join_endpoint *endpoints;
    size_t count;
};

/* It is called once, from the loop. It may not free the contact. */
typedef void join_contact_fn(void *ctx, const struct join_findings *findings);

/* With a `cluster_id`, only a list of that cluster counts, and the other endpoints are not waited for. The log in
 * `options` is borrowed, and must not be NULL. It fails as client_new() does. */
FALLIBLE join_contact_start(struct env *env, struct loop *loop,
                            const struct client_options *options, uint64_t cluster_id,
                            join_contact_fn *done, void *ctx, struct join_contact **out,
                            struct errbuf *why);

/* Sends one membership change to the endpoint that has sent the list. A removal is marked as automatic, which
 * an etcd.c leader refuses for a member that responds. */
void join_contact_change(struct join_contact *contact, enum method_id method, const void *request,
                         client_rpc_fn *done);

/* Sets the pointer to NULL, and accepts NULL. No callback follows. */
void join_contact_free(struct join_contact **contact);

/* Returns true for a failure that the operator has to correct. Any other may be transient. */
bool join_is_permanent_error(const struct client_result *result);

/* Reads --join-password-file into the arena. The file holds one line; its line ending is not part of the password.
 * Reading a pipe blocks until its writer closes it, which is harmless: no client is served yet. */
FALLIBLE join_read_password(const struct config *config, struct disk *disk, struct arena *arena,
                            const char **out, struct errbuf *why);

/* Sets the user and the password, by default to root with --initial-root-password-file. *file_password is NULL at
 * first, and keeps what was read for later calls. */
FALLIBLE join_set_credentials(const struct config *config, struct disk *disk, struct arena *arena,
                              const char **file_password, struct client_options *options,
                              struct errbuf *why);

#endif
