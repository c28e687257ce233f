/* A diagnosis as text for a terminal of 80 columns. Text from servers is escaped.
 *
 * Threads: pure functions. */
#ifndef CTL_OUTPUT_FINDINGS_H
#define CTL_OUTPUT_FINDINGS_H

#include "programs/diagnosis/diagnosis.h"

#define FINDINGS_COLUMNS 80

/* Appends the whole report, with one finding per cause.
 * If it exceeds `rows` lines, equal findings are merged, and later ones lose
 * their details and then their lines; the first finding is always complete. */
void findings_print(const struct diagnosis *diagnosis, size_t rows, struct buf *out);
/* Returns a copy in which adjacent findings that differ only in the member are merged, with the details of the
 * first. */
struct diagnosis findings_merge(struct arena *arena, const struct diagnosis *diagnosis);
/* Appends one line, such as "WARNING m2: the disk is slow [slow-disk]". */
void findings_print_headline(const struct finding *finding, struct buf *out);
/* Appends lines that begin with `indent`. They are broken between words, so a long word exceeds the width. */
void findings_wrap(const char *indent, const char *text, struct buf *out);
/* Returns the number of rules that were not checked on every member. */
size_t findings_unchecked_rules(const struct diagnosis *diagnosis);

#endif
