/* Reads the first frames of an HTTP/2 client without a session, and so without a response. */
#ifndef CODEC_HTTP_H2_PEEK_H
#define CODEC_HTTP_H2_PEEK_H

#include "base/bytes.h"

/* The setting of h2_options.is_inspector. Other servers ignore it (RFC 9113 section 6.5.2). */
#define H2_SETTING_INSPECTOR 0xfec0

enum h2_opening {
    H2_OPENING_INCOMPLETE,
    H2_OPENING_INSPECTOR,
    H2_OPENING_REQUEST,
};

/* `frames` follow the preface. For a request, appends its path to `path`, if the first HEADERS frame has a valid one. */
enum h2_opening h2_peek(struct slice frames, struct buf *path);

#endif
