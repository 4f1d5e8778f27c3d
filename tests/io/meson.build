# What talks to the system, without a node.
foreach t : ['archive_reader', 'sandbox', 'machine_memory', 'systemd_notify']
  test(t, executable('test_' + t, 'test_' + t + '.c', dependencies : [io_dep, cmocka_dep]), suite : 'io')
endforeach
