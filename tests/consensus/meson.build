raft_cluster_lib = static_library('raft_cluster', files('cluster.c', 'cluster_disk.c', 'cluster_oracle.c', 'cluster_print.c', 'random_run.c',
  'transcript.c', 'transcript_files.c'),
  dependencies : [consensus_dep, utils_dep])
raft_cluster_dep = declare_dependency(link_with : raft_cluster_lib, dependencies : [consensus_dep, utils_dep],
  include_directories : include_directories('.'))
raft_transcripts = meson.project_source_root() / 'tests' / 'transcripts' / 'raft'

test('entry_log', executable('test_entry_log', 'test_entry_log.c', dependencies : [consensus_dep, utils_dep, cmocka_dep]),
  suite : 'consensus')
test('raft_restore', executable('test_raft_restore', 'test_raft_restore.c', dependencies : [consensus_dep, utils_dep, cmocka_dep]),
  suite : 'consensus')
test('raft_resend', executable('test_raft_resend', 'test_raft_resend.c', dependencies : [raft_cluster_dep, cmocka_dep]),
  suite : 'consensus')
test('raft_transcripts', executable('test_raft_transcripts', 'test_raft_transcripts.c', dependencies : raft_cluster_dep),
  args : [raft_transcripts], suite : 'consensus')
test('raft_random', executable('test_raft_random', 'test_raft_random.c', dependencies : raft_cluster_dep),
  suite : 'consensus', timeout : 120)
if get_option('mutants')
  test('raft_mutants', executable('test_raft_mutants', 'test_raft_mutants.c', dependencies : raft_cluster_dep),
    args : [raft_transcripts], suite : 'consensus', timeout : 300)
endif

test('toy consensus', executable('test_toy', 'test_toy.c', 'toy.c', dependencies : [sim_dep, cmocka_dep]), suite : 'consensus', timeout : 120)

subdir('pbft')
