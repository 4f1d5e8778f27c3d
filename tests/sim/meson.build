test('simulated_commands', executable('test_simulated_commands', 'test_simulated_commands.c', dependencies : [sim_dep, cmocka_dep]),
  suite : ['sim', 'slow'], timeout : 300)
