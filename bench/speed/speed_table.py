"""Prints the raw results of speed.sh as Markdown tables of medians, followed by the conditions of the run and its noise."""
import argparse
import math
import os
import re
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common.tables import print_table, read_results  # noqa: E402

Entries = dict[tuple[str, str], list[Any]]  # The key is a system and a load, and the list has one entry per round.
Figure = Callable[[Any], float]

# A run is noisy if the hypervisor stole more than this share of the processors' time from a load, or if the rounds of a
# figure spread over more than this share of their median. Latencies may also differ by the jitter of waking a process.
STOLEN_MAX, SPREAD_MAX, JITTER_MS = 0.02, 0.2, 0.2


def field(name: str) -> Figure:
    return lambda result: float(result[name])


def bytes_per_key(combine: Callable[[list[float]], float]) -> Figure:
    """Returns a function that combines the growth per key of a system's processes."""
    return lambda result: combine([(after - before) * 1024 / result['keys'] for before, after in zip(result['before_kib'], result['after_kib'])])


def latency_ms(percentile: str) -> Figure:
    return lambda result: float(result['latency_us'][percentile]) / 1000


def lock_pairs(result: Any) -> float:
    """Returns the rate of `synaxis bench lock`, or that of rate_driver, in which a pair is one message."""
    return float(result['pairs_per_s' if 'pairs_per_s' in result else 'messages_per_s'])


def written_per_byte(result: Any) -> float:
    return float(result['written_bytes'] / result['stored_bytes'])


def cpu_us(servers: slice) -> Figure:
    """Returns a function that gives the mean CPU time per operation of some servers. The leader is first, and a gateway last."""
    return lambda result: statistics.fmean((after - before) / 1000 / result['messages']
                                           for before, after in zip(result['before_ns'][servers], result['after_ns'][servers]))


class Row(NamedTuple):
    title: str
    load: str
    figure: Figure
    peers: str  # This regular expression matches the names of the systems to compare with.
    peer_load: str = ''  # It is set if the row compares two loads of Synaxis.
    lower_is_better: bool = False


REDIS, REPLICATED = r'(Redis|Valkey) \S+$', '.* with replicas'
RATE, CPU = field('messages_per_s'), field('server_cpu_us_per_message')
OWN_LOADS = {'set-16': 'a SET in Synaxis', 'locks': 'Synaxis with Raft'}
LOCAL_ROWS = {
    'set-1': Row('durable SETs per second', 'set-1', RATE, REDIS),
    'set-16': Row('durable SETs per second, pipelines of 16', 'set-16', RATE, REDIS),
    'get-1': Row('GETs of cached keys per second', 'get-1', RATE, REDIS),
    'get-16': Row('GETs of cached keys per second, pipelines of 16', 'get-16', RATE, REDIS),
    'evalsha': Row('server CPU per EVALSHA with one SET, pipelines of 16, µs', 'evalsha', CPU, 'Synaxis', 'set-16'),
    'multi': Row('server CPU per MULTI with two SETs, pipelines of 16, µs', 'multi', CPU, 'Synaxis', 'set-16'),
    'locks-etcd': Row('lock pairs per second', 'locks', lock_pairs, 'etcd'),
    'locks-redis': Row('lock pairs per second', 'locks', lock_pairs, REDIS),
    'pbft': Row('lock pairs per second with PBFT, four nodes', 'pbft', lock_pairs, 'Synaxis', 'locks'),
    'publish-64': Row('durable publishes per second', 'publish-64', RATE, 'NATS'),
    'publish-batches': Row('durable publishes per second, batches of 64', 'publish-batches', RATE, 'NATS'),
    'bullmq': Row('BullMQ jobs per second', 'bullmq', field('jobs_per_s'), REDIS),
    'memory-mean': Row('resident bytes per key, mean of the nodes', 'memory', bytes_per_key(statistics.mean), REDIS, lower_is_better=True),
    'memory-largest': Row('resident bytes per key, largest node', 'memory', bytes_per_key(max), REDIS, lower_is_better=True),
    'beside-acquire': Row('median acquire beside four pipelines of 1,000 SETs, ms', 'beside',
                          lambda result: latency_ms('p50')(result['acquires']), REDIS, lower_is_better=True),
    'beside-sets': Row('SETs per second of those pipelines', 'beside', lambda result: RATE(result['sets']), REDIS),
}
CLOUD_ROWS = {
    **{name: LOCAL_ROWS[name]._replace(peers=REPLICATED) for name in ('set-1', 'set-16', 'bullmq')},
    'locks': Row('lock pairs per second', 'locks', lock_pairs, REPLICATED),
    'set-everysec': Row('SETs per second, durable only in Synaxis', 'set-1', RATE, '.* with everysec'),
    'mixed': Row('commands per second on hashes and sorted sets, 90% reads', 'mixed', RATE, REDIS),
    'written-new': Row('bytes written per byte stored, new values of 100 kB', 'written-new', written_per_byte, REDIS, lower_is_better=True),
    'written-again': Row('bytes written per byte stored, overwrites of 1 kB', 'written-again', written_per_byte, REDIS, lower_is_better=True),
}
CPU_TITLES = {
    'get-1': 'GET',
    'get-gateway': 'GET through a gateway',
    'set-1': 'SET',
    'set-gateway': 'SET through a gateway',
    'set-16': 'SET, pipelines of 16',
    'bullmq': 'BullMQ job',
    'locks': 'lock pair',
    'queue': 'publish, consume and acknowledgement',
}
LANGUAGES = {'python': 'Python', 'asyncio': 'asyncio', 'node': 'Node.js'}
# Each load has a title, and the libraries that it is compared with in Python and in Node.js.
LIBRARY_LOADS = {
    'lock-free': ('free lock, one caller', 'redis-py', 'redis-semaphore'),
    'lock-contended': ('change of owner, 50 callers', 'redis-py', 'redis-semaphore'),
    'jobs-1': ('job, concurrency 1', 'Celery', 'BullMQ'),
    'jobs-50': ('job, concurrency 50', 'Celery', 'BullMQ'),
    'cache-set': ('cache write, 50 callers', 'redis-py', 'ioredis'),
    'cache-hit': ('cache hit, one caller', 'redis-py', 'ioredis'),
}
LIBRARY_ROWS = {f'{load}-{language}': [title, name, node_peer if language == 'node' else python_peer]
                for load, (title, python_peer, node_peer) in LIBRARY_LOADS.items() for language, name in LANGUAGES.items()}
LIBRARY_PATHS = {'Synaxis': 'direct', 'gateway': 'gateway'}
COPIES_TITLES = {
    'Synaxis': 'Synaxis, gateway with copies',
    'no copies': 'Synaxis, gateway without copies',
    'tracking': 'the same Redis, client-side caching in node-redis',
    'replica': "its replica on the application's machine",
}
# Each table of reads has a title, and the titles of its rates by their names in the results.
COPIES_READS = {
    'hits': ('cache hits per second in Node.js', {'rate_1': 'one caller', 'rate_50': '50 callers'}),
    'django': ("Django's cache, 99% reads, operations per second", {'rate': 'three processes'}),
}
COPIES_WRITES = {
    'other_1': 'keys that no gateway has read, one caller',
    'other_50': 'the same, 50 callers',
    'held_1': 'keys that two other gateways have read, one caller',
    'held_50': 'the same, 50 callers',
}
LATENCY_TITLES = {
    'latency-hget': 'HGET',
    'latency-zrange': 'ZRANGE of 10 members',
    'latency-xrange': 'XRANGE of 10 entries',
    'latency-eval-ro': 'EVAL_RO with one GET',
    'latency-rpop': 'RPOP of an empty list',
    'latency-set-nx': 'SET NX that fails',
    'latency-del': 'DEL of an absent key',
    'latency-blpop': 'RPUSH until BLPOP returns',
    'latency-publish': 'PUBLISH until the message arrives',
    'latency-set': 'SET at 2,000 per second',
    'pipeline-exists': '200 pipelined EXISTS of hashes',
    'pipeline-ttl': '200 pipelined TTL of hashes',
    'pipeline-type': '200 pipelined TYPE of hashes',
    'pipeline-xreadgroup': '200 pipelined XREADGROUP',
    'pipeline-xclaim': '200 pipelined XCLAIM',
    'pipeline-script-load': '200 pipelined SCRIPT LOAD',
}
TAILS = {'latency-set': {'p99': 'p99', 'p999': 'p99.9'}}  # The other rows have too few samples for more than a median.


def read_entries(path: Path) -> list[Any]:
    entries = read_results(path)
    for entry in entries:
        errors = entry['result'].get('errors', 0)  # The lock loads count their errors by kind.
        if any(errors.values()) if isinstance(errors, dict) else errors:
            print(f'warning: {entry["system"]} had errors in the load {entry["load"]}: {errors}', file=sys.stderr)
    return entries


def stolen_share(entries: list[Any]) -> float:
    """Returns the share of the processors' time that the hypervisor stole while these entries were measured."""
    stolen, total = (sum(entry['ticks'][1][i] - entry['ticks'][0][i] for entry in entries) for i in (0, 1))
    return float(stolen / total) if total else 0


def number(value: float) -> str:
    return f'{value:,.0f}' if value >= 100 else f'{value:.1f}' if value >= 10 else f'{value:.2f}'


class Report:
    """Builds the rows of the tables, and collects the reasons to distrust them in `noise`."""

    def __init__(self, entries: list[Any]) -> None:
        self.entries: Entries = defaultdict(list)
        for entry in entries:
            self.entries[entry['system'], entry['load']].append(entry)
        self.builds = ['Synaxis'] + ['before'] * any(system == 'before' for system, _ in self.entries)
        self.noise: list[str] = []

    def values(self, system: str, load: str, figure: Figure) -> list[float]:
        return [figure(entry['result']) for entry in self.entries[system, load]]

    def median(self, system: str, load: str, figure: Figure) -> float:
        return statistics.median(self.values(system, load, figure))

    def cell(self, system: str, load: str, figure: Figure, jitter: float = 0) -> str:
        """Returns the median and the spread. A range of up to `jitter` does not count as noise."""
        values, median = self.values(system, load, figure), self.median(system, load, figure)
        width, stolen = max(values) - min(values), stolen_share(self.entries[system, load])
        reasons = []
        if width > max(SPREAD_MAX * median, jitter):
            reasons.append(f'the rounds range from {number(min(values))} to {number(max(values))}')
        if stolen > STOLEN_MAX:
            reasons.append(f'{stolen:.1%} of the CPU time was stolen')
        self.noise += [f'{system}, {load}: {reason}' for reason in reasons]
        return number(median) + (f' ({width / median:.0%})' if len(values) > 1 else '') + (' !' if reasons else '')

    def comparison(self, row: Row) -> list[str]:
        peer_load = row.peer_load or row.load
        peers = [(self.median(system, load, row.figure), system) for system, load in self.entries if load == peer_load and re.match(row.peers, system)]
        best, peer = min(peers) if row.lower_is_better else max(peers)
        own = self.median('Synaxis', row.load, row.figure)
        cells = [row.title, self.cell('Synaxis', row.load, row.figure), OWN_LOADS.get(row.peer_load, peer),
                 self.cell(peer, peer_load, row.figure), f'{own / best:.2f}']
        for build in self.builds[1:]:
            cells += [self.cell(build, row.load, row.figure), f'{own / self.median(build, row.load, row.figure):.2f}']
        return cells

    def comparisons(self, rows: list[Row]) -> list[list[str]]:
        head = ['figure', 'Synaxis', 'compared with', 'its figure', 'ratio'] + ['other build', 'ratio'] * len(self.builds[1:])
        return [head, *map(self.comparison, rows)]

    def cpu_times(self, names: list[str]) -> list[list[str]]:
        leader, follower = cpu_us(slice(1)), cpu_us(slice(1, 3))
        others = [system for system in dict.fromkeys(system for system, _ in self.entries) if system not in ('machine', 'Synaxis')]
        table = [['CPU per operation, µs', 'leader', 'follower', 'gateway']]
        for system in others:
            table[0] += ['other build' if system == 'before' else system.replace('with replicas', 'primary'), 'its replica', 'ratio']
        for name in names:
            cells = [CPU_TITLES[name], self.cell('Synaxis', name, leader), self.cell('Synaxis', name, follower),
                     self.cell('Synaxis', name, cpu_us(slice(3, None))) if name.endswith('gateway') else '']
            for system in others:
                if (system, name) in self.entries:
                    ratio = statistics.median(own / other for own, other in zip(self.values('Synaxis', name, leader), self.values(system, name, leader)))
                    cells += [self.cell(system, name, leader), self.cell(system, name, follower), f'{ratio:.2f}']
                else:
                    cells += [''] * 3
            table.append(cells)
        return table

    def latencies(self, names: list[str]) -> list[list[str]]:
        peer = next(system for system, load in self.entries if load == f'{names[0]} at server')
        columns = [('at the leader', 'Synaxis', 'leader'), ('at a follower', 'Synaxis', 'follower'), (f'one {peer}', peer, 'server')]
        columns += [(f'other build, {place}', build, place) for build in self.builds[1:] for place in ('leader', 'follower')]
        table = [['median latency, ms', *(title for title, _, _ in columns)]]
        for name in names:
            loads = [(system, f'{name} at {place}') for _, system, place in columns]
            table.append([LATENCY_TITLES[name], *(self.cell(*load, latency_ms('p50'), JITTER_MS) for load in loads)])
            # A tail depends on a few requests, so it varies between rounds even on a quiet machine.
            table += [[f'{LATENCY_TITLES[name]}, {title}', *(self.cell(*load, latency_ms(key), math.inf) for load in loads)]
                      for key, title in TAILS.get(name, {}).items()]
        return table

    def ratio(self, system: str, peer: str, load: str, figure: Figure) -> str:
        """Returns the ratio of two medians, or nothing unless both were measured."""
        if (system, load) not in self.entries or (peer, load) not in self.entries:
            return ''
        return f'{self.median(system, load, figure) / self.median(peer, load, figure):.2f}'

    def cell_if_measured(self, system: str, load: str, figure: Figure) -> str:
        return self.cell(system, load, figure) if (system, load) in self.entries else ''

    def library_rates(self, redis: str, names: list[str]) -> list[list[str]]:
        table = [['operations per second', 'library', 'compared with', f'on {redis}', 'direct', 'ratio', 'gateway', 'ratio', 'on everysec', 'ratio']]
        for name in names:
            figure = field('changes_per_s') if name.startswith('lock-contended') else RATE
            table.append([*LIBRARY_ROWS[name], self.cell_if_measured(redis, name, figure)])
            for shown, ratio in ('Synaxis', ('Synaxis', redis)), ('gateway', ('gateway', redis)), ('everysec', ('Synaxis', 'everysec')):
                table[-1] += [self.cell_if_measured(shown, name, figure), self.ratio(*ratio, name, figure)]
        return table

    def driver_rates(self, redis: str, names: list[str]) -> list[list[str]]:
        table = [['popular libraries on Synaxis', 'library', 'at the leader', 'gateway', f'its ratio to {redis}', 'to everysec']]
        for name in names:
            title, language, library = LIBRARY_ROWS[name]
            table.append([title, f'{library}, {language}' if language == 'asyncio' else library,
                          *(self.cell_if_measured(system, name, RATE) for system in ('driver', 'driver-gateway')),
                          *(self.ratio('driver-gateway', peer, name, RATE) for peer in (redis, 'everysec'))])
        return table

    def medians(self, systems: list[str], load: str, figure: Figure) -> list[str]:
        return [f'{self.median(system, load, figure):,.0f}' if (system, load) in self.entries else '' for system in systems]

    def contention(self, redis: str, names: list[str]) -> list[list[str]]:
        """Shows how many callers got the contended lock in a round, and how many grants those were."""
        systems = {redis: f'on {redis}', 'everysec': 'on everysec', **LIBRARY_PATHS}
        table = [['callers served of 50 (grants)', *systems.values()]]
        for name in names:
            served, grants = (self.medians(list(systems), name, field(key)) for key in ('callers_served', 'messages'))
            table.append([LIBRARY_ROWS[name][1], *(callers and f'{callers} ({count})' for callers, count in zip(served, grants))])
        return table

    def client_times(self, redis: str) -> list[list[str]]:
        table = [['client CPU per operation, µs: direct (on Redis)', *LANGUAGES.values()]]
        for load, (title, *_) in LIBRARY_LOADS.items():
            times = [self.medians(['Synaxis', redis], f'{load}-{language}', field('client_cpu_us_per_message')) for language in LANGUAGES]
            if any(own for own, _ in times):
                table.append([title.replace('change of owner', 'grant'), *(f'{own} ({peer})' if peer else own for own, peer in times)])
        return table

    def reads_with_copies(self, name: str) -> list[list[str]]:
        title, rates = COPIES_READS[name]
        systems = [system for system, load in self.entries if load == name]
        redis = next(system for system in systems if system not in COPIES_TITLES)
        table = [[title, *(column for rate in rates.values() for column in (rate, 'ratio')), 'hits at the gateway', 'stale reads']]
        for system in systems:
            cells = [COPIES_TITLES.get(system, f'{redis}, one link away')]
            for figure in map(field, rates):
                cells += [self.cell(system, name, figure), self.ratio(system, redis, name, figure)]
            hit_share = f'{self.median(system, name, field("hit_share")):.0%}' if system == 'Synaxis' else ''
            stale, checked = (sum(self.values(system, name, field(count))) for count in ('stale', 'checked'))
            table.append([*cells, hit_share, f'{stale:,.0f} of {checked:,.0f}'])
        if name == 'django':
            for row, cell in zip(table, ['client CPU per operation, µs', *self.medians(systems, name, field('client_cpu_us'))]):
                row.insert(-1, cell)
        return table

    def writes_with_copies(self) -> list[list[str]]:
        table = [['SETs per second through a gateway', 'with copies', 'without', 'ratio', 'copies invalidated per SET']]
        for name, title in COPIES_WRITES.items():
            rate = field(f'rate_{name}')
            table.append([title, self.cell('Synaxis', 'writes', rate), self.cell('no copies', 'writes', rate),
                          self.ratio('Synaxis', 'no copies', 'writes', rate), number(self.median('Synaxis', 'writes', field(f'invalidated_{name}')))])
        return table

    def describe_machine(self) -> str:
        def range_ms(load: str, name: str) -> str:
            times = sorted(self.values('machine', load, lambda result: float(result[name]['p50'])))
            return ' to '.join(dict.fromkeys(f'{us / 1000:.2f}' for us in (times[0], times[-1])))

        model = re.search(r'^model name\s*: (.*)', Path('/proc/cpuinfo').read_text(encoding='utf-8'), re.M)
        memory_gib = os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE') / 2**30
        text = (f'All servers and the client shared {len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine}), '
                f'{memory_gib:.0f} GiB of memory and one disk.\n'
                f'A flush (fdatasync of 4 KiB) took {range_ms("probe", "fdatasync_1_us")} ms with one writer, '
                f'and {range_ms("probe", "fdatasync_3_us")} ms with three.')
        if ('machine', 'link') in self.entries:
            text += f'\nA round trip between servers, and from every client to its server, took {range_ms("link", "latency_us")} ms.'
        return text


def print_libraries(report: Report) -> None:
    """Prints the tables of the libraries profile, with every row that the raw results have."""
    peer = next((system for system, _ in report.entries if re.match(REDIS, system)), 'Redis')
    names = [name for name in LIBRARY_ROWS if any(load == name for _, load in report.entries)]
    print_table(report.library_rates(peer, names))
    if driven := [name for name in names if ('driver', name) in report.entries]:
        print_table(report.driver_rates(peer, driven))
    if contended := [name for name in names if name.startswith('lock-contended')]:
        print_table(report.contention(peer, contended))
    print_table(report.client_times(peer))
    print('"everysec" is Redis with `appendfsync everysec` and two asynchronous replicas; its ratio is that of "direct".')


def span(values: list[int]) -> str:
    return ' to '.join(map(str, sorted({min(values), max(values)})))


def main() -> None:
    profiles = {'local': LOCAL_ROWS, 'cloud': CLOUD_ROWS}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--profile', required=True, choices=[*profiles, 'cpu', 'libraries', 'copies', 'copy-writes'])
    parser.add_argument('--node', required=True, help='where the clients of keys connected')
    parser.add_argument('--seconds', required=True, help='the length of one measurement')
    parser.add_argument('file', type=Path)
    parser.add_argument('rows', nargs='+', choices=[*(LOCAL_ROWS | CLOUD_ROWS), *CPU_TITLES, *LATENCY_TITLES, *LIBRARY_ROWS, *COPIES_READS, 'writes'])
    args = parser.parse_args()
    entries = read_entries(args.file)
    report = Report(entries)
    if args.profile == 'cpu':
        print_table(report.cpu_times(args.rows))
    elif args.profile == 'libraries':
        print_libraries(report)
    elif args.profile == 'copies':
        for name in args.rows:
            print_table(report.reads_with_copies(name))
    elif args.profile == 'copy-writes':
        print_table(report.writes_with_copies())
    elif rows := [profiles[args.profile][name] for name in args.rows if name not in LATENCY_TITLES]:
        print_table(report.comparisons(rows))
    if names := [name for name in args.rows if name in LATENCY_TITLES]:
        print_table(report.latencies(names))
    own = [found for (system, _), found in report.entries.items() if system in LIBRARY_PATHS]
    rounds, seconds = str(max(map(len, own))), args.seconds
    if args.profile == 'libraries':  # An amended run can have rows of different lengths.
        rounds, seconds = span([len(found) for found in own]), span([found[0]['seconds'] for found in own])
    print(f'Figures are medians of {rounds} rounds of {seconds} s. In parentheses is the range of the rounds as a share of the median.')
    if args.profile in profiles:
        print(f'For rates, clients of keys and BullMQ connected to the {args.node}, and those of locks and queues to all nodes.')
    print(report.describe_machine())
    print(f'The hypervisor stole {stolen_share(entries):.1%} of the CPU time.')
    if report.noise:
        print('\nThis run was noisy. Repeat the figures that are marked with "!" on a quieter machine, or with more --seconds.\n',
              *(f'- {reason}' for reason in dict.fromkeys(report.noise)), sep='\n', file=sys.stderr)


if __name__ == '__main__':
    main()
