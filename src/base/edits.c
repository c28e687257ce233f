#include "base/edits.h"

#include "base/err.h"

#include <stdint.h>
#include <string.h>

static int normalize(char c)
{
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c == '_' ? '-' : c;
}

size_t edit_distance(const char *a, const char *b)
{
    /* One row of the distance matrix: row[j] is the distance between the first i bytes of a and the first j of b. */
    size_t row[EDITS_LEN_MAX + 1];
    size_t b_len = strlen(b);
    if (strlen(a) > EDITS_LEN_MAX || b_len > EDITS_LEN_MAX) {
        return SIZE_MAX;
    }
    for (size_t j = 0; j <= b_len; j++) {
        row[j] = j;
    }
    for (size_t i = 1; a[i - 1] != 0; i++) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= b_len; j++) {
            size_t above = row[j];
            size_t best = diagonal + (normalize(a[i - 1]) != normalize(b[j - 1]));
            best = MIN(above + 1, best);
            row[j] = MIN(row[j - 1] + 1, best);
            diagonal = above;
        }
    }
    return row[b_len];
}
