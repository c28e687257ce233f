"""Finds the mutants of a C source file, and rewrites the file so that each can be activated at run time (see mutants.h)."""
import re
from collections.abc import Iterator
from typing import NamedTuple

NOT_CODE = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|^#(?:\\\n|[^\n])*""", re.S | re.M)
# No test can notice a weaker assertion, and few read the log.
NOT_LOGIC = re.compile(r"\b(?:\w*ASSERT|static_assert|LOG_[A-Z]+|\w*TRACE|UNREACHABLE|FAILPOINT\w*)\([^;]*;")
PLANTED_BRANCH = re.compile(r"\b(?:if|while) \(PLANTED\(\w+\)(?: &&[^{|]*)?\) \{[^{}]*\}")
# These two rely on clang-format's layout. A statement is a call or an assignment; a declaration begins with two words.
FUNCTION_BODY = re.compile(r"^\{.*?^\}", re.S | re.M)
STATEMENT = re.compile(r"(?<=[;{}])\s*\n +(?!\w+\([^()]*\) +[*\w])([*\w][\w.>\[\]-]*(?:\(| [-+|&]?=|\+\+|--)[^;{}]*;)")
COMPARISONS = {"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "=="}
TOKEN = re.compile(r"&&|\|\||\breturn\b| [-+*/%^|&]?=\s|[()\[\]{};,?:]|(?<= )(?:[<>]=?|[=!]=)(?=\s)")
PLANTED_BUG = re.compile(r"!?(PLANTED|RAFT_HAS_BUG)\b")


class Mutant(NamedTuple):
    """Applies to the characters from start to end."""
    path: str
    number: int  # within its file
    line: int
    start: int
    end: int
    old: str
    new: str  # "true", "false", "nothing" or a comparison operator
    operator: int  # the position of the comparison operator

    @property
    def name(self) -> str:
        """The value of $MUTANT."""
        return f"{self.path}:{self.number}"

    def __str__(self) -> str:
        return " ".join(f"{self.path}:{self.line}: {self.old} => {self.new}".split())


def conditions(code: str) -> Iterator[tuple[int, int, str, int]]:
    """Yields each operand of && and ||, and each comparison: its bounds, its replacement and the position of its operator."""
    # For each open bracket: where its current operand begins, the token before that, and its comparison operators.
    levels: list[tuple[int, str, list[re.Match[str]]]] = [(0, "", [])]
    for token in TOKEN.finditer(code):
        if token[0] in COMPARISONS:
            levels[-1][2].append(token)
        elif token[0] in "([{":
            levels.append((token.end(), "", []))
        else:
            start, before, operators = levels.pop()
            operand = code[start:token.start()]
            bounds = start + len(operand) - len(operand.lstrip()), start + len(operand.rstrip())
            if {"&&", "||"} & {before, token[0]} and not PLANTED_BUG.match(operand.strip()):
                yield *bounds, "true" if "&&" in (before, token[0]) else "false", 0
            if len(operators) == 1:
                yield *bounds, COMPARISONS[operators[0][0]], operators[0].start()
            if token[0] not in ")]}" or not levels:
                levels.append((token.end(), token[0], []))


def mutants_of(path: str, text: str) -> list[Mutant]:
    """A mutant precedes those that it encloses."""
    code = NOT_CODE.sub(lambda match: re.sub(r"[^\n]", "0" if match[0][0] in "\"'" else " ", match[0]), text)
    for pattern in NOT_LOGIC, PLANTED_BRANCH:
        code = pattern.sub(lambda match: re.sub(r"[^\n]", ";", match[0]), code)
    bodies = [range(*match.span()) for match in FUNCTION_BODY.finditer(code)]
    edits = [*conditions(code), *((*match.span(1), "nothing", 0) for match in STATEMENT.finditer(code))]
    edits = sorted((edit for edit in edits if any(edit[0] in body for body in bodies)), key=lambda edit: (edit[0], -edit[1], edit[3]))
    return [Mutant(path, number, text.count("\n", 0, start) + 1, start, end, text[start:end], new, operator)
            for number, (start, end, new, operator) in enumerate(edits)]


def instrument(text: str, mutants: list[Mutant]) -> str:
    """Takes all mutants of the file. The result must be included, because only a system header is exempt from warnings."""
    pieces = list(text)
    for one in reversed(mutants):
        before, after = {"true": ("((", f") || MUTANT({one.number}))"), "false": ("((", f") && !MUTANT({one.number}))"),
                         "nothing": (f"if (!MUTANT({one.number})) {{ ", " }")}.get(one.new, (f"MUTANT_COMPARE({one.number}, (", "))"))
        pieces[one.start] = before + pieces[one.start]
        pieces[one.end - 1] += after
        if one.operator:
            pieces[one.operator - 1] += "), "
            pieces[one.operator + len(COMPARISONS[one.new])] += f", {one.new}, ("
    # The exemption misses a skipped assignment whose variable is read by an inline function of another header.
    return ('#pragma GCC system_header\n#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"\n'
            f'#define MUTANT_FILE "{mutants[0].path}"\n#define MUTANT_COUNT {len(mutants)}\n'
            f'#include "{"../" * mutants[0].path.count("/")}tools/mutants.h"\n#line 1\n{"".join(pieces)}')
