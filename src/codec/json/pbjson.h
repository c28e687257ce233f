/* Protobuf messages as JSON, and back, driven by protobuf-c's descriptors.
 *
 * Three styles are written:
 *   PBJSON_PROTO  the JSON mapping of protobuf as etcd's gateway has it: names as in the .proto,
 *                 64-bit numbers as strings, enums by name, bytes in base64, zero fields left out
 *   PBJSON_GO     what Go's encoding/json makes of the generated structs, as etcdctl prints them:
 *                 numbers as numbers, enums too, a oneof inside an object of its Go name
 *   PBJSON_HEX    the same with bytes and the ids of clusters, members and leases as strings in
 *                 hexadecimal: `etcdctl --hex -w json`
 * The gateway's style is also read.
 *
 * Threads: pure functions. */
#ifndef CODEC_PBJSON_H
#define CODEC_PBJSON_H

#include "base/text/json_writer.h"
#include "codec/proto/pb.h"

enum pbjson_style {
    PBJSON_PROTO,
    PBJSON_GO,
    PBJSON_HEX,
};

/* Appends. `message` is any generated struct of etcd's client API. */
void pbjson_encode(const void *message, enum pbjson_style style, struct buf *out);

/* A message that comes in pieces, as it is made, in PBJSON_PROTO's style: no more of it is in
 * memory than one field. Its fields must come in the order of their declaration; what is not
 * well-formed is an ASSERT, so this is for messages of our own making. */
struct pbjson_pieces {
    const ProtobufCMessageDescriptor *type;
    struct buf rest;                      /* of a field that is not whole */
    const ProtobufCFieldDescriptor *open; /* the repeated field whose list is open */
    struct json_writer json;
    bool has_begun;
};
/* Private: adds the fields of a message. *open is the repeated field whose list is open, before and after, or NULL. */
void pbjson__put_fields(const ProtobufCMessage *message, enum pbjson_style style,
                        struct json_writer *json, const ProtobufCFieldDescriptor **open);
void pbjson_pieces_init(struct pbjson_pieces *pieces, const ProtobufCMessageDescriptor *type);
/* Appends what the piece completes; `is_last`: the end of the object too. */
void pbjson_pieces_add(struct pbjson_pieces *pieces, struct slice piece, bool is_last,
                       struct buf *out);
void pbjson_pieces_fini(struct pbjson_pieces *pieces);

/* Decodes one object. `text` must be one value of gojson_next(). `out` as in pb_decode(). Names are
 * taken as in the .proto or in lowerCamelCase, numbers also as strings, enums by name in any letter
 * case or by number, base64 of either alphabet with or without padding and line breaks; unknown fields
 * are skipped, null is absent. A comparison needs the field of its target.
 *
 * Everything decoded lives in the arena; nothing refers to the text.
 *
 * ERR_INVALID    *why has protojson's sentence: "proto: (line 1:8): invalid value for bytes field
 *                key: \"%%%\"", "proto: syntax error (line 1:2): unexpected token 5", …
 * ERR_TOO_LARGE  over PB_DEPTH_MAX or PB_ELEMENTS_MAX; *why names it */
FALLIBLE pbjson_decode(struct arena *arena, const ProtobufCMessageDescriptor *type,
                       struct slice text, void *out, struct errbuf *why);

#endif
