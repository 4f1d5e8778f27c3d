#!/usr/bin/env python3
"""Tests ./test itself: what a command line selects, and how each kind of failure is reported and rerun."""
import contextlib
import io
import json
import os
import pathlib
import shlex
import subprocess
import tempfile
import unittest
from unittest import mock

import builds
import mutants
import run_tests
import steps
import tiers
from builds import UnitTest
from shell import ROOT, Shell

UNIT_TESTS = [UnitTest('map', ('utils',), (f'{ROOT}/build/tests/utils/test_map',)),
              UnitTest('map walk', ('utils',), (f'{ROOT}/build/tests/utils/test_map_walk',)),
              UnitTest('model', ('queue',), (f'{ROOT}/build/tests/queue/test_model',))]
UNIT_TIERS = {'utils/map walk': {'tier': 'full', 'sanitized': 'no'}, 'queue/model': {'tier': 'extended', 'sanitized': 'no'}}
A_PROCESS_TEST = steps.Processes('process', '--tier full --consensus pbft --filter ^test_locks').tests()[0]


class CannedShell(Shell):
    """Answers every command with the same exit code and output."""

    def __init__(self, code, output):
        super().__init__()
        self.answer = code, output

    def run(self, command, env=None, show=None):
        return self.answer


def selected(*arguments):
    with mock.patch.object(builds.Build, 'unit_tests', lambda build: UNIT_TESTS), mock.patch.object(steps, 'unit_tiers', lambda: UNIT_TIERS):
        tier, options = run_tests.parse(list(arguments))
        return [(step, step.targets()) for step in run_tests.select(tier, options.filter)]


def selected_by_ci():
    commands = [line.split()[1:] for line in pathlib.Path(ROOT, '.ci/run').read_text('utf-8').splitlines() if line.startswith('./test')]
    return [pair for arguments in commands for pair in selected(*arguments)]


def run_main(tier, *arguments, root=None):
    """Returns the exit code and the output lines of ./test when every tier consists of these steps. Its journal is in `root`."""
    output = io.StringIO()
    with (tempfile.TemporaryDirectory() as empty, mock.patch.object(run_tests, 'ROOT', root or empty), mock.patch.object(tiers, 'FULL_SANITIZED', []),
          mock.patch.dict(tiers.TIERS, default=tier, full=tier), contextlib.redirect_stdout(output), contextlib.redirect_stderr(output)):
        return run_tests.main(list(arguments)), output.getvalue().splitlines()


def script(name, text):
    return steps.Script(name, ('sh', '-c', text))


class Selection(unittest.TestCase):
    def test_the_quick_tier_omits_slow_unit_tests(self):
        self.assertEqual(selected('--quick')[0][1], ['tests/utils/test_map'])

    def test_the_full_tier_has_every_step_of_the_smaller_ones(self):
        self.assertLessEqual({step.name for step in tiers.QUICK + tiers.DEFAULT + tiers.LINT + tiers.EXTENDED}, {step.name for step in tiers.FULL})

    def test_ci_repeats_no_unit_test_or_seed(self):
        run = selected_by_ci()
        self.assertLessEqual({'unit', 'simulator-mixed'}, {step.name for step, _ in run if step.build == tiers.ASAN})
        run = [(step, targets) for step, targets in run if step.build != tiers.ASAN]
        self.assertEqual([targets for step, targets in run if step.name == 'unit'], [['tests/utils/test_map'], ['tests/queue/test_model']])
        seeds = [seed for step, _ in run if step.name == 'simulator-mixed' for seed in range(step.first, step.first + step.count)]
        self.assertEqual(seeds, list(range(1, 51)))
        self.assertLessEqual({'structure', 'lint', 'browser', 'simulator-regressions'}, {step.name for step, _ in run})

    def test_ci_runs_its_seeds_and_process_tests_on_the_shipped_program(self):
        run = [(step, targets) for step, targets in selected_by_ci() if step.build == tiers.RELEASE and isinstance(step, (steps.Simulator, steps.Processes))]
        self.assertLessEqual({'simulator-regressions', 'simulator-mixed', 'process'}, {step.name for step, _ in run})
        self.assertEqual({targets[0] for _, targets in run}, {'synaxis'})

    def test_ci_tests_the_main_claims_and_upgrades_only_from_the_last_release(self):
        tests = {test for step, _ in selected_by_ci() if step.name == 'process' for test in step.tests()}
        self.assertLessEqual({'test_gateway_job_queues.test_bullmq', 'test_upgrade.test_upgrade_from_version_12'}, tests)
        self.assertIn('test_library_releases.test_the_libraries_work_with_the_last_release', tests)
        self.assertEqual(sum(test.startswith('test_unwell_node.test_a_leader') for test in tests), 2)
        self.assertNotIn('test_upgrade_layouts.test_three_node_types', tests)
        self.assertLessEqual(tests, set(steps.Processes('', '--tier full').tests()))

    def test_the_full_tier_has_the_unit_tests_that_ci_omits(self):
        programs = {step.build: len(targets) for step, targets in selected('--full') if step.name == 'unit'}
        self.assertEqual(programs, {tiers.RELEASE: len(UNIT_TESTS), tiers.ASAN: 1})
        self.assertEqual([step.build for step, _ in selected('--full', '--filter', '^map$')], [tiers.RELEASE])

    def test_the_full_tier_lints_every_file(self):
        self.assertEqual([step.since for step in tiers.FULL if step.name == 'lint'], [''])

    def test_the_default_tier_installs_no_large_packages(self):
        self.assertEqual({name for step in tiers.DEFAULT for name in step.packages()}, {'process', 'drivers', 'prometheus', 'helm'})

    def test_one_unit_test_needs_only_its_program(self):
        [(step, targets)] = selected('--filter', '^map walk$')
        self.assertEqual((step.only, targets, step.packages()), (('utils/map walk',), ['tests/utils/test_map_walk'], []))

    def test_a_process_test_needs_only_the_programs_that_it_uses(self):
        [(step, targets)] = selected('--filter', r'^process/test_toy\.')
        self.assertEqual((targets, step.packages()), (['synaxis', 'tests/toy/synaxis-toy'], ['process']))

    def test_the_long_seed_parts_cover_each_seed_once(self):
        parts = [step for step in tiers.long_steps('seeds') if step.name == 'simulator-streams']
        self.assertEqual([seed for step in parts for seed in range(step.first, step.first + step.count)], list(range(1, 6251)))

    def test_the_long_fuzz_parts_run_each_target_once_in_under_an_hour(self):
        parts = tiers.long_steps('fuzz')
        self.assertEqual(sorted(target for step in parts for target in step.tests()), steps.Fuzzers('all', 1).tests())
        self.assertLessEqual(max(len(step.tests()) * step.seconds for step in parts), 40 * 60)

    def test_the_long_sanitizer_parts_run_each_process_test_once(self):
        for name, whole in ('asan-process', tiers.ASAN_PROCESSES), ('tsan', tiers.TSAN_PROCESSES):
            shell = mock.Mock(run=mock.Mock(return_value=(0, '')))
            for step in tiers.long_steps(name):
                step.run(shell)
            named = [word for call in shell.run.call_args_list for word in call.args[0] if word.startswith('test_')]
            self.assertEqual(sorted(named), sorted(whole.tests()))

    def test_every_mutant_in_the_source_has_a_description(self):
        self.assertEqual(set(mutants.list_mutants()), set(mutants.WHAT))

    def test_a_filter_that_matches_nothing_is_an_error(self):
        code, lines = run_main([script('good', 'true')], '--filter', 'absent')
        self.assertEqual(code, run_tests.USAGE_ERROR)
        self.assertIn("no step or test matches 'absent'", lines[-1])


class Reports(unittest.TestCase):
    def test_a_run_without_failures_succeeds(self):
        code, lines = run_main([script('good', 'true'), script('elsewhere', 'echo needs root; exit 77')])
        self.assertEqual((code, lines[-2:]), (0, ['skipped: elsewhere (needs root)', '1 passed, 0 failed']))

    def test_the_end_of_the_output_repeats_a_failure(self):
        code, lines = run_main([script('bad', 'echo the cause; exit 3'), script('good', 'seq 100')])
        self.assertEqual(code, 1)
        self.assertEqual(lines[-5:], ['failed: bad', '    the cause', '    exit code 3', "    rerun: ./test --filter '^bad$'", '1 passed, 1 failed'])

    def test_a_background_step_that_raises_is_a_failure(self):
        with mock.patch.object(steps.Structure, 'run', side_effect=ValueError('a bug')):
            code, lines = run_main([steps.Structure('structure'), script('good', 'true')])
        self.assertEqual((code, lines[-3], lines[-1]), (1, '    ValueError: a bug', '1 passed, 1 failed'))


# This stands in for run.py. It logs each test that it runs, and dies at one for which a file NAME.dies exists.
FAKE_RUNNER = """
import os, sys
os.chdir(os.path.dirname(__file__))
tests = [word for word in sys.argv if word.startswith('m.')] or ['m.a', 'm.b', 'm.c']
if '--list' in sys.argv:
    sys.exit(print(*tests))
for test in tests:
    print(test, file=open('ran', 'a'), flush=True)
    if os.path.exists(test + '.dies'):
        sys.exit(1)
    print(f'[1/3] passed  {test} 2.0 s, CPU 0.5 s')
print(f'process tests: {len(tests)} passed, 0 failed, 0 skipped')
"""


class Resuming(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.root = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.ignored = self.root / '.run'
        self.journal = self.ignored / 'test-journal.jsonl'
        self.ignored.mkdir()
        subprocess.run(['git', 'init', '--quiet', self.root], check=True)
        for name, text in {'.gitignore': '.run', 'source.c': 'old', '.run/run.py': FAKE_RUNNER}.items():
            (self.root / name).write_text(text)
        self.optimization = {'name': 'optimization', 'value': '1'}
        stack.enter_context(mock.patch.object(steps, 'PROCESS_RUNNER', str(self.ignored / 'run.py')))
        stack.enter_context(mock.patch.object(builds.Build, 'introspect', return_value=[self.optimization]))
        stack.enter_context(mock.patch.multiple(run_tests.Run, configure=mock.DEFAULT, prepare=mock.DEFAULT))

    def run_full(self, *arguments):
        """Returns the tests that ran, and the last line."""
        log = self.ignored / 'ran'
        log.write_text('')
        tier = [script('s', f'echo s >>{log}; test ! -e {self.ignored}/s.dies'), steps.Processes('process', '')]
        _, lines = run_main(tier, '--full', *arguments, root=str(self.root))
        return ' '.join(log.read_text().split()), lines[-1]

    def test_an_interrupted_step_continues_with_its_unfinished_tests(self):
        (self.ignored / 'm.b.dies').touch()
        self.assertEqual(self.run_full()[0], 's m.a m.b')
        (self.ignored / 'm.b.dies').unlink()
        self.journal.write_text(self.journal.read_text()[:-20])
        self.assertEqual(self.run_full('--resume'), ('m.b m.c', '4 passed, 0 failed'))
        self.assertEqual(self.run_full('--resume'), ('', '4 passed, 0 failed'))
        records = map(json.loads, self.journal.read_text().splitlines())
        self.assertEqual([record['cpu_seconds'] for record in records if record['test']], [0.5] * 3)

    def test_a_failure_overrides_an_earlier_pass(self):
        self.run_full()
        (self.ignored / 's.dies').touch()
        self.assertEqual(self.run_full(), ('s m.a m.b m.c', '3 passed, 1 failed'))
        self.assertEqual(self.run_full('--resume'), ('s', '3 passed, 1 failed'))

    def test_a_filtered_run_does_not_finish_its_step(self):
        self.run_full('--filter', 'm.b')
        self.assertEqual(self.run_full('--resume'), ('s m.a m.c', '4 passed, 0 failed'))

    def test_any_change_repeats_the_tests(self):
        self.run_full()
        for change in (lambda: (self.root / 'source.c').write_text('newer'), (self.root / 'added.c').touch, (self.root / 'source.c').unlink):
            change()
            self.assertEqual(self.run_full('--resume')[0], 's m.a m.b m.c')
        self.optimization['value'] = '3'
        self.assertEqual(self.run_full('--resume')[0], 'm.a m.b m.c')
        with mock.patch.dict(os.environ, SYN_ANY_SETTING='1'):
            self.assertEqual(self.run_full('--resume')[0], 's m.a m.b m.c')


class RerunCommands(unittest.TestCase):
    def failure(self, step, output):
        [failure] = step.run(CannedShell(1, output)).failures
        return failure

    def test_a_unit_test(self):
        with tempfile.TemporaryDirectory() as folder:
            pathlib.Path(folder, 'meson.build').write_text(
                "project('p')\nsh = find_program('sh')\ntest('map', sh, args : ['-c', 'true'], suite : 'utils')\n"
                "test('map walk', sh, args : ['-c', 'echo lost a key; false'], suite : 'utils')\n", encoding='utf-8')
            build = builds.Build(os.path.join(folder, 'build'), ())
            self.assertEqual(Shell().run(['meson', 'setup', build.folder, folder])[0], 0)
            shell, outcomes = Shell(background=True), []
            shell.record = outcomes.append
            result = steps.Unit('unit', build=build).run(shell)
        self.assertEqual({outcome.test: outcome.passed for outcome in outcomes}, {'utils/map': 1, 'utils/map walk': 0})
        [failure] = result.failures
        self.assertEqual((result.passed, failure.output), (1, 'lost a key\nFAIL, exit code 1'))
        [(step, _)] = selected(*shlex.split(failure.rerun)[1:])
        self.assertEqual(step.only, ('utils/map walk',))

    def test_a_process_test_keeps_its_variant(self):
        for step in (step for step in tiers.FULL + tiers.long_steps('all') if isinstance(step, steps.Processes)):
            test = step.tests()[0] if '--tier long' in step.options or step.parts > 1 else A_PROCESS_TEST
            failure = self.failure(step, f'failed: {test}\n    AssertionError\nprocess tests: 3 passed, 1 failed, 0 skipped\n')
            [(again, _)] = selected(*shlex.split(failure.rerun)[1:])
            self.assertEqual((failure.output, again.only), ('AssertionError\n', (test,)))
            self.assertEqual((again.options, again.build, again.env), (step.options, step.build, step.env))

    def test_a_seed_keeps_its_options(self):
        output = 'SEED 7 FAILED: two leaders\nreplay: synaxis sim --seed 7 --nodes 0 --trace\n9 seeds, 1 failed, 0 run twice\n'
        failure = self.failure(steps.Seeds('simulator-pbft', '--consensus pbft', 9), output)
        self.assertEqual(failure.output, 'SEED 7 FAILED: two leaders\n')
        self.assertEqual(failure.rerun, 'ninja -C build synaxis && build/synaxis sim --consensus pbft --seed 7')

    def test_a_lint_finding(self):
        failure = self.failure(steps.Lint('lint'), 'src/a.c:3: leak (cppcheck)\nsrc/a.c:9: leak (cppcheck)\nlint: 5 files, 2 findings\n')
        self.assertEqual((failure.output.count('leak'), failure.rerun), (2, 'tools/lint/lint.py src/a.c'))

    def test_a_build_error(self):
        output = '[1/9] Compiling a.c\nFAILED: src/a.c.o \ncc -c ../src/a.c\n../src/a.c:3:1: error: oops\n[2/9] Compiling b.c\nninja: build stopped\n'
        [failure] = builds.RELEASE.compile(CannedShell(1, output), ['synaxis']).failures
        self.assertEqual((failure.output, failure.rerun), ('../src/a.c:3:1: error: oops\n', 'ninja -C build src/a.c.o'))

    def test_a_runner_that_dies_without_its_totals(self):
        self.assertIn('without its totals', self.failure(steps.Processes('process', ''), 'Killed\n').output)


if __name__ == '__main__':
    unittest.main()
