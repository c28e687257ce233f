/* A delete of many keys is logged as follows (see audit_changes.h):
 *   1. write_first_line() writes the request's own line, with the keys that fit into INLINE_BYTES.
 *   2. If keys remain, a cursor into the request's revision joins the backlog.
 *   3. A timer calls write_continuation_line() for the oldest cursor, one "KeysDeleted" line at a time.
 * Keys that were compacted first, or that find the backlog full, are only counted, in the field `unlisted`. */
#include "api/audit_changes.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "base/text/utf8.h"
#include "machine/apply_v2.h"
#include "server/server.h"

#include <inttypes.h>

/* Key bytes in a request's own line, and in each line that follows it. A key that does not fit goes
 * into the next line, alone if necessary: keys are never truncated. */
#define INLINE_BYTES ((size_t)4096)
#define CONTINUATION_BYTES ((size_t)32 * 1024)
/* Rows read for one line, puts included: about 0.1 ms. */
#define ROWS_MAX 1024
/* Requests whose keys wait to be listed. Beyond that, keys are only counted, as `unlisted`. That happens only if the
 * audit log's disk stalls while this many large deletes are applied. */
#define BACKLOG_MAX 4096
/* How often a full log is checked for room. */
#define RETRY_NS (10 * NS_PER_MS)

/* A position in the deleted keys of one revision. */
struct key_cursor {
    struct revision next;
    uint64_t keys_left; /* keys that no line has yet */
};

/* A request with more deleted keys than its line holds. Owns its strings. */
struct pending_keys {
    struct list link; /* audit_changes.backlog */
    struct key_cursor cursor;
    const char *cause; /* a static string: the request's name, or "LeaseExpired" */
    char *client;
    struct buf user;
};

struct audit_changes {
    struct audit *audit;
    struct server *server;
    struct loop *loop;
    struct timer timer;
    struct list backlog; /* struct pending_keys, oldest first */
    size_t backlog_count;
    /* Reused for each line. */
    struct buf fields;
    struct buf text_keys;
    struct buf binary_keys;
};

/* ---- deleted keys ---------------------------------------------------------------------------- */

/* One pass over the rows of a revision, for one line. */
struct key_scan {
    struct audit_changes *changes;
    struct key_cursor *cursor;
    size_t bytes_left;
    size_t rows_left;
    bool takes_any_length; /* accept the next key however long, so that the line makes progress */
    bool is_full;          /* The scan stopped at the line's limit of bytes or rows. */
};

static void add_key(struct audit_changes *changes, struct slice key)
{
    bool is_text = utf8_valid(key);
    struct buf *out = is_text ? &changes->text_keys : &changes->binary_keys;
    struct json_writer json = json_continue_array(out, JSON_ESCAPE_ZAP, out->len > 0);
    if (is_text) {
        json_put_text(&json, nullptr, key);
    } else {
        json_put_base64(&json, nullptr, key);
    }
}

/* Adds the key of a tombstone to the line. Returns false to stop: at the end of the revision, when the line is full,
 * or after the last deleted key. A full line leaves the cursor at the first row not consumed. */
static bool scan_row(void *ctx, struct revision rev, bool is_delete, struct slice raw)
{
    struct key_scan *scan = ctx;
    struct key_cursor *cursor = scan->cursor;
    struct mvcc_row row;
    if (rev.main != cursor->next.main) {
        return false;
    }
    cursor->next = rev;
    scan->is_full = scan->rows_left == 0;
    if (scan->is_full) {
        return false;
    }
    scan->rows_left--;
    if (!is_delete || mvcc_row_parse(raw, &row) != ERR_OK) {
        return true; /* a corrupt tombstone ends up as `unlisted` */
    }
    scan->is_full = row.key.len > scan->bytes_left && !scan->takes_any_length;
    if (scan->is_full) {
        return false;
    }
    scan->bytes_left -= MIN(row.key.len, scan->bytes_left);
    scan->takes_any_length = false;
    add_key(scan->changes, row.key);
    return --cursor->keys_left > 0;
}

static void put_array(const char *name, const struct buf *items, struct buf *out)
{
    if (items->len > 0) {
        struct json_writer json = audit_fields(out);
        json_open_array(&json, name);
        json_put_items(&json, buf_slice(items));
        json_close(&json);
    }
}

/* Logs only the number of the remaining keys, and marks the cursor as finished. */
static void count_as_unlisted(struct audit_changes *changes, struct key_cursor *cursor)
{
    struct json_writer json = audit_fields(&changes->fields);
    json_put_u64(&json, "unlisted", cursor->keys_left);
    LOG_WARN(server_log(changes->server),
             "the audit record of a delete request is incomplete: some deleted keys are counted "
             "but not named",
             log_u64("revision", (uint64_t)cursor->next.main), log_u64("keys", cursor->keys_left));
    cursor->keys_left = 0;
}

/* Appends one line's keys to changes->fields and advances the cursor. */
static void put_keys(struct audit_changes *changes, struct key_cursor *cursor, bool is_inline)
{
    struct key_scan scan = {
        .changes = changes,
        .cursor = cursor,
        .bytes_left = is_inline ? INLINE_BYTES : CONTINUATION_BYTES,
        .rows_left = ROWS_MAX,
        .takes_any_length = !is_inline,
    };
    buf_reset(&changes->text_keys);
    buf_reset(&changes->binary_keys);
    server_history_from(changes->server, cursor->next, scan_row, &scan);
    put_array("deleted_keys", &changes->text_keys, &changes->fields);
    put_array("deleted_keys_base64", &changes->binary_keys, &changes->fields);
    if (cursor->keys_left > 0 && !scan.is_full) {
        count_as_unlisted(changes, cursor); /* The remaining tombstones are compacted or corrupt. */
    }
}

/* ---- the backlog ----------------------------------------------------------------------------- */

/* Writes the next line for the oldest request of the backlog, and removes the request when all keys are listed. */
static void write_continuation_line(struct audit_changes *changes)
{
    struct pending_keys *pending = CONTAINER_OF(changes->backlog.next, struct pending_keys, link);
    buf_reset(&changes->fields);
    struct json_writer json = audit_fields(&changes->fields);
    json_put_str(&json, "cause", pending->cause);
    size_t len_without_keys = changes->fields.len;
    put_keys(changes, &pending->cursor, false);
    const struct audit_event event = {
        .method = "KeysDeleted",
        .client = pending->client,
        .user = buf_slice(&pending->user),
        .revision = pending->cursor.next.main,
        .fields = buf_slice(&changes->fields),
    };
    if (changes->fields.len > len_without_keys) {
        audit_write(changes->audit, &event);
    }
    if (pending->cursor.keys_left == 0) {
        list_del(&pending->link);
        changes->backlog_count--;
        mem_free(pending->client);
        buf_fini(&pending->user);
        mem_free(pending);
    }
}

static void backlog_on_timer(struct timer *timer)
{
    struct audit_changes *changes = CONTAINER_OF(timer, struct audit_changes, timer);
    bool has_room = audit_has_room(changes->audit);
    if (has_room) {
        write_continuation_line(changes);
    }
    if (changes->backlog_count > 0) {
        timer_start(changes->loop, timer, loop_now(changes->loop) + (has_room ? 0 : RETRY_NS));
    }
}

static void backlog_add(struct audit_changes *changes, const struct audit_event *event,
                        const char *cause, struct key_cursor cursor)
{
    struct pending_keys *pending = NEW(struct pending_keys);
    pending->cursor = cursor;
    pending->cause = cause;
    pending->client = mem_strdup(event->client);
    buf_append_slice(&pending->user, event->user);
    list_add_tail(&changes->backlog, &pending->link);
    if (changes->backlog_count++ == 0) {
        timer_start(changes->loop, &changes->timer, loop_now(changes->loop));
    }
}

/* ---- a request's own line -------------------------------------------------------------------- */

/* Appends the "leases" array. IDs are hexadecimal, as etcdctl prints them; many JSON tools would round a 64-bit
 * number. */
static void put_leases(const lease_id *leases, size_t count, struct json_writer *json)
{
    if (count > 0) {
        json_open_array(json, "leases");
        for (size_t i = 0; i < count; i++) {
            json_put_strf(json, nullptr, "%016" PRIx64, (uint64_t)leases[i]);
        }
        json_close(json);
    }
}

static lease_id lease_named_by(enum request_kind kind, const void *message)
{
    if (kind == REQUEST_PUT) {
        return ((const Etcdserverpb__PutRequest *)message)->lease;
    }
    if (kind == REQUEST_LEASE_GRANT) {
        return ((const Etcdserverpb__LeaseGrantRequest *)message)->id;
    }
    return kind == REQUEST_LEASE_REVOKE ? ((const Etcdserverpb__LeaseRevokeRequest *)message)->id
                                        : 0;
}

/* Appends which branch ran in the Txn and in each nested Txn. */
static void put_branches(const struct txn_summary *summary, struct json_writer *json)
{
    json_put_bool(json, "succeeded", summary->succeeded[0]);
    if (summary->txn_count > 1) {
        json_open_array(json, "nested_succeeded");
        for (size_t i = 1; i < summary->txn_count; i++) {
            json_put_bool(json, nullptr, summary->succeeded[i]);
        }
        json_close(json);
    }
}

/* Writes the event with its leases, branches and first deleted keys, and queues the remaining keys. Fields that are
 * already in changes->fields are kept. `cause` is a static string. */
static void write_first_line(struct audit_changes *changes, struct audit_event event,
                             const char *cause, lease_id lease, const struct txn_summary *summary)
{
    struct json_writer json = audit_fields(&changes->fields);
    struct key_cursor cursor = {.next = {.main = event.revision},
                                .keys_left = summary == NULL ? 0 : summary->deleted};
    put_leases(&lease, lease != 0, &json);
    if (summary != NULL && summary->txn_count > 0) {
        put_branches(summary, &json);
        put_leases(summary->leases, summary->lease_count, &json);
    }
    if (cursor.keys_left > 0) {
        json_put_u64(&json, "deleted", cursor.keys_left);
        put_keys(changes, &cursor, true);
    }
    if (cursor.keys_left > 0 && changes->backlog_count == BACKLOG_MAX) {
        count_as_unlisted(changes, &cursor);
    }
    if (cursor.keys_left > 0) {
        backlog_add(changes, &event, cause, cursor);
    }
    event.fields = buf_slice(&changes->fields);
    audit_write(changes->audit, &event);
}

void audit_changes_write(struct audit_changes *changes, const struct audit_event *event,
                         enum request_kind kind, const void *message,
                         const struct txn_summary *summary)
{
    buf_reset(&changes->fields);
    write_first_line(changes, *event, request_type(kind)->name, lease_named_by(kind, message),
                     summary);
}

void audit_changes_put_v2_key(struct slice key, struct json_writer *json)
{
    if (utf8_valid(key)) {
        json_put_text(json, "key", key);
    } else {
        json_put_base64(json, "key_base64", key);
    }
}

/* ---- events without a client request ---------------------------------------------------------- */

/* Logs a deletion that no client waits for: a lease expired, or the request was canceled, timed out or is replayed. */
static void log_deletion(void *ctx, const struct server_deletion *deletion)
{
    struct audit_changes *changes = ctx;
    bool is_expiry = deletion->summary->is_expiry;
    const char *cause = is_expiry ? "LeaseExpired" : request_type(deletion->kind)->name;
    const struct audit_event event = {
        .method = is_expiry ? cause : "KeysDeleted",
        .client = "",
        .user = deletion->user,
        .revision = deletion->revision,
    };
    buf_reset(&changes->fields);
    if (!is_expiry) {
        struct json_writer json = audit_fields(&changes->fields);
        json_put_str(&json, "cause", cause);
    }
    write_first_line(changes, event, cause, lease_named_by(deletion->kind, deletion->message),
                     deletion->summary);
}

static void write_fields_as(struct audit_changes *changes, const char *method)
{
    const struct audit_event event = {
        .method = method, .client = "", .fields = buf_slice(&changes->fields)};
    audit_write(changes->audit, &event);
}

static void log_v2_expiry(void *ctx, struct slice path)
{
    struct audit_changes *changes = ctx;
    if (slice_starts(path, SLICE(V2_KEYS "/"))) {
        buf_reset(&changes->fields);
        struct json_writer json = audit_fields(&changes->fields);
        audit_changes_put_v2_key(slice_skip(path, strlen(V2_KEYS)), &json);
        write_fields_as(changes, "V2Expired");
    }
}

static void log_peer_snapshot(void *ctx, uint64_t member, uint64_t size)
{
    struct audit_changes *changes = ctx;
    buf_reset(&changes->fields);
    struct json_writer json = audit_fields(&changes->fields);
    json_put_id(&json, "member", member);
    json_put_u64(&json, "size", size);
    write_fields_as(changes, "SnapshotToMember");
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct audit_changes *audit_changes_new(struct audit *audit, struct server *server,
                                        struct loop *loop)
{
    struct audit_changes *changes = NEW(struct audit_changes);
    const struct server_observer observer = {
        .ctx = changes,
        .deleted = log_deletion,
        .v2_expired = log_v2_expiry,
        .sending_snapshot = log_peer_snapshot,
    };
    changes->audit = audit;
    changes->server = server;
    changes->loop = loop;
    timer_init(&changes->timer, backlog_on_timer);
    list_init(&changes->backlog);
    server_set_observer(server, &observer);
    return changes;
}

void audit_changes_free(struct audit_changes **changes)
{
    struct audit_changes *old = *changes;
    if (old == NULL) {
        return;
    }
    timer_stop(old->loop, &old->timer);
    while (old->backlog_count > 0) {
        if (!audit_has_room(old->audit)) {
            audit_flush_at_exit(old->audit);
        }
        write_continuation_line(old);
    }
    buf_fini(&old->fields);
    buf_fini(&old->text_keys);
    buf_fini(&old->binary_keys);
    mem_free(old);
    *changes = NULL;
}
