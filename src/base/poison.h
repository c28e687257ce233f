/* Marks for AddressSanitizer which bytes of a larger allocation are in use, so that it sees errors inside arenas,
 * pools and buffers. Without ASan all of this compiles to nothing.
 *
 * ASan tracks 8-byte granules, of which only a tail can be poisoned. A boundary inside a granule therefore errs on
 * the accessible side.
 *
 * Threads: only the owner of the memory may change its state. */
#ifndef BASE_POISON_H
#define BASE_POISON_H

#include <stddef.h>

#if defined(__SANITIZE_ADDRESS__)
#define HAS_ASAN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define HAS_ASAN 1
#endif
#endif

#ifdef HAS_ASAN
/* ASan's own header declares these, but clang lacks it without its run-time package. */
void __asan_poison_memory_region(void const volatile *at, size_t len);
void __asan_unpoison_memory_region(void const volatile *at, size_t len);
/* This many poisoned bytes follow each allocation of an arena. */
#define POISON_RED_ZONE_BYTES 16
#define POISON(at, len) __asan_poison_memory_region(at, len)
#define UNPOISON(at, len) __asan_unpoison_memory_region(at, len)
#else
#define POISON_RED_ZONE_BYTES 0
#define POISON(at, len) ((void)(at), (void)(len))
#define UNPOISON(at, len) ((void)(at), (void)(len))
#endif

#endif
