# A variant of the server for tests/process/upgrades/test_legacy.py, which records its calls into src/nodes/legacy/. It
# links the ordinary libraries, and replaces some of their members with objects of its own.
traced_files = []
foreach library, sources : legacy_replay_files
  traced_files += sources
endforeach
traced_lib = static_library('legacy_traced', traced_files, include_directories : src_inc, build_by_default : false,
  c_args : ['-finstrument-functions', '-U_FORTIFY_SOURCE'], override_options : ['optimization=0'])
executable('synaxis-legacy-traced', '../../src/main.c', 'trace.c', link_whole : traced_lib, dependencies : [io_dep, cli_dep, sim_dep],
  build_by_default : not get_option('tests').disabled())
