"""tools/mutants changes the logic of a source and nothing else, and a compiled-in mutant behaves as the report describes it."""
import os
import runpy
import subprocess
from pathlib import Path

from harness import ROOT, equal, run, scratch, test
from compiler import c_compiler

MUTATION = runpy.run_path(f"{ROOT}/tools/mutation.py")
SOURCE = """#include <stdio.h>
#define ASSERT(condition)
#define PLANTED(name) 0
static const int constant = 1 < 2; /* a < b && c */
static int f(int a, int b, int n)
{
    _Atomic(int) m = n << 1;
    ASSERT(n > 0 && a != 0); if (PLANTED(bug) && a) { m = a < b; }
    m += a != b;
    puts("x == y; z");
    return m + (a || (b && !PLANTED(bug)) ||
                n++ <= ';') + (n < 0) + n;
}
int main(void)
{
    for (int i = 16; i--;) {
        (void)printf("%d\\n", f(i & 1, i & 2, 57 + i / 4));
    }
}
"""
MUTANTS = MUTATION["mutants_of"]("f.c", SOURCE)


@test
def each_comparison_clause_and_statement_has_one_mutant():
    equal([str(one) for one in MUTANTS],
          ["f.c:9: m += a != b; => nothing", "f.c:9: a != b => ==", 'f.c:10: puts("x == y; z"); => nothing', "f.c:11: a => false",
           "f.c:11: (b && !PLANTED(bug)) => false", "f.c:11: b => true", "f.c:12: n++ <= ';' => false", "f.c:12: n++ <= ';' => <",
           "f.c:12: n < 0 => <="])


@test
def an_active_mutant_equals_an_edit_of_the_source_and_is_reached_if_it_changes_a_value():
    tree = Path(scratch("mutants"))

    def output(source, **env):
        subprocess.run([*c_compiler(), "-w", f"-I{ROOT}", "-xc", "-"], input=source.encode(), cwd=tree, check=True)
        return subprocess.check_output([tree / "a.out"], env=os.environ | env)

    instrumented, original = MUTATION["instrument"](SOURCE, MUTANTS), output(SOURCE)
    equal(output(instrumented, MUTANT_LOG=f"{tree}/log", MUTANT="g.c:0"), original)
    for one in MUTANTS:
        new = one.old.replace(MUTATION["COMPARISONS"][one.new], one.new) if one.operator else f"({one.old}, {one.new})"
        edited = output(SOURCE[:one.start] + ("" if one.new == "nothing" else new) + SOURCE[one.end:])
        equal(output(instrumented, MUTANT=one.name), edited, str(one))
        equal(one.name in (tree / "log").read_text().split(), edited != original, str(one))


run()
