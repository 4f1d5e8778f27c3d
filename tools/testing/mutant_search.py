"""Finds a test that fails with a mutant planted.

One run of every test without a mutant shows that it passes, how long it takes, and which MUTANT() conditions it evaluates.
A test that never evaluates a mutant's condition cannot notice that mutant, so the search tries only the others, fastest first.
"""
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from shell import ROOT, query

SKIPPED = 77
HEALTHY_TIMEOUT_S = 1800
# This is less than any limit of killer(), so that the runner of a process test is left to stop the test's nodes.
PROCESS_TIMEOUT_S = 90
# The simulator's workloads, and the divisor that gives the number of seeds for each.
WORKLOADS = {'': 1, '--work cache': 5, '--consensus pbft --on op_snapshot': 5, '--work transactions': 5, '--work keyspace': 5, '--work collections': 5,
             '--work collections --only client_dies --operators none': 300, '--recovery --work queues --nodes 3 --groups 1 --on wipe,disk_flip': 5,
             '--work collections --on op_upgrade': 25, '--scenario gateway-tracking': 5, '--scenario release-order --seconds 8': 25,
             '--scenario mixed-order --seconds 8': 25, '--scenario read-order --seconds 4': 25,
             '--old-data tests/sim/images --seconds 15': 10, '--scenario outcomes --seconds 10': 25,
             '--scenario gateway-copies --seconds 4': 10, '--scenario gateway-delays --seconds 4': 50}


@dataclass
class Candidate:
    """A unit test, a process test or a range of simulator seeds."""
    name: str
    command: list[str]
    folder: str = ROOT
    env: Mapping[str, str] = field(default_factory=dict)
    seconds: float = 0.0
    reached: set[str] = field(default_factory=set)
    # Two runs of one test could use the same files and make each other fail, which would count as a kill.
    running: threading.Lock = field(default_factory=threading.Lock)

    def failure(self, env: Mapping[str, str], timeout_s: float) -> str | None:
        """Runs the test with these additional variables, and describes its failure. Returns None if it passed."""
        with self.running, subprocess.Popen(self.command, cwd=self.folder, env={**os.environ, **self.env, **env}, stdin=subprocess.DEVNULL,
                                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors='replace', process_group=0) as child:
            try:
                output = child.communicate(timeout=timeout_s)[0]
            except subprocess.TimeoutExpired:
                os.killpg(child.pid, signal.SIGKILL)
                return f'{self.name} (no end)'
        if child.returncode in (0, SKIPPED):
            return None
        seed = re.search(r'SEED (\d+)', output)
        return f'{self.name}, seed {seed[1]}' if seed else self.name

    def survey(self) -> str | None:
        """Runs the test without a mutant, and records its time and the mutants that it reaches. Returns its failure, if any."""
        with tempfile.NamedTemporaryFile() as log:
            begun = time.monotonic()
            failure = self.failure({'SYN_MUTANT': '', 'SYN_MUTANTS_REACHED': log.name}, HEALTHY_TIMEOUT_S)
            self.seconds = time.monotonic() - begun
            self.reached = set(pathlib.Path(log.name).read_text(encoding='utf-8').split())
        return failure


def unit_tests(build: str) -> list[Candidate]:
    tests = json.loads(query(['meson', 'introspect', build, '--tests']))
    return [Candidate(f"{test['suite'][0].split(':')[-1]} / {test['name']}", test['cmd'], test['workdir'] or os.path.join(ROOT, build), test['env'])
            for test in tests]


def library_tests(build: str) -> list[Candidate]:
    """Returns the default tier's process tests of libsynaxis, which has no unit tests.

    The program that uses the library inherits the mutant. The nodes do not, because the harness clears their environment.
    """
    runner = [sys.executable, 'tests/process/run.py', '--binary', os.path.join(build, 'synaxis'), '--timeout', str(PROCESS_TIMEOUT_S)]
    names = query([*runner, '--list', '--tier', 'default', '--filter', r'^test_c_(client|worker)\.']).split()
    return [Candidate(f'process / {name}', [*runner, '--filter', f'^{re.escape(name)}$']) for name in names]


def simulator_runs(build: str, seeds: int) -> list[Candidate]:
    """Returns the regression seeds and, for each workload, ranges of seeds that grow fivefold."""
    program = os.path.join(ROOT, build, 'sim', 'synaxis-sim')
    runs = [Candidate('simulator regressions', [program, '--replay', 'tests/sim/seeds/regression.txt', '--quiet'])]
    for options, divisor in WORKLOADS.items():
        first, count = 1, max(seeds // divisor, 1)
        while first <= count:
            last = min(max(5 * (first - 1), 8), count)
            runs.append(Candidate(f'simulator {options}'.strip(), [program, *options.split(), '--seeds', f'{first}..{last}', '--quiet']))
            first = last + 1
    return runs


def killer(mutant: str, surveyed: list[Candidate]) -> str | None:
    """Returns the fastest test that fails with this mutant planted, or None if it survives."""
    for test in sorted((test for test in surveyed if mutant in test.reached), key=lambda test: test.seconds):
        # The limit is generous, because a test that is only slow must not count as a kill.
        failure = test.failure({'SYN_MUTANT': mutant}, 120 + 20 * test.seconds)
        if failure:
            return failure
    return None
