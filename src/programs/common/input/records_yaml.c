/* Reads entries from a YAML list.
 *
 * To make truncation detectable, `etcdctl export` encloses its list in two comment lines, the "markers":
 * a header and RECORDS_YAML_TRAILER. The YAML parser discards comments, so feed_parser() first passes
 * each byte to scan_byte(), which checks that each header has its trailer. */
#include "programs/common/input/records_priv.h"

#include "codec/yaml.h"

#include <inttypes.h>

static FALLIBLE fail_truncated(struct records *records, struct errbuf *why)
{
    return records_fail(records, records->line, why,
                        "the export is truncated: the line \"" RECORDS_YAML_TRAILER
                        "\" is missing. Export again; if the file was shortened on purpose, "
                        "remove line %" PRIu64,
                        records->markers.header_line);
}

/* Handles a complete line: a header starts to expect a trailer, a trailer ends that, and a header in between means
 * that the earlier export is truncated. */
static FALLIBLE check_line_for_markers(struct records *records, struct errbuf *why)
{
    struct records_markers *markers = &records->markers;
    /* A line that overflowed the buffer is no marker. Its first byte still shows whether it is a comment. */
    struct slice text =
        slice_of(markers->text, markers->len > sizeof(markers->text) ? 1 : markers->len);
    while (text.len > 0 && (text.data[text.len - 1] == ' ' || text.data[text.len - 1] == '\t')) {
        text.len--;
    }
    bool is_header =
        slice_eq_str(text, RECORDS_YAML_HEADER) || slice_eq_str(text, RECORDS_ACCESS_HEADER);
    if (is_header && !markers->has_content) {
        markers->marker_indent = markers->indent; /* The whole export may have been indented. */
        records->evidence.is_export = slice_eq_str(text, RECORDS_YAML_HEADER);
    }
    /* A line that is indented further can be part of a value that is itself an export. */
    if (markers->indent <= markers->marker_indent) {
        if (is_header && markers->header_line != 0) {
            return fail_truncated(records, why);
        }
        if (is_header || slice_eq_str(text, RECORDS_YAML_TRAILER)) {
            markers->header_line = is_header ? records->line : 0;
        }
    }
    markers->has_content =
        markers->has_content || (text.len > 0 && text.data[0] != '#' && !slice_eq_str(text, "---"));
    markers->len = 0;
    markers->indent = 0;
    return ERR_OK;
}

static FALLIBLE scan_byte(struct records *records, uint8_t byte, struct errbuf *why)
{
    struct records_markers *markers = &records->markers;
    if (byte == '\n' || byte == '\r') {
        TRY(check_line_for_markers(records, why));
        records->line += byte == '\n';
    } else if ((byte < ' ' && byte != '\t') || byte == 0x7f) {
        /* The parser would reject the character too, but without its line. */
        return records_fail(records, records->line, why,
                            "control character 0x%02x is not allowed in YAML", byte);
    } else if (byte == ' ' && markers->len == 0) {
        markers->indent++;
    } else if (markers->len++ < sizeof(markers->text)) {
        markers->text[markers->len - 1] = (char)byte;
    }
    return ERR_OK;
}

/* Checks the end of the input. Truncation within a line would shorten a value and leave valid YAML, so only a trailer
 * proves that a last line without a line break is complete. */
static FALLIBLE check_end_of_input(struct records *records, struct errbuf *why)
{
    const struct records_markers *markers = &records->markers;
    bool lacks_final_newline = markers->len > 0 || markers->indent > 0;
    bool needed_trailer = markers->header_line != 0;
    TRY(check_line_for_markers(records, why));
    if (markers->header_line != 0) {
        return fail_truncated(records, why);
    }
    if (lacks_final_newline && !needed_trailer) {
        return records_fail(records, records->line, why,
                            "the YAML text may be truncated, because its last line has no line "
                            "break; if it is complete, add one");
    }
    return ERR_OK;
}

/* The YAML parser's read callback. */
static enum err feed_parser(void *ctx, void *data, size_t len, size_t *count_out,
                            struct errbuf *why)
{
    struct records *records = ctx;
    while (records__rest(records).len == 0 && !records->input.is_done) {
        TRY(records__read_more(records, why));
    }
    struct slice text = records__rest(records);
    size_t count = MIN(text.len, len);
    *count_out = count;
    if (count == 0) {
        return check_end_of_input(records, why);
    }
    for (size_t i = 0; i < count; i++) {
        TRY(scan_byte(records, text.data[i], why));
    }
    memcpy(data, text.data, count);
    records->pos += count;
    return ERR_OK;
}

FALLIBLE records__yaml_next(struct records *records, const struct yaml_node **out,
                            struct errbuf *why)
{
    if (records->yaml == NULL) {
        records->yaml = yaml_list_new(feed_parser, records, RECORD_LEN_MAX);
    }
    enum err err = yaml_list_next(records->yaml, &records->arena, out, why);
    if (err == ERR_EOF && !yaml_list_was_found(records->yaml)) {
        /* An export that fails before its first write leaves an empty file, so an empty input is an error. */
        return records_fail(records, 1, why,
                            "the input is empty, so the export may have failed: even an export of "
                            "zero keys contains \"[]\"");
    }
    if (err == ERR_OK || err == ERR_EOF || records->has_failed) {
        return err;
    }
    return err_wrap(why, err, "%s:%zu", records->name, yaml_list_line(records->yaml));
}
