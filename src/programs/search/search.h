/* Searches the name and the value of one key after the other, for `etcdctl grep` and the web UI.
 *
 * The name counts as line 0, and the lines of the value follow. A Kubernetes object is searched as the
 * YAML of programs/decode/decode.h, so the masked data of a Secret cannot match. Any other value is searched as it
 * is stored. Text that the YAML hides in escapes or base64 is searched too, under the number of its YAML line.
 *
 *     search_begin(&search, key, value);
 *     while ((err = search_next(&search, &hit)) == ERR_OK) { ... }
 *
 * Ownership: the key and the value are borrowed until the next search_begin(), and a hit is valid until the next one.
 * Threads:   one at a time. */
#ifndef SEARCH_SEARCH_H
#define SEARCH_SEARCH_H

#include "base/mem.h"
#include "programs/search/matcher.h"

/* One key may take this much work (programs/search/matcher.h), plus an allowance for its length that no linear
 * search exceeds. That is about a second. */
#define SEARCH_KEY_WORK_MAX ((uint64_t)1000 * 1000 * 1000)

struct search_options {
    struct matcher_options matcher;
    bool in_keys;
    bool in_values;
    bool is_inverted; /* The hits are the lines that do not match. */
    bool is_raw; /* Kubernetes objects are searched as they are stored, unless they are masked. */
    bool show_secrets;
};

struct search_hit {
    uint64_t line_number;     /* 0 for the key name */
    struct slice line;        /* It has no newline, unless it is a key name with one. */
    struct matcher_span span; /* empty in an inverted search */
};

struct search {
    uint64_t work; /* the total of all keys so far */
    /* Both flags are set when the search reaches the value of the current key. */
    bool is_masked;    /* show_secrets would search more of it. */
    bool is_encrypted; /* Only its ciphertext is searched. */
    /* The remaining fields are private. */
    struct search_options options;
    struct matcher *matcher;
    struct slice key;
    struct slice value;
    struct arena arena;           /* holds `value` if it was compressed */
    const char *problem;          /* why the value cannot be searched completely, or NULL */
    struct buf decoded;           /* the output of decode_value() */
    bool is_decoded;              /* `decoded` is searched instead of `value`. */
    struct search_hit plain_line; /* the last line without a marker; see search.c */
    bool has_plain_line_matched;  /* In an inverted search, its marked lines count too. */
    struct slice field_name;      /* from the last DECODE_NAME line */
    struct buf labeled_line;      /* "FIELD (decoded): TEXT", for a hit in a marked line */
    /* for search_is_binary(): the stored value, or the last hit in `decoded` */
    struct slice checked_text;
    struct slice unread;       /* the lines of the value that remain to be searched */
    uint64_t next_line_number; /* of the next plain line; 0: the key name is next */
    uint64_t budget;           /* the work that this key may still take */
};

/* The errors are those of matcher_new(). search_fini() is safe after an error. */
FALLIBLE search_init(struct search *search, const struct search_options *options,
                     struct errbuf *why);
void search_fini(struct search *search);

void search_begin(struct search *search, struct slice key, struct slice value);
/* Finds the next hit of the key.
 *
 * ERR_EOF        there are no more
 * ERR_TOO_LARGE  the rest of the key cannot be searched; *why has the cause */
FALLIBLE search_next(struct search *search, struct search_hit *out, struct errbuf *why);
/* After a hit in the value, returns true if the searched text has a NUL byte or invalid UTF-8. */
bool search_is_binary(const struct search *search);

#endif
