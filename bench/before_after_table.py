"""Prints a table that compares two builds with other systems and with the performance goals.

Usage: before_after_table.py FILE

FILE holds the raw results of before_after.sh. Each figure is the median over the rounds.
"""
import json
import statistics
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

Result = dict[str, Any]


class Row(NamedTuple):
    """One row of the table. `must` is the required goal and `aim` the stretch goal.

    Without a `unit`, the goals are minimum ratios to the rate of `peer`. With a `unit`, they are maximum times.
    """
    title: str
    what: str
    pick: Callable[[Result], float]
    peer: str
    must: float
    aim: float
    unit: str = ''


def field(name: str) -> Callable[[Result], float]:
    return lambda result: float(result[name])


ROWS = [
    Row('lock pairs/s, 64 connections', 'locks64', field('pairs_per_s'), 'etcd', 12, 15),
    Row('the same, 256 connections', 'locks256', field('pairs_per_s'), 'etcd', 14, 20),
    Row('the same, 64 connections', 'locks64', field('pairs_per_s'), 'redis', 0.7, 1),
    Row('server CPU of an acquire or release, µs', 'locks64', field('server_cpu_us_per_op'), 'redis', 18, 12, 'µs'),
    Row('SET `through` a second, pipelines of 1', 'through1', field('per_s'), 'redis', 0.6, 1),
    Row('pipelines of 16', 'through16', field('per_s'), 'redis', 0.7, 1),
    Row('GET of a held line a second, pipelines of 1', 'get1', field('per_s'), 'redis', 1.1, 1.3),
    Row('pipelines of 16', 'get16', field('per_s'), 'redis', 1.2, 1.5),
    Row('pipelines of 50', 'get50', field('per_s'), 'redis', 1.5, 2),
    Row('SET `back` of an owned line a second, pipelines of 1', 'back1', field('per_s'), 'redis', 1, 1.2),
    Row('publish to deliver at 1,000 a second, p99, ms', 'deliver', lambda result: float(result['latency_us']['p99']) / 1000, 'nats', 3, 1, 'ms'),
]
NAMES = {'redis': 'Redis', 'nats': 'NATS'}


def number(value: float) -> str:
    return f'{value:,.0f}' if value >= 100 else f'{value:.1f}'


def cells(row: Row, results: list[Result]) -> list[str]:
    measured = [r for r in results if r['what'] == row.what]
    before, after, peer = ([row.pick(r['result']) for r in measured if r['system'] == system] for system in ('before', 'after', row.peer))
    was, now, theirs = (statistics.median(side) for side in (before, after, peer))
    met = now <= row.must if row.unit else now / theirs >= row.must
    ratios = '' if row.unit else f'{was / theirs:.2f} to {now / theirs:.2f}'
    goal = f'{row.must:g}, {row.aim:g} {row.unit}'.rstrip() + ('' if met else ': not met')
    spread = f'{number(min(after))} to {number(max(after))}'
    return [row.title, number(was), f'{number(now)} ({spread})', f'{NAMES.get(row.peer, row.peer)} {number(theirs)}', ratios, goal]


def main() -> None:
    with open(sys.argv[1], encoding='utf-8') as lines:
        results = [json.loads(line) for line in lines]
    head = ['figure', 'before', 'after (range)', 'peer', 'ratio', 'must, aim']
    for line in [head, ['---'] * len(head), *(cells(row, results) for row in ROWS)]:
        print(f'| {" | ".join(line)} |')


if __name__ == '__main__':
    main()
