# TLS, for the server and the command line.
ssl_dep = dependency('libssl')
tls_files = files('tls_context.c', 'cert_generate.c', 'tls.c', 'tls_chain.c', 'tls_explain.c')
tls_lib = static_library('tls', tls_files, include_directories : src_inc, dependencies : [utils_dep, ssl_dep, crypto_dep])
tls_dep = declare_dependency(link_with : tls_lib, include_directories : src_inc, dependencies : [utils_dep, ssl_dep, crypto_dep])
