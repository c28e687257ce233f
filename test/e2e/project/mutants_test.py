"""tools/mutants changes the logic of a source, and nothing else."""
import runpy

from harness import ROOT, equal, run, test

SOURCE = """#include <a.h>
/* a < b && c */
bool f(struct s *s, int n)
{
    int m = n << 1;
    ASSERT(n > 0 && s != NULL);
    s->count += m;
    note(s, "x == y; z");
    return has(s, n) || (s->a && !PLANTED(bug)) ||
           n <= ';';
}
"""


@test
def each_comparison_clause_and_statement_has_one_mutant():
    equal([str(one) for one in runpy.run_path(f"{ROOT}/tools/mutants")["mutants_of"]("f.c", SOURCE)],
          ["f.c:7: s->count += m; => if (false) { s->count += m; }",
           'f.c:8: note(s, "x == y; z"); => if (false) { note(s, "x == y; z"); }',
           "f.c:9: has(s, n) => (false && (has(s, n)))",
           "f.c:9: (s->a && !PLANTED(bug)) => (false && ((s->a && !PLANTED(bug))))",
           "f.c:9: s->a => (true || (s->a))",
           "f.c:10: n <= ';' => (false && (n <= ';'))",
           "f.c:10: <= => <"])


run()
