#!/usr/bin/env python3
"""Measures the CPU time of every command on small and on large data, at the leader of three nodes and in Redis.

Usage: bench/commands/sweep.py [--bytes N] [--elements N] [--pipeline N] [PATTERN]

PATTERN is a regular expression that selects rows. The cases are in sweep_cases.txt, and a command of the server's table
that has no case is reported. Each of 50 connections sends the command once in a round, and waits for the reply. Redis
has `appendfsync always`. The figures are microseconds for each command, summed over a server's threads.

  COSTS  The command takes over three times the CPU of Redis, at one of the sizes.
  GROWS  From small to large data, its cost grows by over twice the factor of Redis, or of 1 if Redis lacks the command.

A flagged row is measured up to three times, and each figure is the lowest of its runs. The exit code is 1 if a row is
flagged or fails, or if a command has no case.
"""
import argparse
import contextlib
import dataclasses
import glob
import importlib
import itertools
import os
import random
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common import measured  # noqa: E402

measured.path()  # The harness reads SYNAXIS when it is imported.
sys.path.insert(0, os.path.join(measured.ROOT, 'tests', 'process'))
harness = importlib.import_module('harness')
resp = importlib.import_module('resp')

CONNECTIONS = 50
FEW_CONNECTIONS = 4
SMALL_BYTES, SMALL_ELEMENTS = 1000, 100
SECONDS = 0.04  # A measurement ends with the first round after this time.
COST_MAX, GROWTH_MAX = 3, 2
ATTEMPTS = 3
LOAD_PIPELINE = 500
CAPTURED = (b'lock_id', b'receipt')
Template = list[str]


class CommandError(Exception):
    pass


@dataclasses.dataclass
class Case:
    label: str
    before: list[Template]
    measured: Template
    after: list[Template]
    is_heavy: bool

    def is_repeatable(self) -> bool:
        return not self.before and not self.after


@dataclasses.dataclass
class Cases:
    data: list[tuple[bool, Template]]  # Each command that builds the data, and whether it is sent for each element.
    rows: list[Case]
    omitted: set[str]


def read_cases() -> Cases:
    cases = Cases([], [], set())
    with open(os.path.join(os.path.dirname(__file__), 'sweep_cases.txt'), encoding='ascii') as file:
        lines = [line.strip() for line in file if line.strip() and not line.startswith('#')]
    for line in lines:
        kind, _, rest = line.partition(' ')
        if kind in ('once', 'each'):
            cases.data.append((kind == 'each', shlex.split(rest)))
        elif kind == 'omit':
            cases.omitted.update(rest.split())
        else:
            steps = [step.strip() for step in (rest if kind == 'heavy' else line).split(';')]
            at = next((i for i, step in enumerate(steps) if step.startswith('>')), 0)
            steps[at] = steps[at].lstrip('> ')
            templates = [shlex.split(step) for step in steps]
            cases.rows.append(Case(steps[at], templates[:at], templates[at], templates[at + 1:], kind == 'heavy'))
    return cases


class Connection:
    def __init__(self, port: int, variables: dict[str, Any]) -> None:
        self.socket = socket.create_connection(('127.0.0.1', port), 60)
        self.replies = self.socket.makefile('rb', 1 << 16)
        self.variables = variables
        self.errors: list[str] = []

    def encode(self, template: Template, **more: int) -> bytes:
        known = {**self.variables, **more}
        words = [known[word[1:]] if word.startswith('$') and word[1:] in known else word.format_map(known)
                 for word in template]
        return bytes(resp.encode(*words))

    def read(self) -> Any:
        """Returns a bulk string, a list, or None for any other reply. It skips pushes, and records errors."""
        line = self.replies.readline()
        if line[:1] == b'$' and line[1:2] != b'-':
            return self.replies.read(int(line[1:]) + 2)[:-2]
        if line[:1] in (b'*', b'%', b'>'):
            items = [self.read() for _ in range(int(line[1:]) * (2 if line[:1] == b'%' else 1))]
            return self.read() if line[:1] == b'>' else items
        if line[:1] in b'-':
            self.errors.append(line.decode(errors='replace').strip() or 'the server has closed the connection')
        return None

    def capture(self, reply: Any) -> None:
        """Keeps those parts of a reply that later commands may refer to."""
        if isinstance(reply, bytes):
            self.variables['reply'] = reply
        elif reply and isinstance(reply[0], list):
            self.capture(reply[0])
        elif reply:
            self.variables.update((name.decode(), value) for name, value in itertools.pairwise(reply[:32])
                                  if name in CAPTURED)


class Server:
    """A server with data of one size."""

    def __init__(self, port: int, pid: int, string_bytes: int, elements: int) -> None:
        self.port, self.pid, self.elements = port, pid, elements
        self.variables = {'n': elements, 'middle': elements // 2, 'value': random.Random(1).randbytes(string_bytes)}
        self.string_bytes = string_bytes
        self.serials = itertools.count(1)
        self.random = random.Random(1)
        self.connections: list[Connection] = []
        self.connect()
        self.commands = {name.decode().upper() for name in self.ask('COMMAND', 'LIST') if b'|' not in name}

    def connect(self) -> None:
        self.connections = [Connection(self.port, {**self.variables, 'c': c}) for c in range(CONNECTIONS)]

    def ask(self, *words: str) -> Any:
        self.connections[0].socket.sendall(resp.encode(*words))
        return self.connections[0].read()

    def cpu_us(self) -> float:
        total = 0
        for path in glob.glob(f'/proc/{self.pid}/task/*/schedstat'):
            with open(path, 'rb', buffering=0) as file:
                total += int(file.read().split()[0])
        return total / 1000

    def exchange(self, requests: Iterable[tuple[Connection, list[bytes]]]) -> float:
        """Sends all requests, reads their replies, and returns the CPU time that the server took."""
        prepared = [(connection, b''.join(commands), len(commands)) for connection, commands in requests]
        began = self.cpu_us()
        for connection, data, _ in prepared:
            connection.socket.sendall(data)
        for connection, _, count in prepared:
            for _ in range(count):
                connection.capture(connection.read())
        used = self.cpu_us() - began
        if errors := [error for connection, _, _ in prepared for error in connection.errors]:
            self.connect()
            raise CommandError(errors[0])
        return used

    def load(self, data: list[tuple[bool, Template]]) -> None:
        connection = self.connections[0]
        for is_repeated, template in data:
            numbers = range(1, self.elements + 1 if is_repeated else 2) if template[0] in self.commands else range(0)
            for at in range(0, len(numbers), LOAD_PIPELINE):
                self.exchange([(connection, [connection.encode(template, e=e) for e in numbers[at:at + LOAD_PIPELINE]])])

    def run(self, template: Template, connections: list[Connection], depth: int) -> float:
        def encode(connection: Connection) -> bytes:
            return connection.encode(template, i=next(self.serials), e=self.random.randint(1, self.elements),
                                     b=self.random.randrange(self.string_bytes - 16))
        return self.exchange((connection, [encode(connection) for _ in range(depth)]) for connection in connections)

    def run_round(self, case: Case, pipeline: int) -> float:
        """Returns the CPU time for each measured command."""
        connections = self.connections[:FEW_CONNECTIONS if case.is_heavy else CONNECTIONS]
        depth = pipeline if case.is_repeatable() and not case.is_heavy else 1
        for template in case.before:
            self.run(template, connections, 1)
        used = self.run(case.measured, connections, depth)
        for template in case.after:
            self.run(template, connections, 1)
        return used / len(connections) / depth

    def measure(self, case: Case, pipeline: int) -> float:
        self.run_round(case, pipeline)
        end = time.monotonic() + SECONDS
        rounds = [self.run_round(case, pipeline)]
        while time.monotonic() < end:
            rounds.append(self.run_round(case, pipeline))
        return sum(rounds) / len(rounds)


@contextlib.contextmanager
def start_synaxis(nodes: int = 3) -> Iterator[tuple[int, int]]:
    """Yields the port and the process of the leader. With a single group, it leads all keys, locks and topics."""
    with harness.Cluster(nodes, env={**harness.CALM, 'GROUPS': '1', 'CACHE_MEMORY': '2gb'}) as cluster:
        harness.wait_raised(cluster)
        cluster.wait_placed(min(nodes, 3))
        leader = cluster.leader()
        yield leader.resp, leader.proc.pid


def find_redis() -> str:
    redis = os.environ.get('REDIS_SERVER', os.path.join(measured.ROOT, '.run', 'tools', 'redis-server.env', 'bin', 'redis-server'))
    if not os.access(redis, os.X_OK):
        sys.exit(f'{redis} is missing: run tools/setup.sh bench, or set REDIS_SERVER')
    return redis


@contextlib.contextmanager
def start_redis(program: str) -> Iterator[tuple[int, int]]:
    port = harness.free_port()
    with tempfile.TemporaryDirectory(dir=harness.Cluster.place) as directory:
        options = ['--port', str(port), '--bind', '127.0.0.1', '--dir', directory, '--save', '', '--appendonly', 'yes',
                   '--appendfsync', 'always', '--auto-aof-rewrite-percentage', '0']
        with subprocess.Popen([program, *options], stdout=subprocess.DEVNULL) as server:
            try:
                harness.wait_for('Redis to listen', lambda: resp.Client(port)).close()
                yield port, server.pid
            finally:
                server.kill()


def flags_of(costs: list[float]) -> list[str]:
    """`costs` has Synaxis' figures for small and large data, and then those of Redis if it has the command."""
    ours, theirs = costs[:2], costs[2:]
    allowed_growth = GROWTH_MAX * max(1, theirs[1] / theirs[0] if theirs else 1)
    return (['COSTS'] if any(a > COST_MAX * b for a, b in zip(ours, theirs)) else []) + \
        (['GROWS'] if ours[1] > allowed_growth * ours[0] else [])


def sweep(rows: list[Case], servers: list[Server], pipeline: int) -> list[str]:
    """Prints each row, and returns the labels of those that miss a limit. A flagged row is repeated after all others,
    when background work such as a snapshot has probably ended."""
    waiting = [(case, [float('inf')] * len(servers)) for case in rows]
    missed = []
    for attempt in range(1, ATTEMPTS + 1):
        current, waiting = waiting, []
        for case, lowest in current:
            able = [server for server in servers if case.measured[0] in server.commands]
            try:
                costs = [min(cost, server.measure(case, pipeline)) for cost, server in zip(lowest, able)]
            except CommandError as error:
                print(f'{case.label[:56]:56} FAILS {error}', flush=True)
                missed.append(case.label)
                continue
            if flags_of(costs) and attempt < ATTEMPTS:
                waiting.append((case, costs))
            else:
                print_row(case, costs)
                missed += [case.label] if flags_of(costs) else []
    return missed


def print_row(case: Case, costs: list[float]) -> None:
    columns = [f'{costs[size]:8.1f} ' + (f'{costs[size + 2]:8.1f} {costs[size] / costs[size + 2]:5.1f}' if costs[2:] else
                                         ' ' * 14) for size in (0, 1)]
    print(f'{case.label[:56]:56}', *columns, *flags_of(costs), flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--bytes', type=int, default=1_000_000, help='the length of a large string')
    parser.add_argument('--elements', type=int, default=10_000, help='the size of a large collection, stream or database')
    parser.add_argument('--pipeline', type=int, default=1, help='the depth for the cases that consist of one command')
    parser.add_argument('pattern', nargs='?', default=os.environ.get('BENCH_ROWS', ''))
    args = parser.parse_args()
    redis = find_redis()
    harness.Cluster.place = os.environ.get('BENCH_TMP', '/var/tmp')
    cases = read_cases()
    rows = [case for case in cases.rows if re.search(args.pattern, case.label)]
    sizes = [(SMALL_BYTES, SMALL_ELEMENTS), (args.bytes, args.elements)]
    with contextlib.ExitStack() as stack:
        servers = [Server(*stack.enter_context(start_synaxis()), *size) for size in sizes]
        servers += [Server(*stack.enter_context(start_redis(redis)), *size) for size in sizes]
        for server in servers:
            server.load(cases.data)
        print(' ' * 56, *(f'{f"{length} B, {count} elements":>23}' for length, count in sizes))
        print(' ' * 56, *[' Synaxis    Redis ratio'] * 2)
        missed = sweep(rows, servers, args.pipeline)
    without_case = sorted(servers[0].commands - cases.omitted - {case.measured[0] for case in cases.rows})
    print(f'\n{len(rows) - len(missed)} of {len(rows)} rows meet both limits.', *missed, sep='\n  ')
    print('Omitted on purpose:', *sorted(cases.omitted))
    print('Commands without a case:', *without_case or ['none'])
    return int(bool(missed or without_case))


if __name__ == '__main__':
    sys.exit(main())
