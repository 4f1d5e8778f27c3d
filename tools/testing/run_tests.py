#!/usr/bin/env python3
"""Installs and builds what the selected tests need, and runs them. The last line is 'N passed, N failed'; a failure gives exit code 1.

  ./test --quick         fast unit tests and a few simulator seeds: under a minute after an edit
  ./test                 every feature and every layer: under 8 minutes after ./run
  ./test --lint          the structure check and the linters: under 5 minutes
  ./test --browser       the web console in Chromium: under 2 minutes
  ./test --extended      slower tests, more seeds and drivers, and upgrades from earlier releases: under 15 minutes
  ./test --full          all of these, the remaining process tests and seeds, containers and the package: up to three hours
  ./test --sanitized     fast unit tests and a few seeds under AddressSanitizer and UndefinedBehaviorSanitizer: under 20 minutes
  ./test --long [PART]   one of the parts below, each under an hour; a prefix such as 'seeds' selects several, and no PART all
  ./test --asan          unit tests, more seeds and process tests under AddressSanitizer and UndefinedBehaviorSanitizer
  ./test --tsan          process tests under ThreadSanitizer
  ./test --mutants       plants each known fault and shows which test catches it

  --filter REGEX         runs only the steps and tests whose name matches; it searches --full unless another tier is given
  --list                 prints the names instead of running the tests

Tiers can be combined: CI runs ./test, and then ./test --lint --browser --extended --sanitized.
The times are for two cores. tools/testing/tiers.py lists the steps of each tier.
"""
import argparse
import itertools
import re
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import tiers
from builds import Build
from results import Failure, Finished, Result, step_report, summary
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
    options = parser.parse_args(arguments)
    try:
        options.filter = re.compile(options.filter) if options.filter else None
    except re.error as error:
        parser.error(f'--filter needs a regular expression: {error}')
    long_steps = [] if options.long is None else tiers.long_steps(options.long)
    if options.long is not None and not long_steps:
        parser.error(f"--long has no part '{options.long}'; ./test --help lists the parts")
    steps = [step for name in dict.fromkeys(options.tiers or []) for step in tiers.TIERS[name]] + long_steps
    return steps or tiers.TIERS['full' if options.filter else 'default'], options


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


class Run:
    """One run of ./test, which collects the finished steps."""

    def __init__(self) -> None:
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

    def execute(self, steps: list[Step]) -> None:
        """Runs the steps. Process tests wait most of the time, so the background steps use the CPU that they leave idle."""
        def lane(background: bool) -> None:
            for step in steps:
                if step.background == background:
                    self.perform(' '.join([*step.mode.split()[1:], step.name]), step.run, background)
        thread = threading.Thread(target=lane, args=(True,), daemon=True)
        thread.start()
        lane(False)
        thread.join()

    def conclude(self) -> int:
        """Prints the summary and returns the exit code. A run in which nothing passed is not a success."""
        print(summary(self.finished, time.monotonic() - self.started), flush=True)
        results = [step.result for step in self.finished]
        return 0 if any(result.passed for result in results) and not any(result.failures for result in results) else 1


def main(arguments: list[str]) -> int:
    steps, options = parse(arguments)
    run = Run()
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
