pbft_files = files('pbft/pbft.c', 'pbft/pbft_cert.c', 'pbft/pbft_checkpoint.c', 'pbft/pbft_persist.c', 'pbft/pbft_execute.c', 'pbft/pbft_log.c', 'pbft/pbft_msg.c',
        'pbft/pbft_new_view.c', 'pbft/pbft_normal_case.c', 'pbft/pbft_pauses.c', 'pbft/pbft_retransmit.c', 'pbft/pbft_requests.c', 'pbft/pbft_slow_primary.c', 'pbft/pbft_sodium.c', 'pbft/pbft_suspect.c', 'pbft/pbft_state_transfer.c', 'pbft/pbft_view_change.c')
pbft_lib = static_library('pbft',
  pbft_files,
  include_directories : src_inc, dependencies : [sodium_dep, dependency('libcrypto')])
pbft_dep = declare_dependency(link_with : pbft_lib, include_directories : src_inc, dependencies : [utils_dep, sodium_dep])

consensus_files = files('consensus.c', 'consensus_codec.c', 'entry_log.c', 'pbft/pbft_replica.c', 'pbft/pbft_replica_log.c', 'pbft/pbft_replica_state_parts.c', 'raft/raft.c', 'raft/raft_check.c',
        'raft/raft_commit.c', 'raft/raft_config.c', 'raft/raft_election.c', 'raft/raft_follower.c', 'raft/raft_msg.c', 'raft/raft_persist.c', 'raft/raft_quiesce.c', 'raft/raft_read.c',
        'raft/raft_readback.c', 'raft/raft_recovery.c', 'raft/raft_replication.c', 'raft/raft_failure_detector.c', 'raft/raft_holds.c', 'raft/raft_snapshot.c', 'raft/raft_transfer.c')
consensus_lib = static_library('consensus', 'protocols.c', # by itself: tests/liar has another
  consensus_files,
  include_directories : src_inc)
consensus_dep = declare_dependency(link_with : consensus_lib, include_directories : src_inc, dependencies : [utils_dep, pbft_dep])
