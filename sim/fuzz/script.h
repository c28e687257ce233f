/* The input language of the structure-aware fuzz targets, and its mutator.
 *
 * A script has one step on each line: words that the target defines, and then the fields of a message.
 *
 *   call Txn compare{ key=a target=2 mod_revision=$r-1 } success{ request_put{ key=a value=x*5000 } }
 *
 * In a value, \hh is a byte, $x is a variable, and *N at the end repeats the value. A number is a sum. The field "?"
 * stands for raw bytes on the wire. Unknown words are skipped, so any bytes are a script, and one that finds a bug
 * can be read and edited.
 *
 * Threads: one. */
#ifndef SIM_FUZZ_SCRIPT_H
#define SIM_FUZZ_SCRIPT_H

#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "sim/env/sim.h"

#define SCRIPT_VARIABLE_BYTES 128

/* A zeroed structure is ready for use. */
struct script {
    char variables[128][SCRIPT_VARIABLE_BYTES]; /* by their letter */
    size_t repeated_bytes; /* *N stops repeating at a limit for the whole script */
};

__attribute__((format(printf, 3, 4))) void script_set(struct script *script, char variable,
                                                      const char *format, ...);

/* Consumes the next word of *line. Returns an empty slice at the end. */
struct slice script_word(struct slice *line);
/* Appends the value of a word. */
void script_value(struct script *script, struct slice word, struct buf *out);
uint64_t script_number(struct script *script, struct slice word);
/* Appends the protobuf encoding of the fields in `line`. */
void script_encode(struct script *script, const ProtobufCMessageDescriptor *type, struct slice line,
                   struct buf *out);
/* Returns the method with that name, such as "Put", or NULL. */
const struct method *script_method(struct slice name);

/* ---- mutation -------------------------------------------------------------------------------- */

struct script_grammar {
    /* Appends the words of a random step, without the fields of its message. */
    void (*draw_step)(struct sim_rng *rng, struct buf *line);
    /* Consumes the words before the fields, and returns the type of the message, or NULL if the step has none. */
    const ProtobufCMessageDescriptor *(*message_of)(struct slice *line);
};

/* Returns one of the words in `choices`. */
struct slice script_pick(struct sim_rng *rng, const char *choices);
/* The body of LLVMFuzzerCustomMutator(). */
size_t script_mutate(const struct script_grammar *grammar, uint8_t *data, size_t size,
                     size_t size_max, unsigned seed);
/* The linker replaces libFuzzer's comparison hooks with this function (meson.build). */
void script_ignore_comparison(void);

#endif
