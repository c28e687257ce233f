"""Hooks that make MkDocs render pages as CommonMark, with GitHub's tables and anchors. See tools/make-site."""
import html
import re
from collections import Counter
from typing import Any

from markdown_it import MarkdownIt
from mkdocs.structure.toc import get_toc

# The pages have no HTML, so a placeholder such as <name> stays visible.
PARSER = MarkdownIt("commonmark", {"html": False}).enable("table")
sources: dict[str, str] = {}
# A prompt, and a command with its continuation lines or its here-document.
COMMAND = re.compile(r"^(\w*\$ )(.*<<'?(\w+)'?.*\n(?:.*\n)*?\3$|(?:.*\\\n)*.*)\n", re.M)


def span(kind: str, text: str) -> str:
    """Returns nothing for an empty text."""
    return f'<span class="{kind}">{html.escape(text)}</span>' if text else ""


def render_code(_renderer: Any, tokens: list[Any], at: int, *_: object) -> str:
    """Marks what copy.js copies: each command of a session, or a whole block that has no prompts."""
    text = tokens[at].content
    first, *parts = COMMAND.split(text)
    if not parts:
        return f"<pre><code>{html.escape(text) if tokens[at].info == 'text' else span('command', text.rstrip())}</code></pre>\n"
    lines = [f'<span class="line">{span("prompt", prompt)}{span("command", command)}\n</span>{span("output", output)}'
             for prompt, command, output in zip(parts[::4], parts[1::4], parts[3::4], strict=True)]
    return f"<pre><code>{span('output', first)}{''.join(lines)}</code></pre>\n"


PARSER.add_render_rule("code_block", render_code)
PARSER.add_render_rule("fence", render_code)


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
