/* Converts a stored value to text for people. This is the only decoder: `get --decode`,
 * `history --diff`, `grep` and the web UI all use it. docs/operations/search.md describes the output.
 *
 * The text is always valid UTF-8. For every kind but DECODE_TEXT it ends with a newline and has no
 * decode_is_control() character except newlines and tabs. DECODE_TEXT is the value itself, so a
 * terminal needs programs/common/output/readable.h for it.
 *
 * A value that Kubernetes has compressed is treated as its content.
 *
 * Decoding cannot fail: malformed input is shown as a simpler kind, after a comment line that names
 * the problem. A value that may be a Secret and cannot be parsed is masked as a whole.
 *
 * Memory:  at most about 64 MiB during a call, in addition to the text.
 * Threads: pure functions. */
#ifndef DECODE_DECODE_H
#define DECODE_DECODE_H

#include "base/bytes.h"

/* Generated text is cut at the last line that fits, and ends with a comment that reports it. The
 * largest objects that Kubernetes accepts take about a quarter of this. */
#define DECODE_TEXT_MAX ((size_t)16 * 1024 * 1024)

enum decode_kind {
    DECODE_TEXT,       /* UTF-8 without NUL, or an empty value: unchanged */
    DECODE_JSON,       /* another JSON object or array: indented, one member per line */
    DECODE_KUBERNETES, /* a Kubernetes object in protobuf, JSON or CBOR: YAML */
    DECODE_PROTOBUF,   /* a Kubernetes object of an unknown kind: YAML with field numbers */
    DECODE_ENCRYPTED,  /* encrypted at rest by Kubernetes: one line that names the provider */
    DECODE_BINARY,     /* anything else: a hex dump */
};

/* The first byte of each extra line that `with_raw_text` adds: raw text, raw text of a Secret's data, or the name of
 * the field. YAML never contains these bytes. */
enum decode_marker { DECODE_RAW_TEXT = 1, DECODE_SECRET_DATA, DECODE_NAME };

struct decode_options {
    bool show_secrets; /* Do not mask the contents of Kubernetes Secrets. */
    /* For searches: follow each YAML line that hides text in escapes or base64 with the name of its field and the
     * lines of that text, each after a `decode_marker`. These lines may contain any bytes. */
    bool with_raw_text;
};

struct decode_result {
    enum decode_kind kind;
    bool is_masked;    /* The text hides something that show_secrets would reveal. */
    bool is_truncated; /* The text reached DECODE_TEXT_MAX. */
};

/* Appends the text for `value` to `out`. The key only helps to recognize Secrets, and may be empty. */
struct decode_result decode_value(struct slice key, struct slice value,
                                  struct decode_options options, struct buf *out);

/* Returns "text", "json", "kubernetes", "protobuf", "encrypted" or "binary". */
const char *decode_kind_name(enum decode_kind kind);

/* Returns true for a character that can move the cursor, start an escape sequence, break a line or
 * reorder text: C0 with tab and newline, DEL, C1, bidirectional controls, U+2028 and U+2029. */
bool decode_is_control(uint32_t rune);

#endif
