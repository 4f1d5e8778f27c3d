"""Prints the raw results of speed.sh as a Markdown table of medians, followed by the conditions of the run."""
import argparse
import json
import os
import re
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

Results = dict[tuple[str, str], list[Any]]  # The key is a system and a load, and the list has one result per round.


def field(name: str) -> Callable[[Any], float]:
    return lambda result: float(result[name])


def bytes_per_key(combine: Callable[[list[float]], float]) -> Callable[[Any], float]:
    """Returns a function that combines the growth per key of a system's processes."""
    return lambda result: combine([(after - before) * 1024 / result['keys'] for before, after in zip(result['before_kib'], result['after_kib'])])


class Row(NamedTuple):
    title: str
    load: str
    figure: Callable[[Any], float]
    peers: str  # This regular expression matches the names of the systems to compare with.
    peer_load: str = ''  # It is set if the row compares two loads of Synaxis.
    lower_is_better: bool = False


REDIS = 'Redis|Valkey'
RATE, PAIRS, CPU = field('messages_per_s'), field('pairs_per_s'), field('server_cpu_us_per_message')
OWN_LOADS = {'set-16': 'a SET in Synaxis', 'locks': 'Synaxis with Raft'}
ROWS = {
    'set-1': Row('durable SETs per second', 'set-1', RATE, REDIS),
    'set-16': Row('durable SETs per second, pipelines of 16', 'set-16', RATE, REDIS),
    'get-1': Row('GETs of cached keys per second', 'get-1', RATE, REDIS),
    'get-16': Row('GETs of cached keys per second, pipelines of 16', 'get-16', RATE, REDIS),
    'evalsha': Row('server CPU per EVALSHA with one SET, pipelines of 16, µs', 'evalsha', CPU, 'Synaxis', 'set-16'),
    'multi': Row('server CPU per MULTI with two SETs, pipelines of 16, µs', 'multi', CPU, 'Synaxis', 'set-16'),
    'locks-etcd': Row('lock pairs per second', 'locks', PAIRS, 'etcd'),
    'locks-redis': Row('lock pairs per second', 'locks', PAIRS, REDIS),
    'pbft': Row('lock pairs per second with PBFT, four nodes', 'pbft', PAIRS, 'Synaxis', 'locks'),
    'publish-64': Row('durable publishes per second', 'publish-64', RATE, 'NATS'),
    'publish-batches': Row('durable publishes per second, batches of 64', 'publish-batches', RATE, 'NATS'),
    'bullmq': Row('BullMQ jobs per second', 'bullmq', field('jobs_per_s'), REDIS),
    'memory-mean': Row('resident bytes per key, mean of the nodes', 'memory', bytes_per_key(statistics.mean), REDIS, lower_is_better=True),
    'memory-largest': Row('resident bytes per key, largest node', 'memory', bytes_per_key(max), REDIS, lower_is_better=True),
}


def read_results(path: Path) -> Results:
    results: Results = defaultdict(list)
    for line in path.read_text(encoding='utf-8').splitlines():
        entry = json.loads(line)
        errors = entry['result'].get('errors', 0)  # The lock loads count their errors by kind.
        if any(errors.values()) if isinstance(errors, dict) else errors:
            print(f'warning: {entry["system"]} had errors in the load {entry["load"]}: {errors}', file=sys.stderr)
        results[entry['system'], entry['load']].append(entry['result'])
    return dict(results)


def number(value: float) -> str:
    return f'{value:,.0f}' if value >= 100 else f'{value:.1f}'


def cells_of(row: Row, results: Results, with_before: bool) -> list[str]:
    def median(system: str, load: str) -> float:
        return statistics.median(map(row.figure, results[system, load]))

    own = median('Synaxis', row.load)
    peers = [(median(system, load), system) for system, load in results if load == (row.peer_load or row.load) and re.match(row.peers, system)]
    best, peer = min(peers) if row.lower_is_better else max(peers)
    cells = [row.title, number(own), OWN_LOADS.get(row.peer_load, peer), number(best), f'{own / best:.2f}']
    if with_before:
        before = median('before', row.load)
        cells += [number(before), f'{own / before:.2f}']
    return cells


def describe_machine(probes: list[Any]) -> str:
    def flush_ms(name: str) -> str:
        return ' to '.join(dict.fromkeys(f'{us / 1000:.2f}' for us in sorted(probe[name]['p50'] for probe in probes)))

    model = re.search(r'^model name\s*: (.*)', Path('/proc/cpuinfo').read_text(encoding='utf-8'), re.M)
    memory_gib = os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE') / 2**30
    return (f'All servers and the client shared {len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine}), '
            f'{memory_gib:.0f} GiB of memory and one disk.\n'
            f'A flush (fdatasync of 4 KiB) took {flush_ms("fdatasync_1_us")} ms with one writer, and {flush_ms("fdatasync_3_us")} ms with three.')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--node', required=True, help='where the clients of keys connected')
    parser.add_argument('--seconds', required=True, help='the length of one measurement')
    parser.add_argument('file', type=Path)
    parser.add_argument('rows', nargs='+', choices=ROWS)
    args = parser.parse_args()
    results = read_results(args.file)
    with_before = any(system == 'before' for system, _ in results)
    head = ['figure', 'Synaxis', 'compared with', 'its figure', 'ratio'] + ['other build', 'ratio'] * with_before
    for line in [head, ['---'] * len(head), *(cells_of(ROWS[name], results, with_before) for name in args.rows)]:
        print(f'| {" | ".join(line)} |')
    rounds = len(results['Synaxis', ROWS[args.rows[0]].load])
    print(f'\nFigures are medians of {rounds} rounds of {args.seconds} s. Clients of keys and BullMQ connected to the {args.node},\n'
          'and those of locks and queues to all nodes.')
    print(describe_machine(results['machine', 'probe']))


if __name__ == '__main__':
    main()
