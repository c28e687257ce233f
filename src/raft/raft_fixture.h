/* One member under test, whose peers the test plays. It has id 1, and restarts from this log:
 *
 *     index   10 (snapshot)   11 (committed)   12   13
 *     term     2               2                3    3
 *
 * Its term is 3, and it has not voted. Once elected, it leads term 4, which begins with entry 14. */
#ifndef RAFT_RAFT_FIXTURE_H
#define RAFT_RAFT_FIXTURE_H

#include "raft/raft.h"

#include "unit.h"

#define SUBJECT_EFFECTS_MAX 256

/* A message of type RAFT_MSG_`kind` to the subject. Further fields may follow the term. */
#define MESSAGE(kind, sender, ...)                                                                 \
    ((struct raft_message){.type = RAFT_MSG_##kind, .to = 1, .from = (sender), .term = __VA_ARGS__})

struct subject {
    struct raft *raft;
    bool is_apply_stalled; /* subject_drain() does not report entries as applied. */

    /* The effects of the last subject_drain(). Messages have lost their entries and snapshots. */
    struct raft_message sent[SUBJECT_EFFECTS_MAX];
    size_t sent_count;
    struct raft_read_state reads[SUBJECT_EFFECTS_MAX];
    size_t read_count;
    bool has_synced;
    struct arena contexts;
};

/* Parses "voters/learners/outgoing voters/next learners", with one digit for each member, such as
 * "123/4". A '+' sets auto_leave. The result need not be valid. */
struct raft_conf_state conf_state_of(const char *members);
/* Parses changes such as "v4r2": add voter (v), add learner (l) or remove (r), and one digit. */
struct raft_conf_change conf_change_of(const char *changes);

/* A follower without a leader. `config` may be NULL for the defaults. */
struct subject *subject_new(const char *members, const struct raft_config *config);
/* A leader whose entry 14 is acknowledged by the members in `acknowledging`, such as "23". */
struct subject *subject_new_leader(const char *members, const char *acknowledging,
                                   const struct raft_config *config);
void subject_free(struct subject **subject);

/* Persists and applies everything that is ready, except for the effect of membership changes. */
void subject_drain(struct subject *s);

/* The following functions assert success, and then call subject_drain(). */
void subject_step(struct subject *s, struct raft_message message);
void subject_tick(struct subject *s, unsigned count);
void subject_campaign(struct subject *s);
void subject_elect(struct subject *s);
void subject_apply_change(struct subject *s, const char *changes);

/* The following functions do not call subject_drain(). The snapshot comes from member 2 in term 3. */
enum err subject_propose(struct subject *s, size_t bytes);
enum err subject_propose_change(struct subject *s, const char *changes);
enum err subject_offer_snapshot(struct subject *s, raft_index index, raft_term term,
                                const char *members);

/* Returns the last such message of the last drain, or NULL. */
const struct raft_message *subject_find(const struct subject *s, enum raft_message_type type,
                                        raft_id to);
/* The same for a message that must have been sent. */
struct raft_message subject_sent(const struct subject *s, enum raft_message_type type, raft_id to);
struct raft_status subject_status(const struct subject *s);
struct raft_peer_status subject_peer(const struct subject *s, raft_id id);

#endif
