/* Release builds zero every local variable. UNINITIALIZED exempts a buffer of a kilobyte or more on the path of each
 * request, where that would cost more than the work itself. Only the part that was written may be read. */
#ifndef BASE_UNINITIALIZED_H
#define BASE_UNINITIALIZED_H

#if __has_attribute(uninitialized)
#define UNINITIALIZED __attribute__((uninitialized))
#else
#define UNINITIALIZED
#endif

/* Declares an empty struct errbuf on the path of each request, without zeroing all of it. */
#define EMPTY_ERRBUF(name)                                                                         \
    UNINITIALIZED struct errbuf name;                                                              \
    (name).text[0] = '\0'

#endif
