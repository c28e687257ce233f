raft_sources = files(
  'confchange.c',
  'progress.c',
  'quorum.c',
  'raft.c',
  'raft_conf.c',
  'raft_follower.c',
  'raft_guard.c',
  'raft_leader.c',
  'raft_read.c',
  'raft_ready.c',
  'raft_start.c',
  'raft_vote.c',
  'raftlog.c',
  'tracker.c',
  'types.c',
)
raft_lib = static_library('raft', raft_sources, include_directories: inc, dependencies: base_dep)

raft_dep = declare_dependency(link_with: raft_lib, include_directories: inc,
  dependencies: base_dep)

units += [
  ['raft_transcript', files('raft_transcript_test.c', 'raft_transcript.c',
    'raft_transcript_commands.c', 'raft_transcript_text.c'), raft_dep],
]
# The simulation has a raft of its own, in which mistakes can be planted (enum raft_bug).
raft_planted_dep = declare_dependency(include_directories: inc, dependencies: base_dep,
  compile_args: '-DRAFT_PLANTED_BUGS', sources: raft_sources)
units += [
  ['raft_sim', files('raft_sim_test.c', 'raft_sim_run.c', 'raft_sim_fixture.c', 'raft_sim_check.c'),
    raft_planted_dep],
]
fuzzers += [['confchange', files('confchange_fuzz.c'), raft_dep]]
fuzzers += [['raft', files('raft_fuzz.c'), raft_dep]]
units += [
  ['quorum', files('quorum_test.c'), raft_dep],
  ['progress', files('progress_test.c'), raft_dep],
  ['raftlog', files('raftlog_test.c'), raft_dep],
  ['confchange', files('confchange_test.c'), raft_dep],
]
units += [
  ['raft', files('raft_test.c', 'raft_conf_test.c', 'raft_follower_test.c', 'raft_guard_test.c',
    'raft_leader_test.c', 'raft_read_test.c', 'raft_start_test.c', 'raft_vote_test.c',
    'raft_fixture.c'), raft_dep],
]
benches += [['raft', files('raft_bench.c'), raft_dep]]
