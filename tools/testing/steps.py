"""The kinds of step that ./test runs. Each kind knows what it needs, how to run, and how to rerun one failed test.

tiers.py says which steps belong to which tier.
"""
import csv
import functools
import json
import os
import pathlib
import re
import shlex
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import ClassVar

import mutants
from builds import RELEASE, Build, UnitTest
from results import Failure, Outcome, Result
from shell import ROOT, Shell, every_line, query

JOBS = str(min(len(os.sched_getaffinity(0)), 16))  # The simulator accepts at most 16.
SKIPPED = 77
SIMULATOR = 'sim/synaxis-sim'
REGRESSION_SEEDS = 'tests/sim/seeds/regression.txt'
PROCESS_RUNNER = 'tests/process/run.py'
PROCESS_OUTCOME = re.compile(r'\[\d+/\d+\] (\w+) +(\S+) ([\d.]+) s, CPU ([\d.]+) s')
# Meson measures no CPU time, so it runs each test in a shell that ends its output with two lines of user and system times.
TIMED = ('sh', '-c', '"$@"; code=$?; times; exit $code', 'sh')
TIMES = re.compile(r'\d+m\S+ \S+\n(\d+)m([\d.]+)s (\d+)m([\d.]+)s\s*\Z')
# What a process test needs besides synaxis, recognised by a pattern in its source or in a module that it imports.
PROCESS_TARGETS = {'tests/liar/synaxis-liar': 'synaxis-liar', 'tests/toy/synaxis-toy': 'synaxis-toy',
                   'tests/cache/ops_tool': 'ops_tool', 'tests/scripts/script_tool': 'script_tool',
                   'tests/client/driver': 'client/driver', 'src/client/libsynaxis.a': r'libsynaxis\.a',
                   'tests/client/scenario_driver': 'scenario_driver', 'tests/client/forks': 'client/forks',
                   'tests/legacy/synaxis-legacy-traced': 'synaxis-legacy-traced'}
PROCESS_PACKAGES = {'drivers': r"'npm'|celery|\.m?js\b", 'more-drivers': r"'go'|golang|django|flask", 'job-queues': r'ruby-sidekiq|php-|python3-rq',
                    'frameworks': r'fastapi|gunicorn|uwsgi|gevent|pytest', 'recent-python': 'recent_python',
                    'prometheus': r"promtool|'prometheus'", 'browser': 'chromium', 'helm': "'helm'", 'site': "'mkdocs'", 'wheel': "'pip'",
                    'rclone': r"need\('rclone'", 'debhelper': 'dh_auto_configure', 'compose': 'compose_config'}


@dataclass(frozen=True)
class Step:
    """One row of a tier. A step with named tests can be narrowed to some of them; their full names are STEP/TEST."""
    name: str
    # The build that must be configured before this step lists or runs its tests, if any.
    build: Build | None = field(default=RELEASE, kw_only=True)
    # The options of ./test that a filter needs in order to find this step, such as '--asan'.
    mode: str = field(default='', kw_only=True)
    # The tests that a filter selected. Empty means all of them.
    only: tuple[str, ...] = field(default=(), kw_only=True)
    # A background step runs at low priority beside the others, so its result must not depend on real time.
    background: ClassVar[bool] = False

    def tests(self) -> list[str]:
        """Returns the names of the tests that can be selected one by one."""
        return []

    def packages(self) -> list[str]:
        """Returns the arguments for tools/setup.sh that install what this step needs besides a build."""
        return []

    def targets(self) -> list[str]:
        """Returns the Ninja targets that this step runs."""
        return []

    def run(self, shell: Shell) -> Result:
        raise NotImplementedError

    def select(self, pattern: re.Pattern[str]) -> 'Step | None':
        """Returns this step narrowed to what the pattern matches, or None if it matches nothing here."""
        if pattern.search(self.name):
            return self
        only = tuple(test for test in self.tests() if pattern.search(f'{self.name}/{test}') or pattern.search(test.split('/')[-1]))
        return replace(self, only=only) if only else None

    def path(self, target: str = '') -> str:
        assert self.build is not None
        return os.path.join(self.build.folder, target).rstrip('/')

    def failure(self, output: str, test: str = '', rerun: str = '') -> Failure:
        """Describes a failure of one test or of the whole step. The default rerun command is a filter for its full name."""
        name = f'{self.name}/{test}' if test else self.name
        return Failure(name, output, rerun or shlex.join(['./test', *self.mode.split(), '--filter', f'^{name}$']))

    def conclude(self, result: Result, code: int, output: str) -> Result:
        """Fails the whole step if its command failed without naming a failed test."""
        if code != 0 and not result.failures:
            result.failures.append(self.failure(f'{output}exit code {code}'))
        return result


@dataclass(frozen=True)
class Script(Step):
    """A command that is one test, or as many as there are lines that match `passes`. Exit code 77 means that it cannot run here."""
    command: tuple[str, ...]
    needs: tuple[str, ...] = ()
    passes: str = ''
    build: Build | None = field(default=None, kw_only=True)

    def packages(self) -> list[str]:
        return list(self.needs)

    def run(self, shell: Shell) -> Result:
        code, output = shell.run(self.command, show=every_line)
        result = Result(passed=len(re.findall(self.passes, output, re.M)) if self.passes else int(code == 0))
        if code == SKIPPED:
            result.skipped.append(f'{self.name} ({output.strip().splitlines()[-1]})')
            return result
        return self.conclude(result, code, output)


@dataclass(frozen=True)
class ServerScript(Script):
    """A command that runs the server of the release build."""
    build: Build | None = field(default=RELEASE, kw_only=True)

    def targets(self) -> list[str]:
        return ['synaxis']


@dataclass(frozen=True)
class BareMachine(Script):
    """A command in a clean clone on a bare Debian. It is skipped where namespaces are not available."""

    def run(self, shell: Shell) -> Result:
        code, reason = shell.run(['tools/testing/check-namespaces.sh'])
        return Result(skipped=[f'{self.name} ({reason.strip()})']) if code else super().run(shell)


@dataclass(frozen=True)
class ToolTest(Script):
    """A unittest script that tests one of the tools."""
    background = True

    def run(self, shell: Shell) -> Result:
        code, output = shell.run([sys.executable, *self.command])
        ran = sum(int(count) for count in re.findall(r'^Ran (\d+) test', output, re.M))
        failed = re.findall(r'^(?:FAIL|ERROR): (\S+) .*\n((?:(?!={70}|Ran \d).*\n)*)', output, re.M)
        failures = [self.failure(text.replace('-' * 70, ''), test, f'python3 {self.command[0]} -k {test}') for test, text in failed]
        return self.conclude(Result(max(ran - len(failures), 0), failures), code, output)


@dataclass(frozen=True)
class Structure(Step):
    """The rules of tools/lint/check_structure.py."""
    build: Build | None = field(default=None, kw_only=True)
    background = True

    def run(self, shell: Shell) -> Result:
        code, output = shell.run([sys.executable, 'tools/lint/check_structure.py'])
        return self.conclude(Result(passed=int(code == 0)), code, output)


@dataclass(frozen=True)
class Lint(Step):
    """The linters. Each file with findings is one failure. C files are not analysed if they are the same in the commit `since`."""
    since: str = ''
    background = True

    def packages(self) -> list[str]:
        return ['lint']

    def run(self, shell: Shell) -> Result:
        code, output = shell.run([sys.executable, 'tools/lint/lint.py', '--since', self.since])
        findings: dict[str, str] = {}
        for line, name in re.findall(r'^(([^\s:]+):\d+: .*\n)', output, re.M):
            findings[name] = findings.get(name, '') + line
        # The list of exempt files is checked only when the whole tree is linted.
        failures = [self.failure(text, name, 'tools/lint/lint.py' + ('' if name.endswith('.txt') else f' {name}')) for name, text in findings.items()]
        return self.conclude(Result(int(code == 0), failures, re.findall(r'^lint: (.* left out.*)', output, re.M)), code, output)


@functools.cache
def unit_tiers() -> dict[str, dict[str, str]]:
    """Returns the rows of the unit tests that ./test omits, by name."""
    with pathlib.Path(__file__).with_name('unit_tiers.csv').open(encoding='utf-8') as stream:
        return {row['name']: row for row in csv.DictReader(stream)}


@dataclass(frozen=True)
class Unit(Step):
    """Meson's tests, which are named SUITE/TEST. `slow` multiplies their timeouts."""
    # The step has only the tests of this tier in unit_tiers.csv, or those of all tiers if it is empty.
    tier: str = ''
    # If this is set, the step omits the tests that unit_tiers.csv calls too slow for a quick run under the sanitizers.
    sanitized_only: bool = False
    # The step has only the tests whose names begin with a match of this pattern.
    matching: str = ''
    # A timeout only ends a test that hangs, so it is generous enough for a busy machine.
    slow: int = 8
    env: Mapping[str, str] = field(default_factory=dict)

    def selects(self, name: str) -> bool:
        row = unit_tiers().get(name, {'tier': 'default', 'sanitized': 'yes'})
        return (self.tier in ('', row['tier']) and (row['sanitized'] == 'yes' or not self.sanitized_only)
                and re.match(self.matching, name) is not None and (not self.only or name in self.only))

    def selected(self) -> dict[str, UnitTest]:
        assert self.build is not None
        tests = {f'{test.suites[0]}/{test.name}': test for test in self.build.unit_tests()}
        return {name: test for name, test in tests.items() if self.selects(name)}

    def tests(self) -> list[str]:
        return list(self.selected())

    def targets(self) -> list[str]:
        assert self.build is not None
        return [self.build.target_of(test) for test in self.selected().values()]

    def run(self, shell: Shell) -> Result:
        tests = self.selected()
        log = pathlib.Path(ROOT, self.path(f'meson-logs/testlog-{TIMED[0]}.json'))
        log.unlink(missing_ok=True)
        command = ['meson', 'test', '-C', self.path(), '--no-rebuild', '--num-processes', JOBS, '--timeout-multiplier', str(self.slow),
                   '--wrapper', shlex.join(TIMED)]
        code, output = shell.run([*command, *(test.name for test in tests.values())], self.env, lambda line: bool(re.match(r' *\d+/\d+ ', line)))
        result = Result()
        for entry in map(json.loads, log.read_text(encoding='utf-8').splitlines() if log.exists() else []):
            # Meson's versions decorate the name in different ways, but all of them put it last.
            names = [name for name, test in tests.items() if tuple(entry['command']) == TIMED + test.command and entry['name'].endswith(test.name)]
            printed, cpu_seconds = split_times(entry.get('stdout') or '')
            text = printed + (entry.get('stderr') or '')
            cases = sum(int(count) for count in re.findall(r'\[  PASSED  \] (\d+) test', text))
            passed = max(cases, 1) if entry['result'] in ('OK', 'EXPECTEDFAIL') else 0
            result.passed += passed or cases
            if names:
                shell.record(Outcome(names[0], passed, round(entry['duration'], 2), cpu_seconds))
            if not passed:
                result.failures.append(self.failure(f"{text}{entry['result']}, exit code {entry['returncode']}", names[0] if names else ''))
        return self.conclude(result, code, output)


def split_times(output: str) -> tuple[str, float]:
    """Returns the output of a test that ran under TIMED, and its CPU seconds. A test that timed out has none."""
    if not (times := TIMES.search(output)):
        return output, 0
    return output[:times.start()], round(60 * (int(times[1]) + int(times[3])) + float(times[2]) + float(times[4]), 2)


@dataclass(frozen=True)
class Simulator(Step):
    """The base of the steps that run the simulator. Each seed counts as one test."""
    # The step runs SIMULATOR instead of `synaxis sim`. That builds sooner, but is not the program that we ship.
    standalone: bool = field(default=False, kw_only=True)
    background = True

    def targets(self) -> list[str]:
        return [SIMULATOR if self.standalone else 'synaxis']

    def command(self, *arguments: str) -> list[str]:
        return [self.path(*self.targets()), *([] if self.standalone else ['sim']), *arguments]

    def options_of(self, seed: str) -> list[str]:
        """Returns the simulator's arguments that repeat this seed."""
        raise NotImplementedError

    def simulate(self, shell: Shell, arguments: list[str], expected: int) -> Result:
        code, output = shell.run(self.command(*arguments))
        totals = re.search(r'^(\d+) seeds, (\d+) failed', output, re.M)
        ran, failed = (int(totals[1]), int(totals[2])) if totals else (0, 0)
        result = Result(passed=ran - failed)
        # The output of a failed seed ends with a 'replay:' line.
        start = 0
        for replay in re.finditer(r'replay: synaxis sim --seed (\d+) .*\n', output):
            rerun = f'ninja -C {self.path()} {self.targets()[0]} && {shlex.join(self.command(*self.options_of(replay[1])))}'
            result.failures.append(self.failure(output[start:replay.start()], f'seed {replay[1]}', rerun))
            start = replay.end()
        if ran < expected:
            result.failures.append(self.failure(f'{output[start:]}{expected - ran} seeds did not run'))
        return self.conclude(result, code, output)


@dataclass(frozen=True)
class Seeds(Simulator):
    """`count` seeds, starting at `first`, with these options of the simulator."""
    options: str
    count: int
    first: int = 1

    def options_of(self, seed: str) -> list[str]:
        return [*self.options.split(), '--seed', seed]

    def run(self, shell: Shell) -> Result:
        return self.simulate(shell, [*self.options.split(), '--seeds', f'{self.first}..{self.first + self.count - 1}', '--jobs', JOBS], self.count)


@dataclass(frozen=True)
class RegressionSeeds(Simulator):
    """The seeds that once found a bug."""

    def lines(self) -> list[list[str]]:
        lines = [line.split('#')[0].split() for line in pathlib.Path(ROOT, REGRESSION_SEEDS).read_text(encoding='utf-8').splitlines()]
        return [line for line in lines if line]

    def options_of(self, seed: str) -> list[str]:
        lines = [line for line in self.lines() if line[0] == seed]
        return ['--seed', *lines[0]] if len(lines) == 1 else ['--replay', REGRESSION_SEEDS]

    def run(self, shell: Shell) -> Result:
        return self.simulate(shell, ['--replay', REGRESSION_SEEDS], len(self.lines()))


@dataclass(frozen=True)
class Canary(Simulator):
    """Checks the simulator itself: it must notice a disk that acknowledges syncs without performing them."""

    def run(self, shell: Shell) -> Result:
        code, output = shell.run(self.command('--canary', 'sync-lie', '--seeds', '1..200', '--quiet'))
        return Result(passed=1) if code == 1 else Result(failures=[self.failure(f'{output}the simulator did not notice the faulty disk')])


@dataclass(frozen=True)
class Costs(Simulator):
    """Checks that messages and flushes per operation stay flat as the simulated cluster grows."""
    standalone: bool = field(default=True, kw_only=True)

    def run(self, shell: Shell) -> Result:
        code, output = shell.run([sys.executable, 'tests/sim/costs.py', self.path(SIMULATOR)])
        return self.conclude(Result(passed=int(code == 0)), code, output)


@dataclass(frozen=True)
class Adversaries(Step):
    """`count` seeds, starting at `first`, for each kind of faulty PBFT replica."""
    count: int
    first: int = 1

    def targets(self) -> list[str]:
        return [SIMULATOR, 'tests/consensus/pbft/test_pbft_random']

    def run(self, shell: Shell) -> Result:
        command = ['tools/testing/adversaries.py', '--build', self.path(), '--first', str(self.first), '--seeds', str(self.count)]
        code, output = shell.run(command, show=every_line)
        rows = re.findall(r'^\| (.*?) +\| +\d+ \| +(\d+) \|\n((?:[^|].*\n)*)', output, re.M)
        failures = [self.failure(text, name, shlex.join([*command, '--only', name])) for name, failed, text in rows if failed != '0']
        return self.conclude(Result(len(rows) - len(failures), failures), code, output)


@dataclass(frozen=True)
class Processes(Step):
    """The tests of tests/process that these options of its run.py select. `slow` multiplies their deadlines."""
    options: str
    slow: int = 2
    # The keys of PROCESS_PACKAGES that these tests may need.
    needs: tuple[str, ...] = tuple(PROCESS_PACKAGES)
    env: Mapping[str, str] = field(default_factory=dict)
    # The tests are dealt out in turn to `parts` steps, of which this is number `part`.
    part: int = 1
    parts: int = 1

    def tests(self) -> list[str]:
        return list(self.only) or query([sys.executable, PROCESS_RUNNER, *self.options.split(), '--list']).split()[self.part - 1::self.parts]

    def needed(self, patterns: Mapping[str, str]) -> list[str]:
        """Returns the keys whose pattern occurs in the source of the selected tests. An unfiltered step needs all of them."""
        sources = process_sources({test.split('.')[0] for test in self.only})
        return [key for key, pattern in patterns.items() if not self.only or re.search(pattern, sources)]

    def packages(self) -> list[str]:
        if '--tier long' in self.options:
            return ['process', 'helm', 'kubernetes']
        return ['process', *self.needed({name: PROCESS_PACKAGES[name] for name in self.needs})]

    def targets(self) -> list[str]:
        return ['synaxis', *self.needed(PROCESS_TARGETS)]

    def run(self, shell: Shell) -> Result:
        def follow(line: str) -> bool:
            if ended := PROCESS_OUTCOME.match(line):
                shell.record(Outcome(ended[2], int(ended[1] == 'passed'), float(ended[3]), float(ended[4])))
            return is_process_progress(line)
        command = [sys.executable, PROCESS_RUNNER, *self.options.split(), '--binary', self.path('synaxis'), '--slow', str(self.slow)]
        code, output = shell.run([*command, *(self.tests() if self.parts > 1 else self.only)], self.env, follow)
        totals = re.search(r'^process tests: (\d+) passed, \d+ failed, (\d+) skipped', output, re.M)
        if not totals:
            return Result(failures=[self.failure(f'{output}run.py ended with exit code {code} and without its totals')])
        failed = re.findall(r'^failed: (\S+).*\n((?:    .*\n)*)', output, re.M)
        result = Result(int(totals[1]), [self.failure(re.sub(r'(?m)^    (rerun: .*\n)?', '', text), test) for test, text in failed])
        if totals[2] != '0':
            result.skipped.append(f'{totals[2]} tests of {self.name} (the reasons are printed above)')
        return self.conclude(result, code, output)


def is_process_progress(line: str) -> bool:
    """Selects the lines of run.py to show at once. Its failure reports are left out, because the step prints them when it ends."""
    return not line.startswith(('failed: ', '    '))


def process_sources(modules: set[str]) -> str:
    """Returns the text of these test modules of tests/process and of all that they import from there."""
    texts: dict[pathlib.Path, str] = {}
    top = pathlib.Path(ROOT, 'tests', 'process')
    pending = [path for path in (*top.glob('test_*.py'), *top.glob('*/test_*.py')) if path.stem in modules]
    while pending:
        path = pending.pop()
        if path not in texts and path.exists():
            texts[path] = path.read_text(encoding='utf-8')
            imported = re.findall(r'^\s*(?:from|import) ([\w.]+)', texts[path], re.M)
            for package, names in re.findall(r'^\s*from ([\w.]+) import (.*)', texts[path], re.M):
                imported += [f'{package}.{name}' for name in re.findall(r'\w+', names)]
            pending += [top / (name.replace('.', '/') + '.py') for name in imported]
    return '\n'.join(texts.values())


@dataclass(frozen=True)
class Fuzzers(Step):
    """Runs each libFuzzer target of part `part` out of `parts` for `seconds`. The script installs and builds what it needs."""
    seconds: int
    part: int = 1
    parts: int = 1
    build: Build | None = field(default=None, kw_only=True)

    def tests(self) -> list[str]:
        return list(self.only) or sorted(os.listdir(os.path.join(ROOT, 'tests', 'fuzz', 'corpus')))[self.part - 1::self.parts]

    def run(self, shell: Shell) -> Result:
        code, output = shell.run(['tools/testing/fuzz.sh', str(self.seconds), *self.tests()], show=every_line)
        found = re.findall(r'^(\w+): (FOUND.*\n(?:(?!\w+: (?:FOUND|nothing found)).*\n)*)', output, re.M)
        return self.conclude(Result(output.count(': nothing found'), [self.failure(text, target) for target, text in found]), code, output)


@dataclass(frozen=True)
class Mutants(Step):
    """Plants each known fault, and expects a test to fail. The script installs and builds what it needs."""
    build: Build | None = field(default=None, kw_only=True)

    def tests(self) -> list[str]:
        return list(self.only or mutants.list_mutants())

    def run(self, shell: Shell) -> Result:
        code, output = shell.run(['tools/testing/mutants.sh', *self.only], show=every_line)
        survivors = re.findall(r'^((\S+) .* SURVIVED\b.*)', output, re.M)
        failures = [self.failure(line, name, "./test --filter '^simulator-canary$'" if name == 'canary' else '') for line, name in survivors]
        return self.conclude(Result(len(re.findall(r'\bkilled by\b', output)), failures), code, output)
