/* The edit distance between two words, for suggesting a correction of a misspelled one. */
#ifndef BASE_EDITS_H
#define BASE_EDITS_H

#include <stddef.h>

/* Longer words are not compared, which bounds the work and the stack. */
#define EDITS_LEN_MAX 96

/* Returns the Levenshtein distance: the fewest characters to insert, delete or replace. Case is ignored, and "_" equals
 * "-". Returns SIZE_MAX if a word is longer than EDITS_LEN_MAX. */
size_t edit_distance(const char *a, const char *b);

#endif
