/* put, get and del: their flags, and the requests that their command lines mean. Shared by the
 * commands and by the operations of a transaction.
 *
 * A builder reads parsed flags and arguments and makes a request, or says what is wrong: the exit
 * code etcdctl ends with, and the sentence behind "Error: ".
 *
 * Ownership: requests live in the arena; arguments are borrowed for its life.
 * Threads:   no shared state. */
#ifndef CTL_INPUT_KV_OP_H
#define CTL_INPUT_KV_OP_H

#include "base/mem.h"
#include "cli/command.h"
#include "rpc.pb-c.h"

/* etcdctl's exit codes (cobrautl); functions return them as ints. */
enum {
    CTL_OK = 0,
    CTL_ERROR = 1,
    CTL_BAD_CONNECTION = 2,
    CTL_INVALID_INPUT = 3,
    CTL_BAD_FEATURE = 4,
    CTL_INTERRUPTED = 5,
    CTL_IO = 6,
    CTL_PARTIAL = 7, /* ours; see programs/common/outcome.h */
    CTL_DRIFT = 8,   /* ours; a dry run with --exit-code has found changes */
    CTL_BAD_ARGS = 128,
};

/* Where a value comes from when the command line has none: all of standard input, appended. */
struct kv_input {
    void (*read_all)(void *ctx, struct buf *out);
    void *ctx;
};

/* By name, as help lists them. */
#define KV_TIMELINE_FLAG                                                                           \
    {"timeline",                                                                                   \
     0,                                                                                            \
     PFLAG_NONEMPTY,                                                                               \
     "",                                                                                           \
     "with --backup: ID of the timeline to read. Each restore of the cluster starts a new "        \
     "timeline in the backup; etcdctl backup list shows them (default: the one that "              \
     "covers the time or revision, or else the newest)",                                           \
     NULL}

#define KV_SHOW_SECRETS_FLAG                                                                       \
    {"show-secrets",                                                                               \
     0,                                                                                            \
     PFLAG_BOOL,                                                                                   \
     "false",                                                                                      \
     "do not mask the contents of Kubernetes Secrets in decoded values",                           \
     NULL}

#define KV_PUT_FLAGS 4
#define KV_GET_FLAGS 21
#define KV_DEL_FLAGS 4
extern const struct pflag_spec kv_put_flags[KV_PUT_FLAGS];
extern const struct pflag_spec kv_get_flags[KV_GET_FLAGS];
/* The first five flags select a past state or decode values, which a transaction does not support. */
#define KV_TXN_GET_FLAGS (KV_GET_FLAGS - 5)
#define kv_txn_get_flags (kv_get_flags + 5)
extern const struct pflag_spec kv_del_flags[KV_DEL_FLAGS];

/* CTL_OK, or the exit code with a sentence appended to *why. */
int kv_op_put(struct arena *arena, const struct pflag_set *flags, const struct kv_input *input,
              Etcdserverpb__PutRequest **out, struct buf *why);
int kv_op_get(struct arena *arena, const struct pflag_set *flags, Etcdserverpb__RangeRequest **out,
              struct buf *why);
/* *warning gets a text when etcdctl warns and waits before it deletes a range without --range. */
int kv_op_del(struct arena *arena, const struct pflag_set *flags,
              Etcdserverpb__DeleteRangeRequest **out, struct buf *warning, struct buf *why);

/* --consistency: l or s. CTL_BAD_FEATURE otherwise. */
int kv_op_consistency(const char *text, bool *is_serializable, struct buf *why);

/* strconv.ParseInt(text, 16, 64), as leases are written; returns its words for what is wrong, or
 * NULL. */
const char *kv_op_parse_hex(const char *text, int64_t *out);

#endif
