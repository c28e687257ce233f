"""Converts kubernetes_schema.txt to the C arrays of schema.h: `pack_schema.py INPUT OUTPUT`.

Each line describes one message: `PACKAGE.NAME[@API_VERSION] NUMBER:JSON_NAME:TYPE ...`. Only kinds have
an API version. An empty JSON name inlines the field, and `=` makes the field stand for its message.
A type is a member of `enum schema_type` in lower case, or a message, with its package if that differs.
It may begin with `[]` (repeated) or `{}` (map), and end with `?` (omitted if zero) or `!` (null if absent).
"""
import sys

SHAPES = {"[]": "SCHEMA_REPEATED", "{}": "SCHEMA_MAP"}
MARKS = {"?": "SCHEMA_OMIT_ZERO", "!": "SCHEMA_NULL_IF_ABSENT"}
NAMES = {"": "SCHEMA_INLINE", "=": "SCHEMA_UNWRAP"}


def main(source: str, target: str) -> None:
    with open(source, encoding="utf-8") as file:
        lines = [line.split() for line in file if not line.startswith("#")]
    index = {line[0].partition("@")[0]: number for number, line in enumerate(lines)}
    offsets: dict[str, int] = {}
    names: list[str] = []
    fields: list[str] = []
    messages: list[str] = []
    kinds: list[tuple[str, str, int]] = []

    def offset(name: str) -> int:
        if name not in offsets:
            offsets[name] = sum(map(len, names)) + len(names)
            names.append(name)
        return offsets[name]

    for head, *specs in lines:
        message, _, api_version = head.partition("@")
        package, _, kind = message.rpartition(".")
        if api_version:
            kinds.append((kind, api_version, len(messages)))
        messages.append(f"{{{len(fields)}, {len(specs)}}},")
        for spec in specs:
            number, name, text = spec.split(":")
            flags = [table[key] for table, key in ((SHAPES, text[:2]), (MARKS, text[-1]), (NAMES, name)) if key in table]
            text = text.strip("[]{}?!")
            is_message = not text.islower()
            child = index[text if "." in text else f"{package}.{text}"] if is_message else 0
            fields.append(f"{{{number}, {offset(name)}, {child}, SCHEMA_{'MESSAGE' if is_message else text.upper()}, "
                          f"{' | '.join(flags) or 0}}},")
    rows = [f"{{{offset(kind)}, {offset(api_version)}, {number}}}," for kind, api_version, number in sorted(kinds)]
    with open(target, "w", encoding="utf-8") as file:
        print('#include "programs/decode/schema.h"',
              "const char schema_names[] =", *(f'"{name}\\0"' for name in names), ";",
              '_Static_assert(sizeof(schema_names) <= UINT16_MAX, "offsets have 16 bits");',
              "const struct schema_field schema_fields[] = {", *fields, "};",
              "const struct schema_message schema_messages[] = {", *messages, "};",
              "const struct schema_kind schema_kinds[] = {", *rows, "};",
              "const size_t schema_kind_count = ARRAY_LEN(schema_kinds);",
              f'_Static_assert({max(len(line) - 1 for line in lines)} <= SCHEMA_FIELDS_MAX, "a message has too many fields");',
              sep="\n", file=file)


main(*sys.argv[1:])
