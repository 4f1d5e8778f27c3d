# One program per file of src/utils.
foreach t : ['balance', 'base', 'config', 'config_memory', 'config_syntax', 'containers', 'database', 'decimal_short', 'errors', 'hash_ring', 'hist', 'list_aliasing', 'log', 'map', 'metrics', 'mutant', 'name_index', 'shard_map', 'slab', 'text', 'timer_wheel', 'url', 'zones']
  test(t, executable('utils_test_' + t, 'test_' + t + '.c', dependencies : [utils_dep, cmocka_dep]), suite : 'utils')
endforeach

# The reference pages in docs/ are what the tables in the source say; `gen_docs --write docs` makes them so.
examples_c = custom_target('command_examples', input : '../../tools/docs/command_examples.txt', output : 'command_examples.c',
  command : [find_program('python3'), files('../../tools/codegen/embed.py'), '@INPUT@', '@OUTPUT@', 'command_examples', meson.project_version()])
page_templates = []
foreach page : ['cache-states', 'command-notes', 'commands', 'errors', 'limits', 'log', 'metrics', 'settings']
  page_templates += '../../tools/docs/pages' / page + '.md.in'
endforeach
templates_c = custom_target('page_templates', input : page_templates, output : 'page_templates.c',
  command : [find_program('python3'), files('../../tools/codegen/page_templates.py'), '@OUTPUT@', '@INPUT@'])
gen_docs = executable('gen_docs', '../../tools/docs/gen_docs.c', '../../tools/docs/gen_man.c', '../../tools/docs/page_parts.c',
  '../../tools/docs/reflow.c', examples_c, templates_c, include_directories : '../../tools/docs', dependencies : [nodes_dep, cli_dep, utils_dep])
test('generated_docs', gen_docs, args : ['--check', meson.project_source_root() / 'docs'], suite : 'utils')
