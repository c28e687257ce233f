"""Makes page_files.c: the files of the page as C, for the binary.

    pack_page.py OUTPUT FILE...
"""
import hashlib
import os
import sys

TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".md": "text/plain; charset=utf-8",
}
LINE_BYTES = 64


def literal(data: bytes) -> str:
    """A C string of the bytes; octal escapes have three digits, so that no digit behind joins them."""
    lines = []
    for start in range(0, len(data), LINE_BYTES):
        part = data[start : start + LINE_BYTES]
        text = "".join(chr(c) if 32 <= c < 127 and chr(c) not in '"\\?' else f"\\{c:03o}" for c in part)
        lines.append(f'        "{text}"')
    return "\n".join(lines) or '        ""'


def row(path: str) -> str:
    """The struct ui_file of one file."""
    with open(path, "rb") as file:
        data = file.read()
    name = os.path.basename(path)
    kind = TYPES[os.path.splitext(name)[1]]
    tag = hashlib.sha256(data).hexdigest()[:16]
    return (
        f'    {{.name = "{name}",\n     .type = "{kind}",\n     .tag = "\\"{tag}\\"",\n'
        f"     .len = {len(data)},\n     .data =\n{literal(data)}}},\n"
    )


def main(output: str, paths: list[str]) -> None:
    """Writes all of it."""
    with open(output, "w", encoding="ascii") as file:
        file.write('#include "programs/ui/ui_priv.h"\n\nconst struct ui_file ui_files[] = {\n')
        file.writelines(row(path) for path in paths)
        file.write(f"}};\nconst size_t ui_file_count = {len(paths)};\n")


main(sys.argv[1], sys.argv[2:])
