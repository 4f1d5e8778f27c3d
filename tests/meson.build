subdir('liar')
subdir('legacy')
subdir('client')

# Each folder of src has its folder of tests; a new test is a new file and a line in that folder's meson.build.
# tools/testing/unit_tiers.csv moves the tests that take over a second out of ./test.
cmocka_dep = dependency('cmocka', required : get_option('tests'))
hiredis_test_dep = dependency('hiredis', required : get_option('tests'))
msgpackc_dep = dependency('msgpack-c', 'msgpack', required : get_option('tests'))
if not (cmocka_dep.found() and hiredis_test_dep.found() and msgpackc_dep.found())
  subdir_done()
endif
# Hundreds of test programs are linked, and gold does that in a third of the time.
if get_option('b_sanitize') == 'none' and not meson.is_cross_build()
  cmocka_dep = declare_dependency(dependencies : cmocka_dep, link_args : cc.get_supported_link_arguments('-fuse-ld=gold'))
endif
# Only the program is optimised at link time, so the tests' own objects need no data for that.
if lto_link_args.length() > 0
  cmocka_dep = declare_dependency(dependencies : cmocka_dep, compile_args : '-fno-lto')
endif
# Meson would have malloc fill what it gives: megabytes for each of thousands of recoveries, and 4 GB of addresses in search of a place for a Lua state.
unfilled = {'MALLOC_PERTURB_' : '0'}
foreach d : ['utils', 'tls', 'communication', 'consensus', 'storage', 'state_machine', 'locks', 'queue', 'cache', 'rdb', 'scripts', 'nodes', 'io', 'sim', 'toy', 'cli', 'fuzz']
  if fs.exists(meson.current_source_dir() / d / 'meson.build')
    subdir(d)
  endif
endforeach
