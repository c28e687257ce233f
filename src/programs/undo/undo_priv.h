/* Shared inside src/programs/undo.
 *
 * The work is a chain of steps, which undo__resume() runs. A step returns true to have undo->step called next, which
 * it may have replaced, and false when it waits or has ended the work. A waiting step is called again from its
 * beginning, so it changes nothing before its last undo__peek(). */
#ifndef UNDO_UNDO_PRIV_H
#define UNDO_UNDO_PRIV_H

#include "programs/undo/change_feed.h"
#include "programs/undo/undo.h"

typedef bool undo_step_fn(struct undo *undo);

/* The topic decides whether a remark is a note or an omission (undo.c). Of those that can apply to many keys, only the
 * first few are kept. */
enum undo_topic {
    TOPIC_NOTE,
    TOPIC_OMISSION,
    TOPIC_LEASE,
    TOPIC_NEW_LEASE,
    TOPIC_OTHER_LEASE,
    TOPIC_TOO_LARGE,
    TOPIC_TERMINATING,
    TOPIC_LOST,
    TOPIC_RECREATED,
    TOPIC_ORPHAN,
    TOPIC_OWNERS,
    TOPIC_VOLUME,
    TOPIC_LOST_VOLUME,
    TOPIC_DEFINITION,
    TOPIC_DELETED_AGAIN,
    TOPIC_COUNT,
};

/* The keys of one lease are rarely adjacent, so this many look-ups are remembered. */
#define KNOWN_LEASES 256

struct known_lease {
    int64_t id; /* 0: the slot is empty */
    bool is_alive;
};

/* Changes after revision `from`, up to `until`, may be in neither the backup nor the target's history. */
struct undo_hole {
    int64_t from;
    int64_t until; /* 0: there is no hole */
};

struct undo {
    struct undo_options options;
    struct undo_request request;
    struct arena arena;
    undo_step_fn *step; /* NULL: no work is in progress */
    struct timer timer; /* resumes the step, or calls done() */
    undo_done_fn *done;
    void *ctx;
    const char *error;
    struct cursor old;     /* reads the source */
    struct cursor current; /* reads the target */
    struct change_feed *feed;
    bool is_feed_over;
    /* the backup's last revision; 0 until the feed has moved on from a backup to the target */
    int64_t backup_end;
    struct plan plan;
    struct buf scratch;
    struct undo_summary summary;
    bool is_namespace_down; /* The namespace was absent or terminating when the plan was made. */
    struct buf remarks;     /* an array of struct undo_remark */
    size_t remarks_taken;
    bool has_omission;
    uint64_t topic_counts[TOPIC_COUNT];
    struct known_lease leases[KNOWN_LEASES]; /* indexed by the ID's remainder */
    struct client_rpc *lease_rpc;
    int64_t wanted_lease; /* of that call */
    struct key_planner *keys;
    struct namespace_planner *namespace;
    struct applier *applier;
    size_t too_large_bytes; /* of the smallest change that was too large; SIZE_MAX: none was */
    uint64_t deleted_again; /* restored objects that were missing or terminating afterwards */
};

/* undo.c */
void undo__resume(void *undo);
/* The next three functions end the work, and return false for the step to pass on. */
bool undo__finish(struct undo *undo);
__attribute__((format(printf, 2, 3))) bool undo__fail(struct undo *undo, const char *format, ...);
bool undo__fail_spool(struct undo *undo, enum err err, const struct errbuf *why);
/* Returns false if the step has to wait or the read has failed. *out is NULL after the last row. */
bool undo__peek(struct undo *undo, struct cursor *cursor, const struct kv_row **out);
/* Reads the source's history. undo->is_feed_over is set before the step is resumed. */
void undo__start_feed(struct undo *undo, struct slice key, bool is_prefix,
                      bool (*on_change)(void *undo, const Mvccpb__Event *event));
/* Once the feed of a backup is over, starts that of the target's history and returns true. */
bool undo__continue_feed(struct undo *undo, struct slice key, bool is_prefix,
                         bool (*on_change)(void *undo, const Mvccpb__Event *event));
/* Call it after the last feed. */
struct undo_hole undo__hole(const struct undo *undo);
bool undo__reads_backup(const struct undo *undo);
/* Returns ": use --backup ...", or "" if the source is a backup. */
const char *undo__backup_hint(struct undo *undo);

/* Stored bytes for a message: shortened, and quoted if necessary. undo__show(bytes).text is valid
 * until the end of the full expression. */
struct undo_text {
    char text[1024];
};
struct undo_text undo__show(struct slice bytes);
__attribute__((format(printf, 3, 4))) void undo__remark(struct undo *undo, enum undo_topic topic,
                                                        const char *format, ...);

/* Finds out whether the old row's lease is alive, if that matters. Returns false if the step has to wait. */
bool undo__look_up_lease(struct undo *undo, const struct kv_row *old);
/* Returns the change that gives a key the old row's value and lease; `current` is NULL for an absent key. That lease
 * must have been looked up. */
struct plan_change undo__change(const struct undo *undo, const struct kv_row *old,
                                const struct kv_row *current);
/* Appends a change to the plan, and notes a lost lease. Returns false on failure. */
bool undo__add(struct undo *undo, const struct plan_change *change);

/* plan_keys.c and plan_namespace.c: the first step of each, and the function that frees its state. */
bool undo__plan_keys(struct undo *undo);
void undo__free_keys(struct undo *undo);
bool undo__plan_namespace(struct undo *undo);
void undo__free_namespace(struct undo *undo);

/* apply.c: the last step of planning, and the only one of applying. */
bool undo__check_quotas(struct undo *undo);
bool undo__apply(struct undo *undo);
struct applier *undo__new_applier(struct undo *undo);

/* Sets the action and the guard with which a namespace's object is restored over `current`, which
 * is NULL for an absent key. */
void undo__decide_object(const struct undo *undo, struct plan_change *change,
                         const struct kv_row *current);

#endif
