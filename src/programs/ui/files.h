/* The static files of the web UI, which are embedded in the program.
 *
 * Threads: pure functions. */
#ifndef UI_FILES_H
#define UI_FILES_H

#include "base/bytes.h"

struct ui_file {
    const char *type; /* for Content-Type */
    const char *text; /* static */
};

/* Looks up a name without a directory, such as "main.js". Returns false if there is no such file. */
bool ui_file_find(struct slice name, struct ui_file *out);

/* Appends the quoted ETag, which depends only on the file's contents. */
void ui_file_append_etag(const struct ui_file *file, struct buf *out);

#endif
