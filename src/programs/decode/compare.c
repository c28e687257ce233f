/* Decodes both values, diffs the texts by line, and adds a note for any difference that the lines do not show. */
#include "programs/decode/compare.h"

#include "programs/decode/decode_priv.h"

static void write_side(struct document *document, struct compare_options options, struct buf *out)
{
    if (options.summarizes_binary && document->result.kind == DECODE_BINARY) {
        if (document->comment != NULL) {
            buf_printf(out, "# %s\n", document->comment);
        }
        buf_printf(out, "%zu bytes\n", document->value.len);
    } else {
        decode__write(document, out);
    }
}

static bool lacks_final_newline(const struct document *document)
{
    struct slice value = document->value;
    return value.len > 0 && value.data[value.len - 1] != '\n';
}

/* Treats JSON as plain text if the other value is text. Indenting it would hide what the two have in common, such as
 * the same JSON with a typo. */
static void keep_json_as_text(struct document *document, const struct document *other)
{
    if (document->result.kind == DECODE_JSON && other->result.kind == DECODE_TEXT) {
        document->result.kind = DECODE_TEXT;
    }
}

static const char *choose_note(const struct comparison *comparison, const struct document *old,
                               const struct document *new)
{
    const struct line_diff *lines = &comparison->lines;
    if (slice_eq(old->value, new->value)) {
        return "Only the compression changed.";
    }
    if (comparison->result.is_truncated) {
        return "The values are too large to compare completely.";
    }
    if (old->result.kind == DECODE_TEXT && new->result.kind == DECODE_TEXT && old->value.len > 0 &&
        new->value.len > 0 && lacks_final_newline(old) != lacks_final_newline(new)) {
        return lacks_final_newline(old) ? "A final newline was added."
                                        : "The final newline was removed.";
    }
    if (lines->run_count > 1 || (lines->run_count == 1 && lines->runs[0].op != LINE_EQUAL)) {
        return "";
    }
    return new->result.kind == DECODE_ENCRYPTED ? "The ciphertext changed."
           : new->result.kind == DECODE_BINARY  ? "The binary value changed, but not its size."
                                                : "Only the formatting or encoding changed.";
}

void comparison_init(struct comparison *comparison, struct slice key, struct slice old,
                     struct slice new, struct compare_options options)
{
    const struct decode_options decoding = {.show_secrets = options.show_secrets};
    struct document before;
    struct document after;
    if (options.is_raw) {
        decode__parse_raw(&before, old);
        decode__parse_raw(&after, new);
    } else {
        decode__parse(&before, key, old, decoding);
        decode__parse(&after, key, new, decoding);
    }
    keep_json_as_text(&before, &after);
    keep_json_as_text(&after, &before);
    if (before.root != NULL && after.root != NULL) {
        secrets_mark_changes(before.root, after.root);
    }
    *comparison = (struct comparison){0};
    write_side(&before, options, &comparison->old_text);
    write_side(&after, options, &comparison->new_text);
    line_diff_init(&comparison->lines, buf_slice(&comparison->old_text),
                   buf_slice(&comparison->new_text));
    comparison->result = (struct decode_result){
        .kind = new.len > 0 ? after.result.kind : before.result.kind,
        .is_masked = before.result.is_masked || after.result.is_masked,
        .is_truncated = before.result.is_truncated || after.result.is_truncated ||
                        comparison->lines.is_truncated,
    };
    comparison->note = slice_eq(old, new) ? "" : choose_note(comparison, &before, &after);
    decode__fini(&before);
    decode__fini(&after);
}

void comparison_fini(struct comparison *comparison)
{
    line_diff_fini(&comparison->lines);
    buf_fini(&comparison->old_text);
    buf_fini(&comparison->new_text);
}
