/* Compares two values of a key by their decoded text, for the terminal and the web UI.
 *
 * A masked entry of a Secret that has changed appears as "<masked, before>" and "<masked, after>".
 * Different values never look identical: they have a changed line, or a note.
 *
 * Threads: no shared state. */
#ifndef DECODE_COMPARE_H
#define DECODE_COMPARE_H

#include "programs/decode/decode.h"
#include "programs/decode/line_diff.h"

struct compare_options {
    bool is_raw; /* Compare the stored text or its hex dump, and mask nothing. */
    bool show_secrets;
    bool summarizes_binary; /* Show sizes instead of hex dumps. */
};

struct comparison {
    /* The kind is that of the new value, or of the old one if the new one is empty. */
    struct decode_result result;
    const char *note; /* a static sentence about a difference that the lines do not show, or "" */
    struct line_diff lines;
    struct buf old_text;
    struct buf new_text;
};

/* An absent value is passed as an empty one. The comparison borrows nothing. */
void comparison_init(struct comparison *comparison, struct slice key, struct slice old,
                     struct slice new, struct compare_options options);
void comparison_fini(struct comparison *comparison);

#endif
