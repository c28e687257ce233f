"""Hooks that make MkDocs render pages as CommonMark, with GitHub's tables and anchors. See tools/make-site."""
import re
from collections import Counter
from typing import Any

from markdown_it import MarkdownIt
from mkdocs.structure.toc import get_toc

# The pages have no HTML, so a placeholder such as <name> stays visible.
PARSER = MarkdownIt("commonmark", {"html": False}).enable("table")
sources: dict[str, str] = {}


def on_page_markdown(markdown: str, page: Any, **_: object) -> str:
    """Keeps the text from MkDocs' own parser, except for the title."""
    sources[page.file.src_path] = markdown
    return markdown.partition("\n")[0]


def on_page_content(_html: str, page: Any, **_: object) -> str:
    """Renders a page, and sets its table of contents, which also divides it for the search."""
    tokens = PARSER.parse(sources[page.file.src_path])
    uses: Counter[str] = Counter()
    contents: list[Any] = []
    parents: list[dict[str, Any]] = [{"level": 0, "children": contents}]
    for token, inline in zip(tokens, tokens[1:]):
        if token.type == "heading_open":
            text = "".join(child.content for child in inline.children or [])
            anchor = re.sub(r"[^\w -]", "", text.lower()).replace(" ", "-")
            unique = f"{anchor}-{uses[anchor]}" if uses[anchor] else anchor
            uses[anchor] += 1
            token.attrSet("id", unique)
            level = int(token.tag[1])
            parents = [parent for parent in parents if parent["level"] < level]
            entry = {"level": level, "id": unique, "name": text, "children": []}
            parents[-1]["children"].append(entry)
            parents.append(entry)
    page.toc = get_toc(contents)
    return str(PARSER.renderer.render(tokens, PARSER.options, {}))
