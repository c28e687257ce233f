# The simulation has a Raft of its own, in which bugs can be planted (enum raft_bug).
raft_planted_dep = declare_dependency(include_directories: inc, dependencies: base_dep,
  compile_args: '-DRAFT_PLANTED_BUGS', sources: raft_sources)
units += [
  ['raft_sim', files('raft_sim_test.c', 'raft_sim_run.c', 'raft_sim_fixture.c', 'raft_sim_check.c'),
    raft_planted_dep],
]
