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
