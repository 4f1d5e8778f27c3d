# Host name lookups, for the server and the command line.
dns_lib = static_library('dns', files('name_lookup.c'), include_directories : src_inc, dependencies : [utils_dep, threads_dep])
dns_dep = declare_dependency(link_with : dns_lib, include_directories : src_inc, dependencies : [utils_dep, threads_dep])
