/* Membership: who is in the cluster, and the texts in which etcd keeps that.
 *
 * A member_set is the applied membership: members sorted by id, the ids that were removed for
 * good, and the cluster version. It changes only when configuration entries and attribute
 * requests are applied. It knows three forms:
 *
 *   v3 rows     buckets `members` and `members_removed` (docs/internals/formats/db.md): one JSON a member
 *   v2 store    files in a tree (state/v2store/v2store.h), from which etcd 3.4 and 3.5 recover it
 *   conf change the JSON context of a raftpb.ConfChange
 *
 * It is not the raft configuration (raft/) and does no I/O.
 *
 * Ownership: the set owns its members; pointers are valid until the next change.
 * Threads:   loop thread only. */
#ifndef STATE_MEMBER_H
#define STATE_MEMBER_H

#include "base/bytes.h"
#include "base/replica_id.h"

typedef uint64_t member_id;

/* A member has at most this many URLs of a kind, and a name of at most this many bytes: far above
 * any real cluster, below any harm. */
#define MEMBER_URLS_MAX 64
#define MEMBER_TEXT_MAX 4096

struct member_urls {
    char **urls;
    size_t count;
};

struct member {
    member_id id;
    char *name; /* "" until the member has published itself */
    struct member_urls peer_urls;
    struct member_urls client_urls; /* empty until published */
    bool is_learner;
};

/* A cluster accepts no more read replicas than this, so that they cannot use up RAFT_MEMBERS_MAX and
 * block the replacement of a voter. */
#define MEMBER_REPLICAS_MAX 32

/* A read replica is a learner that serves clients, is never promoted and does not count against
 * --max-learners. `is_learner` is true for it. */
static inline bool member_is_replica(const struct member *member)
{
    return member->is_learner && replica_id_matches(member->id);
}

struct member_set;

struct member_set *member_set_new(uint64_t cluster_id);
void member_set_free(struct member_set **set);

/* Adds a copy. ERR_EXISTS: the id is there; ERR_NOT_FOUND: it was removed before, and ids are
 * never used twice. */
FALLIBLE member_set_add(struct member_set *set, const struct member *member);
/* ERR_NOT_FOUND when there is no such member. Remembers the id as removed. */
FALLIBLE member_set_remove(struct member_set *set, member_id id);
FALLIBLE member_set_promote(struct member_set *set, member_id id);
FALLIBLE member_set_peer_urls(struct member_set *set, member_id id, const struct member_urls *urls);
FALLIBLE member_set_attributes(struct member_set *set, member_id id, struct slice name,
                               const struct member_urls *client_urls);
/* "3.4.0"; "" while undecided. */
void member_set_version(struct member_set *set, struct slice version);

const char *member_set_cluster_version(const struct member_set *set);
size_t member_set_count(const struct member_set *set);
size_t member_set_replica_count(const struct member_set *set);
/* The member at a position, in ascending order of ids. */
const struct member *member_set_at(const struct member_set *set, size_t at);
const struct member *member_set_find(const struct member_set *set, member_id id); /* or NULL */
bool member_set_is_removed(const struct member_set *set, member_id id);
size_t member_set_removed_count(const struct member_set *set);
member_id member_set_removed_at(const struct member_set *set, size_t at);
void member_set_check(const struct member_set *set);

/* One member's texts. The encoders append; the decoders return a member whose memory the caller
 * releases with member_fini(), ERR_CORRUPT with a sentence on anything that is no member. */
void member_encode_row(const struct member *member, struct buf *out); /* {"id":N,"peerURLs":…} */
void member_encode_raft_attributes(const struct member *member, struct buf *out);
void member_encode_attributes(const struct member *member, struct buf *out);
FALLIBLE member_decode_row(struct slice text, struct member *out, struct errbuf *why);
/* The context of a ConfChange that makes a voter of a learner; such a one has no URLs. */
void member_encode_promotion(member_id id, struct buf *out);
bool member_decode_promotes(struct slice text);
/* Encodes the context of a ConfChange that adds a learner without counting read replicas against
 * --max-learners. The context is the member's row with one more field, which is not stored. */
void member_encode_exempt_addition(const struct member *member, struct buf *out);
bool member_decode_exempts_replicas(struct slice text);
/* Adds the proposer's --max-learners to `context`, the encoded context of a learner's addition. The
 * field is not stored, and upstream etcd ignores it. */
void member_append_learner_limit(int64_t limit, struct buf *context);
/* Returns false if the context states no limit. */
bool member_decode_learner_limit(struct slice text, uint64_t *out);
FALLIBLE member_decode_attributes(struct slice text, struct member *out, struct errbuf *why);
void member_fini(struct member *member);
void member_urls_add(struct member_urls *list, struct slice url);
void member_urls_fini(struct member_urls *list);

/* ---- the v2 store (state/v2store/v2store.h), in which etcd keeps the membership, too ------------------ */

struct v2store;

/* The changes of the store that go with those of the membership: once for each. */
void member_v2_add(struct v2store *store, const struct member *member);
void member_v2_update(struct v2store *store, const struct member *member);  /* URLs, or promoted */
void member_v2_publish(struct v2store *store, const struct member *member); /* its attributes */
void member_v2_remove(struct v2store *store, member_id id);
void member_v2_version(struct v2store *store, struct slice version);
/* Fills an empty set from the store. ERR_CORRUPT with a sentence. */
FALLIBLE member_set_read_v2(struct member_set *set, const struct v2store *store,
                            struct errbuf *why);
/* Replaces the store's membership, and keeps its keys and users. */
void member_set_write_v2(const struct member_set *set, struct v2store *store);
/* The document of a store that has this membership and nothing else: for a new cluster's first .snap
 * file. Appends. */
void member_set_encode_v2(const struct member_set *set, struct buf *out);

#endif
