#!/usr/bin/env python3
"""Counts the round trips and commits of every feature through every interface, and prints the worst ratios first.

Usage: bench/round_trips/round_trips.py [--list] [PATTERN]

PATTERN is a regular expression that selects rows by their names, such as `node cancel 1000 gateway`. rows.txt has the
calls and their minimums. LIBSYNAXIS names the C library, which is otherwise taken from the build of the server.
"""
import argparse
import contextlib
import dataclasses
import itertools
import json
import os
import re
import resource
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from step_proxy import StepProxy

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path += [str(ROOT / 'bench/common'), str(ROOT / 'tests/process')]
import measured  # noqa: E402
import resp  # noqa: E402
import tables  # noqa: E402
from support import node_library  # noqa: E402

# A load is a number of items, and the bytes of each.
LOADS = {'1': (1, 32), '100': (100, 32), '1000': (1000, 32), '1x512k': (1, 512 << 10), '100x64k': (100, 64 << 10)}
WORST_RATIO = 25  # Counting stops at this multiple of the minimum.
TIMEOUT_SECONDS = 60
GATEWAY = 3  # The servers before it are the nodes.
SETTINGS = {'GROUPS': 1, 'ELECTION_TIMEOUT_MIN': 4000, 'ELECTION_TIMEOUT_MAX': 6000, 'HEARTBEAT_INTERVAL': 1000,
            'REQUEST_TIMEOUT': 30000, 'GATEWAY_SECRET': 'a-gateway-secret-of-32-bytes-for-the-benchmark'}


@dataclasses.dataclass
class Row:
    interface: str
    feature: str
    load: str
    path: str
    minimum: dict[str, int]  # These are the fewest round trips on each kind of link that is counted.
    each: bool
    given: str
    calls: list[str]

    def __str__(self) -> str:
        return f'{self.interface} {self.feature} {self.load} {self.path}'


def read_rows() -> Iterator[Row]:
    """Expands each line of rows.txt into a row for each interface, load and path."""
    known: dict[tuple[str, str], str] = {}
    for line in (HERE / 'rows.txt').read_text(encoding='utf-8').splitlines():
        if not line or line.startswith('#'):
            continue
        interfaces, feature, minimum, shape, given, call = (cell.strip() for cell in line.split('|', 5))
        trips, commits = map(int, minimum.split())
        for interface, load, path in itertools.product(interfaces.split(), LOADS, ('node', 'gateway')):
            known[interface, feature] = call
            calls = [known[interface, name] for name in call.split()] if shape == 'mixed' else [call]
            count, size = LOADS[load]
            has_values = given in ('keys', 'ready', 'done') or re.search('value|file', ''.join(calls))
            has_threads = interface in ('python', 'c') and (shape != 'bulk' or 'work(' in call)
            fits = load != ('1000' if has_threads else '100') and shape != ('mixed' if count == 1 else 'alone')
            if fits and (size == 32 or has_values):
                # A gateway is on the client's machine, and reaches the leader by the links between the nodes.
                least = {'client': trips, 'nodes': commits} if path == 'node' else {'nodes': trips + commits}
                yield Row(interface, feature, load, path, least, shape != 'bulk', given, calls)


def free_ports(count: int) -> list[int]:
    listeners = [socket.create_server(('127.0.0.1', 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in listeners]
    for listener in listeners:
        listener.close()
    return ports


class Bench:
    """Three nodes with one Raft group, a gateway, and the clients, all connected through one proxy."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack, self.proxy, self.serial = stack, StepProxy(), itertools.count()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=os.environ.get('BENCH_TMP', '/dev/shm'))))
        self.clients: dict[tuple[str, int], subprocess.Popen[str]] = {}
        ports = iter(free_ports(12))
        peer, resp_port, http = ([next(ports) for _ in range(4)] for _ in range(3))
        self.members = ','.join(f'n{n}@127.0.0.1:{self.proxy.route("nodes", peer[n])}' for n in range(3))
        self.pids = [self.serve('server', NODE_ID=f'n{n}', PEER_PORT=peer[n], RESP_PORT=resp_port[n], NODE_PORT=http[n],
                                DATA_DIR=self.folder / f'n{n}') for n in range(3)]
        self.pids.append(self.serve('gateway', RESP_PORT=resp_port[GATEWAY], NODE_PORT=http[GATEWAY]))
        self.admins = [self.connect(port) for port in resp_port]
        self.ports = [[str(self.proxy.route('client', port[n])) for port in (resp_port, http)] for n in range(4)]
        self.leader = 0

    def spawn(self, command: Sequence[object], **options: Any) -> 'subprocess.Popen[str]':
        process = self.stack.enter_context(subprocess.Popen(list(map(str, command)), text=True, **options))
        self.stack.callback(process.kill)
        return process

    def serve(self, role: str, **settings: object) -> int:
        settings.update(SETTINGS, CLUSTER_NODES=self.members)
        with (self.folder / 'log').open('a') as log:
            environment = {f'SYNAXIS_{name}': str(value) for name, value in settings.items()}
            return self.spawn([measured.path(), role], env=environment, stdout=log, stderr=log).pid

    def connect(self, port: int) -> resp.Client:
        """Waits until a server accepts writes, and returns a connection without the proxy."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(OSError, resp.RespError), resp.Client(port, proto=3) as client:
                client.cmd('SET', 'ready', 1)
                return resp.Client(port, proto=3, timeout=TIMEOUT_SECONDS)
            time.sleep(0.2)
        sys.exit(f'bench: the cluster has not started:\n{(self.folder / "log").read_text()[-2000:]}')

    def pipeline(self, commands: Sequence[Sequence[object]]) -> list[Any]:
        admin = self.admins[self.leader]
        admin.send(b''.join(resp.encode(*command) for command in commands))
        replies = [resp.text(admin.read()) for _ in commands]
        for reply in replies:
            if isinstance(reply, resp.RespError):
                raise reply
        return replies

    def follow_leader(self) -> bool:
        """Looks up the leader, which moves to its preferred node after the start, and returns true if it has changed."""
        before = self.leader
        self.pipeline([('SET', 'ready', 1)])
        self.leader = int(self.pipeline([['CLUSTER.GROUPS']])[0][0]['leader'][1:])
        return self.leader != before

    def store_schedules(self, topic: str, names: Sequence[str]) -> None:
        """Replaces the topic's schedules by hourly ones with these names."""
        store, script = f'{topic}:schedules{{{topic}}}', (ROOT / 'share/schedule.lua').read_bytes()
        with contextlib.suppress(resp.RespError):  # The first call finds no store.
            self.pipeline([('QUEUE.DELETE', store)])
        self.pipeline([('QUEUE.CREATE', store, 'PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0)])
        self.pipeline([('EVAL', script, 2, store, topic, 'define', name, 3600000, '', 'UTC', 'x', 0) for name in names])

    def prepare(self, row: Row, topic: str, count: int, size: int) -> dict[str, Any]:
        """Stores what a row is given, and returns the request for its client."""
        keys, value = [f'k{next(self.serial)}' for _ in range(count)], 'v' * size
        group, ids = 'tasks' if row.feature.startswith('task') else 'workers', [''] * count
        where = (topic, 'GROUP', group)
        self.pipeline([['FLUSHDB'], ['QUEUE.PURGE', topic], ['QUEUE.CONSUME', *where, 'CONSUMER', 'c', 'SHARED']])
        if row.given == 'keys':
            self.pipeline([('SET', key, value) for key in keys])
        elif row.given == 'leaders':
            self.pipeline([('LOCK.ACQUIRE', key, 'EXCLUSIVE', 'TTL', 600000, 'META', value) for key in keys])
        elif row.given in ('store', 'schedules'):
            self.store_schedules(topic, keys if row.given == 'schedules' else [])
        elif row.given != '-':
            options = ['OUTCOME', 600000] if row.given == 'done' or group == 'tasks' else []
            options += ['DELAY', 600000] if row.given == 'delayed' else []
            payload = json.dumps({'args': [value]})
            ids = self.pipeline([('QUEUE.PUBLISH', topic, payload, 'HEADER', 'task', 'echo', *options)] * count)
        if row.given in ('taken', 'dead', 'done'):
            receipts: list[str] = []
            while len(receipts) < count:
                consume = ('QUEUE.CONSUME', *where, 'CONSUMER', 'c', 'SHARED', 'COUNT', count, 'BLOCK', 1000)
                receipts += [message['receipt'] for message in self.pipeline([consume])[0]]
            if row.given == 'taken':
                ids = receipts
            elif row.given == 'dead':
                self.pipeline([('QUEUE.NACK', *where, receipt, 'FATAL') for receipt in receipts])
            else:
                self.pipeline([('QUEUE.ACK', *where, receipt, 'RESULT', f'"{value}"', 'TYPE', 'json') for receipt in receipts])
        return {'calls': row.calls, 'each': row.each, 'topic': topic, 'keys': keys, 'ids': ids, 'size': size}

    def server_of(self, row: Row) -> int:
        return self.leader if row.path == 'node' else GATEWAY

    def client(self, row: Row) -> 'subprocess.Popen[str]':
        server = self.server_of(row)
        if (row.interface, server) not in self.clients:
            command = (['node', HERE / 'client.mjs', node_library.build()] if row.interface == 'node' else
                       [sys.executable, HERE / 'client.py', row.interface])
            self.clients[row.interface, server] = self.spawn(
                [*command, *self.ports[server]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=self.folder,
                env={**os.environ, 'PYTHONPATH': f'{ROOT}/clients/python:{ROOT}/tests/process'})
        return self.clients[row.interface, server]

    def run(self, row: Row, request: dict[str, Any], link: str, limit: int) -> int:
        """Has the row's client carry out a request, and returns its round trips on one kind of link."""
        client, deadline = self.client(row), time.monotonic() + TIMEOUT_SECONDS
        requests, answers = client.stdin, client.stdout
        assert requests and answers

        def ended(seconds: float = 0) -> bool:
            return bool(select.select([answers], [], [], seconds)[0]) or time.monotonic() > deadline

        def start() -> list[int]:
            print(file=requests, flush=True)
            return pids

        # The client names the process that will do the work, and then waits for an empty line.
        print(json.dumps(request), file=requests, flush=True)
        pids = [*self.pids, *{int(answers.readline()), client.pid}]
        count = self.proxy.count(link, start, ended, limit)
        if not select.select([answers], [], [], max(0, deadline - time.monotonic()))[0]:
            self.clients.pop((row.interface, self.server_of(row))).kill()
            raise TimeoutError(f'no end within {TIMEOUT_SECONDS} s')
        if (answer := answers.readline().strip()) != 'done':
            raise ValueError(answer)
        return count

    def measure(self, row: Row) -> dict[str, int]:
        """Returns a row's round trips and commits. A first call opens the connections, and is not counted."""
        self.follow_leader()
        topic = f't{next(self.serial)}'
        self.pipeline([('QUEUE.CREATE', topic, 'MAXDELIVER', 0)])
        self.run(row, self.prepare(row, topic, *LOADS['1']), 'client', 0)
        counts = {link: self.run(row, self.prepare(row, topic, *LOADS[row.load]), link, WORST_RATIO * max(least, 1))
                  for link, least in row.minimum.items()}
        self.pipeline([('QUEUE.DELETE', topic)])
        return self.measure(row) if self.follow_leader() else counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--list', action='store_true', help='print the names of the rows')
    parser.add_argument('pattern', nargs='?', default='')
    arguments = parser.parse_args()
    rows = [row for row in read_rows() if re.search(arguments.pattern, str(row))]
    if not rows:
        parser.error('no row matches')
    if arguments.list:
        print(*rows, sep='\n')
        return 0
    os.environ['SYNAXIS'] = os.path.abspath(measured.path())
    library = Path(measured.path()).parent / 'src/client/libsynaxis.so'
    os.environ['LIBSYNAXIS'] = os.path.abspath(os.environ.get('LIBSYNAXIS', library))
    if any(row.interface == 'c' for row in rows) and not os.path.exists(os.environ['LIBSYNAXIS']):
        sys.exit(f'bench: the C library is missing. Run `ninja -C {library.parents[2]}`, or set LIBSYNAXIS')
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    results: list[tuple[float, Row, list[str]]] = []
    with contextlib.ExitStack() as stack:
        bench = Bench(stack)
        for row in rows:
            try:
                counts = bench.measure(row)
                ratios = {link: counts[link] / max(least, 1) for link, least in row.minimum.items()}
                cells = [f'{counts[link]}{"+" * (ratios[link] >= WORST_RATIO)} ({row.minimum[link]})' if link in counts else ''
                         for link in ('client', 'nodes')]
                results.append((max(ratios.values()), row, cells))
            except (OSError, ValueError, resp.RespError) as error:
                results.append((float('inf'), row, ['failed', str(error)[:200]]))
            print(f'{row}: {results[-1][0]:.1f}', *results[-1][2], file=sys.stderr, flush=True)
    tables.print_header('row', 'ratio', 'round trips (minimum)', 'commits (minimum)', right_aligned=3)
    for ratio, row, cells in sorted(results, key=lambda result: -result[0]):
        tables.print_row(row, f'{ratio:.1f}', *cells)
    return int(any(cells[0] == 'failed' for _, _, cells in results))


if __name__ == '__main__':
    sys.exit(main())
