test('simulated_commands', executable('test_simulated_commands', 'test_simulated_commands.c', dependencies : [sim_dep, cmocka_dep]),
  suite : 'sim', timeout : 300, env : unfilled)
