collections_lib = static_library('collections', files('btree.c', 'container.c', 'element.c', 'indexed.c'),
  include_directories : src_inc)
collections_dep = declare_dependency(link_with : collections_lib, include_directories : src_inc,
  dependencies : [utils_dep])
