/* Formats sizes as go-humanize does, which upstream's tools use. */
#ifndef CLI_HUMANIZE_H
#define CLI_HUMANIZE_H

#include "base/bytes.h"

/* Appends a size in decimal units: 24576 becomes "25 kB". */
void humanize_bytes(uint64_t size, struct buf *out);

#endif
