# One program per file of src/utils.
foreach t : ['balance', 'base', 'config', 'config_syntax', 'containers', 'database', 'decimal_short', 'errors', 'hash_ring', 'hist', 'log', 'map', 'metrics', 'mutant', 'slab', 'text', 'timer_wheel']
  test(t, executable('utils_test_' + t, 'test_' + t + '.c', dependencies : [utils_dep, cmocka_dep]), suite : 'utils')
endforeach

# The reference pages in docs/ are what the tables in the source say; `gen_docs --write docs` makes them so.
examples_c = custom_target('command_examples', input : '../../tools/docs/command_examples.txt', output : 'command_examples.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'command_examples', meson.project_version()])
differences_c = custom_target('redis_differences', input : '../../tools/docs/redis_differences.txt', output : 'redis_differences.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'redis_differences', meson.project_version()])
gen_docs = executable('gen_docs', '../../tools/docs/gen_docs.c', '../../tools/docs/gen_man.c', examples_c, differences_c, dependencies : [nodes_dep, cli_dep, utils_dep])
test('generated_docs', gen_docs, args : ['--check', meson.project_source_root() / 'docs'], suite : 'utils')
