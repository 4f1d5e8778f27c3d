# What talks to the system, without a node.
foreach t : ['confine', 'machine_memory', 'notify']
  test(t, executable('test_' + t, 'test_' + t + '.c', dependencies : [io_dep, cmocka_dep]), suite : 'io')
endforeach
