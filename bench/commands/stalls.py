#!/usr/bin/env python3
"""Measures how long a command on much data keeps a server from serving its other clients, beside Redis.

Usage: bench/commands/stalls.py [--nodes N] [--scale FACTOR] [--no-redis] [PATTERN]

PATTERN is a regular expression that selects rows. Each row starts new servers with one Raft group, loads its data and
sends its commands. Until each command's background work has ended, another client sends the leader one PING after the
other. The figures are the most CPU time that the event loop used between two replies, which bounds its longest turn,
and the longest wait for a reply. Only the wait depends on the machine's other load.
"""
import argparse
import contextlib
import dataclasses
import itertools
import os
import re
import select
import time
from collections.abc import Iterable, Iterator

import sweep

QUIET_SECONDS, QUIET_SHARE = 0.2, 0.25  # A server is idle if its loop uses less than this share of such a period.
PING_PAUSE_SECONDS = 0.001
TIMEOUT_SECONDS = 60


@dataclasses.dataclass
class Row:
    name: str
    load: Iterable[str]
    measured: list[str]


def batches(head: str, item: str, count: int) -> Iterator[str]:
    """Yields commands of 1,000 items each. An item can refer to its number as {0}."""
    for at in range(0, count, 1000):
        yield head.format(' '.join(item.format(i) for i in range(at, at + 1000)))


def rows(scale: float) -> list[Row]:
    def keys(database: int, count: int) -> Iterator[str]:
        yield f'SELECT {database}'
        yield from batches('MSET {}', 'key:{0} value', int(count * scale))

    def delayed() -> Iterator[str]:
        yield from ['QUEUE.CREATE topic PARTITIONS 1', 'QUEUE.CONSUME topic GROUP first CONSUMER worker']
        yield from batches('QUEUE.PUBLISHBATCH topic 1000 {} DELAY 3600000', 'payload', int(200_000 * scale))

    def pending() -> Iterator[str]:
        yield 'XGROUP CREATE stream group 0 MKSTREAM'
        for _ in range(int(250 * scale)):
            yield from ['XADD stream * field value'] * 1000
            yield 'XREADGROUP GROUP group reader COUNT 1000 STREAMS stream >'

    one_each = [command for database in range(16) for command in (f'SELECT {database}', 'SET one 1')]
    return [
        Row('flush-1', itertools.chain(one_each, keys(1, 500_000)), ['FLUSHDB ASYNC']),
        Row('flush-0', itertools.chain(one_each, keys(0, 300_000)), ['FLUSHDB ASYNC']),
        Row('cached', itertools.chain(keys(1, 200_000), (f'GET key:{i}' for i in range(int(200_000 * scale)))),
            ['FLUSHDB ASYNC']),
        Row('streams', itertools.chain(one_each, (f'XADD key:{i} * field value' for i in range(int(50_000 * scale)))),
            ['FLUSHDB ASYNC']),
        Row('tiny', itertools.chain(keys(0, 500_000), one_each), ['RANDOMKEY', 'KEYS *', 'FLUSHDB']),
        Row('delayed', delayed(), ['QUEUE.CONSUME topic GROUP second CONSUMER worker', 'QUEUE.PURGE topic']),
        Row('pending', pending(), ['UNLINK stream']),
    ]


def loop_seconds(pid: int) -> float:
    with open(f'/proc/{pid}/schedstat', 'rb', buffering=0) as file:
        return int(file.read().split()[0]) / 1e9


def send(connection: sweep.Connection, commands: list[str]) -> None:
    connection.socket.sendall(b''.join(sweep.resp.encode(*command.split()) for command in commands))


def receive(connection: sweep.Connection, count: int) -> None:
    for _ in range(count):
        connection.read()
    if connection.errors:
        raise sweep.CommandError(connection.errors[0])


def watch(pid: int, probe: sweep.Connection, client: sweep.Connection, command: str) -> tuple[float, float]:
    """Sends a command, and probes until it has a reply and the server is idle. Returns both figures in seconds."""
    turn = wait = 0.0
    used = loop_seconds(pid)
    send(client, [command])
    for _ in range(int(TIMEOUT_SECONDS / QUIET_SECONDS)):
        end, used_before = time.monotonic() + QUIET_SECONDS, used
        while (began := time.monotonic()) < end:
            send(probe, ['PING'])
            receive(probe, 1)
            wait = max(wait, time.monotonic() - began)
            previous, used = used, loop_seconds(pid)
            turn = max(turn, used - previous)
            time.sleep(PING_PAUSE_SECONDS)
        if used - used_before < QUIET_SHARE * QUIET_SECONDS and select.select([client.socket], [], [], 0)[0]:
            break
    receive(client, 1)
    return turn, wait


def measure(port: int, pid: int, load: list[str], measured: list[str]) -> list[str]:
    client, probe = sweep.Connection(port, {}), sweep.Connection(port, {})
    for at in range(0, len(load), sweep.LOAD_PIPELINE):
        commands = load[at:at + sweep.LOAD_PIPELINE]
        send(client, commands)
        receive(client, len(commands))
    watch(pid, probe, client, 'PING')  # The load may have started a snapshot.
    return [''.join(f'{1000 * seconds:8.1f}' for seconds in watch(pid, probe, client, command)) for command in measured]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--nodes', type=int, default=3)
    parser.add_argument('--scale', type=float, default=1, help='multiplies the amount of data')
    parser.add_argument('--no-redis', action='store_true')
    parser.add_argument('pattern', nargs='?', default=os.environ.get('BENCH_ROWS', ''))
    args = parser.parse_args()
    sweep.harness.Cluster.place = os.environ.get('BENCH_TMP', '/var/tmp')
    print(f'{"":24}{"Synaxis":>16}{"Redis":>16}\n{"ms":24}' + '    turn    wait' * 2)
    for row in rows(args.scale):
        if not re.search(args.pattern, row.name):
            continue
        servers: list[contextlib.AbstractContextManager[tuple[int, int]]] = [sweep.start_synaxis(args.nodes)]
        if not args.no_redis and not row.measured[0].startswith('QUEUE.'):
            servers.append(sweep.start_redis(sweep.find_redis()))
        load, columns = list(row.load), []
        for server in servers:
            with server as (port, pid):
                columns.append(measure(port, pid, load, row.measured))
        for command, *figures in zip(row.measured, *columns):
            print(f'{row.name:9}{command.split()[0]:15}', *figures, sep='', flush=True)


if __name__ == '__main__':
    main()
