#include "base/text/log_recent.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/redact.h"

/* Only these fields are kept, in this order, so that truncation spares the error. */
static const char *const kept_fields[] = {"error",
                                          "reason",
                                          "why",
                                          "last-reason",
                                          "alarm",
                                          "took",
                                          "exceeded-duration",
                                          "clock-drift",
                                          "user",
                                          "remote",
                                          "remote-addr",
                                          "response type",
                                          "peer-id",
                                          "remote-peer-id",
                                          "remote-peer-id-from",
                                          "remote-peer-server-name",
                                          "remote-peer-cluster-id",
                                          "address",
                                          "endpoint",
                                          "path",
                                          "dir",
                                          "file",
                                          "subject",
                                          "limit",
                                          "mechanism",
                                          "remedy"};

static void recent_lock(struct log_recent *recent)
{
    while (atomic_exchange_explicit(&recent->is_locked, true, memory_order_acquire)) {
    }
}

static void recent_unlock(struct log_recent *recent)
{
    atomic_store_explicit(&recent->is_locked, false, memory_order_release);
}

/* Hashes the text without digits and dots, so that lines that differ only in numbers get one ID. Member IDs are
 * hexadecimal, so 'a' to 'f' count as digits. */
static uint64_t hash_without_numbers(uint64_t seed, struct slice text)
{
    uint8_t kept[128];
    size_t len = 0;
    for (size_t i = 0; i < text.len && len < sizeof(kept); i++) {
        if (strchr("0123456789abcdef.", text.data[i]) == NULL) {
            kept[len++] = text.data[i];
        }
    }
    return hash64(seed, slice_of(kept, len));
}

/* Appends "key: value" for a text, duration or hexadecimal field, and ignores other fields. */
static void append_detail(const struct log_field *field, struct buf *out)
{
    const char *comma = out->len == 0 ? "" : ", ";
    if (field->kind == LOG_KIND_STR && field->value.text.len > 0) {
        buf_printf(out, "%s%s: ", comma, field->key);
        buf_append_slice(out, field->value.text);
    } else if (field->kind == LOG_KIND_DURATION) {
        buf_printf(out, "%s%s: ", comma, field->key);
        go_format_duration(field->value.i64, out);
    } else if (field->kind == LOG_KIND_HEX) {
        buf_printf(out, "%s%s: %llx", comma, field->key, (unsigned long long)field->value.u64);
    }
}

/* Returns the entry with this ID. Otherwise claims a free entry, or the least recently logged one, with a count of
 * 0. */
static struct log_warning *find_or_claim_slot(struct log_recent *recent, uint64_t id)
{
    struct log_warning *oldest = &recent->warnings[0];
    for (size_t i = 0; i < recent->count; i++) {
        struct log_warning *slot = &recent->warnings[i];
        if (slot->id == id) {
            return slot;
        }
        oldest = slot->last_ns < oldest->last_ns ? slot : oldest;
    }
    struct log_warning *slot =
        recent->count < LOG_RECENT_MAX ? &recent->warnings[recent->count++] : oldest;
    slot->count = 0;
    return slot;
}

static void recent_store(struct log_recent *recent, struct log_warning *warning)
{
    recent_lock(recent);
    struct log_warning *slot = find_or_claim_slot(recent, warning->id);
    warning->count = slot->count + 1;
    *slot = *warning;
    recent_unlock(recent);
}

void log_recent_add(struct log_recent *recent, enum log_level level, int64_t now_ns,
                    const char *message, const struct log_field *fields, size_t field_count)
{
    struct log_warning warning = {.id = hash_without_numbers(0, slice_str(message)),
                                  .last_ns = now_ns,
                                  .is_error = level >= LOG_LEVEL_ERROR};
    struct buf details = {0};
    for (size_t k = 0; k < ARRAY_LEN(kept_fields); k++) {
        for (size_t i = 0; i < field_count; i++) {
            if (fields[i].kind != LOG_KIND_SKIP && strcmp(fields[i].key, kept_fields[k]) == 0) {
                append_detail(&fields[i], &details);
            }
        }
        if (k == 0) { /* The ID covers the field "error", which comes first. */
            warning.id = hash_without_numbers(warning.id, buf_slice(&details));
        }
    }
    log_recent_sanitize(slice_str(message), warning.message, sizeof(warning.message));
    log_recent_sanitize(buf_slice(&details), warning.details, sizeof(warning.details));
    buf_fini(&details);
    recent_store(recent, &warning);
}

void log_recent_add_failure(struct log_recent *recent, int64_t now_ns, const char *operation,
                            const char *error, const char *client)
{
    struct log_warning failure = {.last_ns = now_ns};
    struct slice unquoted = slice_of(error, strcspn(error, "\"`"));
    struct buf text = {0};
    buf_printf(&text, "%s: ", operation);
    buf_append_slice(&text, unquoted);
    buf_append_str(&text, error[unquoted.len] == 0 ? "" : "...");
    failure.id = hash_without_numbers(hash64(0, slice_str(operation)), unquoted);
    log_recent_sanitize(buf_slice(&text), failure.message, sizeof(failure.message));
    log_recent_sanitize(slice_str(client), failure.details, sizeof(failure.details));
    buf_fini(&text);
    recent_store(recent, &failure);
}

void log_recent_reset(struct log_recent *recent)
{
    if (recent != NULL) {
        recent_lock(recent);
        recent->count = 0;
        recent_unlock(recent);
    }
}

size_t log_recent_copy(struct log_recent *recent, struct log_warning out[LOG_RECENT_MAX])
{
    if (recent == NULL) {
        return 0;
    }
    recent_lock(recent);
    size_t count = recent->count;
    memcpy(out, recent->warnings, count * sizeof(*out));
    recent_unlock(recent);
    return count;
}

void log_recent_sanitize(struct slice text, char *out, size_t size)
{
    struct buf safe = {0};
    size_t len = 0;
    ASSERT(size > 0);
    redact_urls(text, &safe);
    for (; len < safe.len && len + 1 < size; len++) {
        out[len] = (char)(safe.data[len] >= ' ' && safe.data[len] <= '~' ? safe.data[len] : '?');
    }
    out[len] = 0;
    buf_fini(&safe);
}
