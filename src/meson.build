# One static library per room, so that the link line itself shows the arrows of docs/internals/architecture.md.
subdir('utils')
subdir('console')
foreach d : ['dns', 'tls', 'communication', 'consensus', 'storage', 'collections', 'rdb', 'lua', 'nodes', 'io', 'client', 'cli']
  if fs.exists(meson.current_source_dir() / d / 'meson.build')
    subdir(d)
  endif
endforeach
