#!/usr/bin/env python3
"""Installs and builds what the selected tests need, and runs them. The last line is 'N passed, N failed'; a failure gives exit code 1.

  ./test --quick         fast unit tests and a few simulator seeds: under a minute after an edit
  ./test                 every feature and every layer: under 5 minutes after ./run
  ./test --lint          the structure check and the linters, which analyse the C files changed since the last release: under 5 minutes
  ./test --browser       the web console in Chromium: under 2 minutes
  ./test --extended      slower tests, more seeds and drivers, and the upgrade from the last release: under 20 minutes
  ./test --sanitized     parsers, storage and a few seeds under AddressSanitizer and UndefinedBehaviorSanitizer: under 10 minutes
  ./test --full          all of these, the remaining tests and seeds, older releases, containers and the package: about four hours
  ./test --long [PART]   one of the parts below, each under an hour; a prefix such as 'seeds' selects several, and no PART all
  ./test --asan          unit tests, more seeds and process tests under AddressSanitizer and UndefinedBehaviorSanitizer
  ./test --tsan          process tests under ThreadSanitizer
  ./test --mutants       plants each known fault and shows which test catches it

  --filter REGEX         runs only the steps and tests whose name matches; it searches --full unless another tier is given
  --list                 prints the names instead of running the tests
  --resume               omits the tests that have passed since a source file or a build option last changed

Tiers can be combined: CI runs ./test, and then ./test --lint --browser --extended --sanitized.
The times are for two cores. tools/testing/tiers.py lists the steps of each tier, and .run/test-journal.jsonl has each test's times.
"""
import argparse
import itertools
import os
import re
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import tiers
from builds import Build
from journal import WHOLE_STEP, Journal, digest
from results import Failure, Finished, Outcome, Result, step_report, summary
from shell import ROOT, Shell
from steps import Step

USAGE_ERROR = 2


def describe_long_parts() -> str:
    lines = ['parts of --long:']
    for description, group in itertools.groupby(tiers.LONG, lambda part: tiers.LONG[part][0]):
        first, *others = group
        lines.append(f"  {first + (f' to {others[-1]}' if others else ''):32} {description}")
    return '\n'.join(lines)


def parse(arguments: list[str]) -> tuple[list[Step], argparse.Namespace]:
    """Returns the steps of the tier that the command line selects, and the options."""
    parser = argparse.ArgumentParser(prog='./test', usage=argparse.SUPPRESS, description=__doc__, epilog=describe_long_parts(),
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in tiers.TIERS.keys() - {'default'}:
        parser.add_argument(f'--{name}', dest='tiers', action='append_const', const=name, help=argparse.SUPPRESS)
    parser.add_argument('--long', nargs='?', const='all', help=argparse.SUPPRESS)
    parser.add_argument('--filter', help=argparse.SUPPRESS)
    parser.add_argument('--list', action='store_true', help=argparse.SUPPRESS)
    parser.add_argument('--resume', action='store_true', help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    try:
        options.filter = re.compile(options.filter) if options.filter else None
    except re.error as error:
        parser.error(f'--filter needs a regular expression: {error}')
    long_steps = [] if options.long is None else tiers.long_steps(options.long)
    if options.long is not None and not long_steps:
        parser.error(f"--long has no part '{options.long}'; ./test --help lists the parts")
    if not options.tiers:
        options.tiers = [] if long_steps else ['full' if options.filter else 'default']
    steps = [step for name in dict.fromkeys(options.tiers) for step in tiers.TIERS[name]] + long_steps
    # A search for one test must not cause a second build.
    if 'full' in options.tiers and not options.filter and not options.list:
        steps += tiers.FULL_SANITIZED
    return steps, options


def select(steps: list[Step], pattern: re.Pattern[str] | None) -> list[Step]:
    return [step for step in (step.select(pattern) if pattern else step for step in steps) if step]


def builds_of(steps: list[Step]) -> list[Build]:
    return list(dict.fromkeys(step.build for step in steps if step.build))


def install(packages: list[str]) -> Result:
    """Runs tools/setup.sh on the terminal, because sudo may ask for a password."""
    command = ['tools/setup.sh', *dict.fromkeys(packages)]
    if packages and subprocess.run(command, cwd=ROOT, check=False).returncode != 0:
        return Result(failures=[Failure('setup', 'Some packages could not be installed; the reason is printed above.', ' '.join(command))])
    return Result()


def title_of(step: Step) -> str:
    """Returns the step's name in reports, such as 'unit' or 'sanitized unit'."""
    return ' '.join(dict.fromkeys([*step.mode.lstrip('-').split()[-1:], step.name]))


def journal_keys(steps: list[Step]) -> list[str]:
    """Returns for each step a digest of what decides its results besides the source tree."""
    options = {build: [(option['name'], option['value']) for option in build.introspect('--buildoptions')] for build in builds_of(steps)}
    settings = sorted((name, value) for name, value in os.environ.items() if name.startswith(('SYN_', 'SYNAXIS')))
    return [digest(replace(step, only=()), step.build and options[step.build], settings) for step in steps]


class Run:
    """One run of ./test, which collects the finished steps."""

    def __init__(self, resumes: bool, budget_minutes: int) -> None:
        self.resumes, self.budget_minutes = resumes, budget_minutes
        self.journal = Journal(ROOT)
        self.resumed: list[int] = []
        self.finished: list[Finished] = []
        self.started = time.monotonic()

    def perform(self, name: str, action: Callable[[Shell], Result], background: bool = False) -> bool:
        """Runs and reports one step. Returns true if nothing failed."""
        shell, started = Shell(background), time.monotonic()
        if not background:
            print(f'== {name}', flush=True)
        try:
            result = action(shell)
        except Exception:  # A bug in one step must count as a failure, also in the background thread.
            result = Result(failures=[Failure(name, traceback.format_exc(), ' '.join(['./test', *sys.argv[1:]]))])
        step = Finished(name, result, time.monotonic() - started, shell.cpu_seconds)
        self.finished.append(step)
        if result.passed or result.failures:
            print(step_report(step) + '\n', end='', flush=True)
        return not result.failures

    def configure(self, steps: list[Step]) -> bool:
        """Configures the builds, which is necessary for listing their unit tests."""
        def action(build: Build, shell: Shell) -> Result:
            installed = install(['unit'])
            return installed if installed.failures else build.configure(shell)
        return all(self.perform(f'configure {build.folder}/', partial(action, build)) for build in builds_of(steps))

    def prepare(self, steps: list[Step]) -> bool:
        """Installs and compiles what these steps need. An installation mostly waits, so the two run at the same time."""
        packages = [package for step in steps for package in step.packages()]
        with ThreadPoolExecutor() as pool:
            compiled = pool.submit(self.compile, steps)
            return (not packages or self.perform('install', lambda shell: install(packages))) and compiled.result()

    def compile(self, steps: list[Step]) -> bool:
        for build in builds_of(steps):
            targets = list(dict.fromkeys(target for step in steps if step.build == build for target in step.targets()))
            if targets and not self.perform(f'compile {build.folder}/', partial(build.compile, targets=targets)):
                return False
        return True

    def run_step(self, step: Step, key: str, shell: Shell) -> Result:
        """Runs what remains of a step, and records it. The result includes the tests that a resumed run omits."""
        earlier, started = self.journal.passed_earlier(key) if self.resumes else {}, time.monotonic()
        if WHOLE_STEP in earlier and not step.only:
            self.resumed.append(earlier[WHOLE_STEP])
            return Result(earlier[WHOLE_STEP])
        tests = step.tests() if earlier else []
        remaining = tuple(test for test in tests if test not in earlier)
        shell.record = partial(self.journal.record, title_of(step), key)
        if remaining and len(remaining) < len(tests):
            omitted = sum(earlier.get(test, 0) for test in tests)
            result = replace(step, only=remaining).run(shell)
            result.passed += omitted
            self.resumed.append(omitted)
        else:  # A step that has failed although each of its tests passed is repeated too.
            result = step.run(shell)
        if result.failures or not step.only:
            passed = 0 if result.failures or result.skipped else result.passed
            self.journal.record(title_of(step), key, Outcome(WHOLE_STEP, passed, round(time.monotonic() - started, 1), round(shell.cpu_seconds, 1)))
        return result

    def execute(self, steps: list[Step]) -> None:
        """Runs the steps. Process tests wait most of the time, so the background steps use the CPU that they leave idle."""
        def lane(background: bool) -> None:
            for step, key in zip(steps, keys, strict=True):
                if step.background == background:
                    self.perform(title_of(step), partial(self.run_step, step, key), background)
        keys = journal_keys(steps)
        thread = threading.Thread(target=lane, args=(True,), daemon=True)
        thread.start()
        lane(False)
        thread.join()

    def conclude(self) -> int:
        """Prints the summary and returns the exit code. A run in which nothing passed is not a success."""
        remarks = [f'resumed: {sum(self.resumed)} tests had passed on this source tree'] if self.resumes else []
        if self.budget_minutes:
            used = sum(step.cpu_seconds for step in self.finished) / 60
            remarks.append(f"{'over' if used > self.budget_minutes else 'within'} budget: {used:.0f} of {self.budget_minutes} CPU minutes")
        print(summary(self.finished, time.monotonic() - self.started, remarks), flush=True)
        results = [step.result for step in self.finished]
        return 0 if any(result.passed for result in results) and not any(result.failures for result in results) else 1


def main(arguments: list[str]) -> int:
    steps, options = parse(arguments)
    run = Run(options.resume, 0 if options.filter or options.long else tiers.budget_minutes(options.tiers))
    if not run.configure(steps):
        return run.conclude()
    steps = select(steps, options.filter)
    if not steps:
        print(f"./test: no step or test matches '{options.filter.pattern}'; ./test --full --list prints the names", file=sys.stderr)
        return USAGE_ERROR
    if options.list:
        for step in steps:
            print('\n'.join(f'{step.name}/{test}' for test in step.tests()) or step.name)
        return 0
    if run.prepare(steps):
        run.execute(steps)
    return run.conclude()


if __name__ == '__main__':
    # Ctrl-C ends this process at once, together with its children, so that the background thread cannot start another step.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    sys.exit(main(sys.argv[1:]))
