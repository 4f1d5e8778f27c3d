m_dep = cc.find_library('m')
mpack_dep = dependency('mpack')
sodium_dep = dependency('libsodium')
zstd_dep = dependency('libzstd')
jansson_dep = dependency('jansson')
# Debian 12 has llhttp as C sources only (package node-llhttp); later ones also as a library.
llhttp_dep = dependency('libllhttp', required : false)
if not llhttp_dep.found()
  llhttp_src = sysroot + '/usr/share/llhttp'
  llhttp_include = sysroot + '/usr/share/include/llhttp'
  if not (fs.exists(llhttp_src / 'llhttp.c') and fs.exists(llhttp_include / 'llhttp.h'))
    error('llhttp is missing: install node-llhttp (Debian 12) or libllhttp-dev')
  endif
  llhttp_lib = static_library('llhttp', files(llhttp_src / 'api.c', llhttp_src / 'http.c', llhttp_src / 'llhttp.c'),
    c_args : ['-w', '-DLLHTTP_STRICT_MODE=1', '-isystem' + llhttp_include],
    override_options : ['werror=false', 'warning_level=0'])
  llhttp_dep = declare_dependency(link_with : llhttp_lib,
    compile_args : ['-DLLHTTP_STRICT_MODE=1', '-isystem' + llhttp_include])
endif
communication_files = files('archive_codec.c', 'backup_codec.c', 'frame_mac.c', 'http.c', 'http_auth.c', 'http_path.c', 'http_write.c', 'json.c', 'json_merge.c', 'json_list.c', 'peer_auth.c', 'peer_codec.c', 'peer_keys.c', 'cert_name_match.c', 'resp.c', 'resp_json.c', 'resp_short.c', 'resp_read.c',
        'resp_write.c', 'secret_compare.c', 'busy_frame.c', 'compressed_record.c')
communication_lib = static_library('communication',
  communication_files,
  include_directories : src_inc, dependencies : [crypto_dep, mpack_dep, sodium_dep, jansson_dep, llhttp_dep, zstd_dep])
communication_dep = declare_dependency(link_with : communication_lib, include_directories : src_inc,
  dependencies : [utils_dep, m_dep, mpack_dep, sodium_dep, jansson_dep, zstd_dep])
