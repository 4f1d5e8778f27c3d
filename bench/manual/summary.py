"""Computes the README's two tables from those of the manual. A row or column that the manual lacks is left out."""
import re

from blocks import BENCHMARKS, Block, Table

SYSTEMS = {'gateways': 'Synaxis with gateways', 'Synaxis': 'Synaxis with Sentinel drivers',
           'Redis': '{}, `min-replicas-max-lag 10`', 'tight Redis': '{}, `min-replicas-max-lag 1`'}
# These are the rows whose counts are added up over BullMQ and Celery.
COUNTS = ('acknowledged jobs', '**acknowledged jobs that never ran**', 'jobs that ran more than once',
          'jobs that failed in programs that were not cut off')


def numbers(cell: str) -> list[float]:
    return [float(text.replace(',', '')) for text in re.findall(r'\d+(?:,\d{3})*(?:\.\d+)?', cell)]


def find(pattern: str, block: Block) -> str:
    found = re.search(pattern, block.read())
    if not found:
        raise SystemExit(f'publish: nothing in the output of {block.source} matches "{pattern}"')
    return found[1]


def failures() -> Table:
    block = BENCHMARKS['lost-jobs']
    titles, *rows = block.tables()[0]
    columns = {system: found for system in SYSTEMS if (found := [i for i, title in enumerate(titles) if title.endswith(f' on {system}')])}
    redis = find(r'((?:Redis|Valkey) \d+\.\d+\.\d+)', block)
    table = [[titles[0], *(SYSTEMS[system].format(redis) for system in columns)]]
    table += [[row[0], *(f'{sum(numbers(row[i])[0] for i in found):,.0f}' for found in columns.values())] for row in rows if row[0] in COUNTS]
    pauses = [row for row in rows if row[0].startswith('longest pause')]
    table.append(['longest pause', *(f'{max(max(numbers(row[i])) for row in pauses for i in found):.1f} s' for found in columns.values())])
    return table


def library_rows() -> Table:
    block, table = BENCHMARKS['libraries'], []
    titles, *rows = block.tables()[0]
    redis = titles[3].removeprefix('on ')
    for title in 'free lock, one caller', 'job, concurrency 50', 'cache hit, one caller':
        _, _, peer, _, rate, ratio, _, _, *everysec = next(row for row in rows if row[:2] == [title, 'Node.js'])
        table.append([title, rate, f'{peer} on one {redis}', ratio, ''.join(everysec[1:])])
    for row in block.tables()[1]:
        if row[:2] == ['job, concurrency 50', 'BullMQ']:
            table.insert(2, ['the same in BullMQ, through a gateway', row[3], f'one {redis}', *row[4:]])
    return table


def server_rows() -> Table:
    cloud, local = (BENCHMARKS[name].tables()[0] for name in ('cloud', 'local'))
    _, rate, peer, _, ratio = next(row for row in cloud if row[0] == 'durable SETs per second')
    everysec = next((row[4] for row in cloud if 'everysec' in row[2]), '')
    table = [['SET, 50 callers', rate, peer, ratio, everysec]]
    for source, system, title, description in (('durable SETs per second', '', 'local SET', 'one {}'),
                                               ('lock pairs per second', 'etcd', 'local lock and unlock', 'three {} servers'),
                                               ('durable publishes per second', 'NATS', 'local publish', 'three {} servers, which do not flush')):
        _, rate, peer, _, ratio = next(row for row in local if row[0] == source and row[2].startswith(system))
        table.append([title, rate, description.format(peer), ratio, ''])
    return table


def speed() -> Table:
    rows = [[title, rate.split()[0], *rest] for title, rate, *rest in library_rows() + server_rows()]
    table = [['workload', 'per second', 'compared with', 'ratio', 'ratio to Redis with `everysec` and replicas'], *rows]
    return table if any(row[-1] for row in rows) else [row[:-1] for row in table]


def tables() -> dict[Block, str]:
    """Returns the README's blocks with the text that they should have."""
    def markdown(table: Table) -> str:
        return ''.join(f'| {" | ".join(row)} |\n' for row in (table[0], ['---'] * len(table[0]), *table[1:]))

    return {Block('README.md', f'bench/manual/publish.py ({table.__name__})'): markdown(table()) for table in (failures, speed)}
