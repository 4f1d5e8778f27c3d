pbft_net_lib = static_library('pbft_net', files('pbft_liar.c', 'pbft_net.c', 'pbft_oracle.c', 'pbft_print.c', 'pbft_seed.c'), dependencies : pbft_dep)
pbft_net_dep = declare_dependency(link_with : pbft_net_lib, dependencies : pbft_dep, include_directories : include_directories('.'))

pbft_random = executable('test_pbft_random', 'test_pbft_random.c', dependencies : pbft_net_dep)
test('pbft_random', pbft_random, suite : 'consensus', timeout : 120)
# In this seed, a replica retransmits a COMMIT whose certificate a later view has replaced.
test('pbft_replaced_certificate', pbft_random, args : ['1485', '1', '2048'], suite : 'consensus')
# The runner of transcripts is Raft's; the script language is not.
pbft_transcripts = meson.project_source_root() / 'tests' / 'transcripts' / 'pbft'
test('pbft_transcripts', executable('test_pbft_transcripts', 'pbft_script.c', '../transcript_files.c', '../test_raft_transcripts.c', dependencies : pbft_net_dep),
  args : [pbft_transcripts], suite : 'consensus')
if get_option('mutants')
  test('pbft_mutants', executable('test_pbft_mutants', 'test_pbft_mutants.c', 'pbft_script.c', '../transcript_files.c', dependencies : pbft_net_dep),
    args : [pbft_transcripts], suite : 'consensus', timeout : 600)
endif
test('pbft_msg', executable('test_pbft_msg', 'test_pbft_msg.c', dependencies : [pbft_net_dep, cmocka_dep]), suite : 'consensus')
test('pbft_nodes', executable('test_pbft_nodes', 'test_pbft_nodes.c', dependencies : sim_dep), suite : 'consensus', timeout : 120)
test('pbft_model', executable('test_pbft_model', 'test_pbft_model.c', dependencies : [utils_dep, cmocka_dep]), suite : 'consensus', timeout : 120)
