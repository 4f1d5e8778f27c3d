# A server that lies to the other nodes and, when asked to, to its clients: for the tour of ./run pbft demo and for tests.
executable('synaxis-liar', '../../src/main.c', 'protocols.c', 'services.c', include_directories : src_inc, dependencies : [io_dep, cli_dep, sim_dep],
  build_by_default : not get_option('tests').disabled())
