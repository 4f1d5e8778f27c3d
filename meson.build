project('synaxis', 'c',
  version : '0.11.0',
  license : 'MIT',
  meson_version : '>= 1.0',
  default_options : ['c_std=gnu17', 'warning_level=2', 'buildtype=release', 'b_ndebug=false'])

cc = meson.get_compiler('c')
fs = import('fs')

if host_machine.system() != 'linux' or cc.sizeof('void *') != 8 or host_machine.endian() != 'little'
  error('Synaxis needs 64-bit little-endian Linux. On other systems, use the container image (docs/containers.md).')
endif

# The image, the tarballs, the Debian package and CI take all options that affect the code from this file
# (docs/internals/verification.md, "The shipped build").
add_project_arguments(
  '-D_GNU_SOURCE', '-DSYNAXIS_VERSION="' + meson.project_version() + '"',
  '-Wshadow', '-Wstrict-prototypes', '-Wmissing-prototypes', '-Wpointer-arith', '-Wvla', '-Wundef',
  '-Wconversion', '-Wno-sign-conversion', '-fno-common', '-fno-omit-frame-pointer',
  language : 'c')
# Replicas must compute alike on every processor, so no multiplication is fused with an addition, and char has a sign.
add_project_arguments('-ffp-contract=off', '-fsigned-char', language : 'c')
# GCC 12 miscompiles valid loops over intrusive lists if it uses type-based alias analysis (tests/utils/test_list_aliasing.c).
add_project_arguments('-fno-strict-aliasing', language : 'c')
# A record that ends in a flexible array is sometimes embedded in another structure, which both compilers support.
add_project_arguments(cc.get_supported_arguments('-Wno-gnu-variable-sized-type-not-at-end'), language : 'c')
if get_option('b_sanitize') == 'none'
  add_project_arguments('-fstack-protector-strong', language : 'c')
  if get_option('optimization') not in ['0', 'g']
    add_project_arguments('-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=2', language : 'c')
  endif
else
  # What these two then say of checked code is wrong: the sanitizer's own branches look like calls with NULL.
  add_project_arguments(cc.get_supported_arguments('-Wno-nonnull', '-Wno-format-overflow'), language : 'c')
endif
add_project_link_arguments('-Wl,-z,relro', '-Wl,-z,now', language : 'c')
# Link-time optimisation saves a tenth of the instructions.
lto = get_option('lto').require(cc.get_id() == 'gcc', error_message : 'the option lto needs GCC')
is_fully_optimised = get_option('optimization') not in ['0', 'g', '1'] and get_option('b_sanitize') == 'none'
lto_link_args = []
if lto.enabled() or (lto.auto() and is_fully_optimised)
  add_project_arguments('-flto=auto', language : 'c')
  lto_link_args = ['-flto', '-flto=auto']
  if get_option('tests').disabled()
    add_project_link_arguments(lto_link_args, language : 'c')
  else
    # Optimising each of the many tests at link time would be slow, so the objects also get ordinary code for them.
    # The program does not use that code, because its -flto cancels this -fno-lto.
    add_project_arguments('-ffat-lto-objects', language : 'c')
    add_project_link_arguments('-fno-lto', language : 'c')
  endif
endif
if get_option('fuzz')
  add_project_arguments('-fsanitize=fuzzer-no-link', language : 'c') # everything that a target reaches must guide it
  add_project_arguments('-fsanitize-coverage-ignorelist=' + meson.current_source_dir() / 'tests/fuzz/coverage_ignore.txt', language : 'c')
  # Clang's check of pointer arithmetic also reports NULL + 0, which empty slices compute. GCC's, in ./test --asan, does not.
  add_project_arguments('-fno-sanitize=pointer-overflow', language : 'c')
endif
if get_option('mutants')
  add_project_arguments('-DSYN_MUTANTS=1', language : 'c')
endif
# Precompiled headers shorten the quick build of ./run. Fully optimised builds have none, so they detect missing includes.
# Meson requires a directory in such a header's name, and clang-tidy finds the header only beside its meson.build.
is_quick_build = get_option('optimization') == '1' and cc.get_id() == 'gcc'
# That build also spends less time on optimising code that a new cluster's nodes do not run.
cold_code_options = is_quick_build ? ['optimization=g'] : []

# In a cross build, the files of libraries are below this directory (tools/sysroot.sh).
sysroot = meson.get_external_property('sys_root', '')
static_build = get_option('static')
if static_build and not get_option('prefer_static')
  error('The option static needs --prefer-static.')
endif
src_inc = include_directories('src')
threads_dep = dependency('threads')

subdir('src')
subdir('sim')
# The static program is not position-independent, because Debian's libmpack.a is not.
synaxis_exe = executable('synaxis', 'src/main.c', include_directories : src_inc, dependencies : [io_dep, cli_dep, sim_dep],
  link_args : lto_link_args + (static_build ? ['-static'] : []), install : true)
foreach d : static_build ? ['deploy'] : ['deploy', 'tests', 'bench'] # the image is built from src alone
  if fs.exists(d / 'meson.build')
    subdir(d)
  endif
endforeach
