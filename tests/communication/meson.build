# One program per codec. Oracles: hiredis for RESP, msgpack-c for frames, jansson for JSON.
jansson_test_dep = dependency('jansson')
wire_test_deps = [communication_dep, consensus_dep, utils_dep, cmocka_dep]

test('resp_parse', executable('test_resp_parse', 'test_resp_parse.c', dependencies : [wire_test_deps, hiredis_test_dep]),
  suite : 'communication')
test('resp_reply', executable('test_resp_reply', 'test_resp_reply.c',
  dependencies : [wire_test_deps, hiredis_test_dep, jansson_test_dep]), suite : 'communication')
test('peer_codec', executable('test_peer_codec', 'test_peer_codec.c', dependencies : [wire_test_deps, msgpackc_dep]),
  args : [meson.project_source_root() / 'docs' / 'internals' / 'wire.md'], suite : 'communication')
test('peer_auth', executable('test_peer_auth', 'test_peer_auth.c', dependencies : wire_test_deps), suite : 'communication')
test('backup_codec', executable('test_backup_codec', 'test_backup_codec.c', dependencies : wire_test_deps), suite : 'communication')
test('compressed_record', executable('test_compressed_record', 'test_compressed_record.c', dependencies : wire_test_deps), suite : 'communication')
test('frame_mac', executable('test_frame_mac', 'test_frame_mac.c', dependencies : wire_test_deps), suite : 'communication')
test('peer_keys', executable('test_peer_keys', 'test_peer_keys.c', dependencies : wire_test_deps), suite : 'communication')
test('http', executable('test_http', 'test_http.c', dependencies : wire_test_deps), suite : 'communication')
test('json', executable('test_json', 'test_json.c', dependencies : wire_test_deps), suite : 'communication')
test('json_merge', executable('test_json_merge', 'test_json_merge.c', dependencies : wire_test_deps), suite : 'communication')
