"""Prints a table that compares systems side by side. Each figure is the median over the rounds.

Usage: beside_table.py FILE

FILE holds the raw results of stores.sh, tls.sh, transactions.sh, scripts.sh, collections.sh or jobs.sh. A result either
belongs to one of the loads in ROWS, or is a single number whose `what` is the title of its row.
"""
import statistics
import sys
from collections.abc import Callable
from typing import Any

from tables import print_header, print_row, read_results

TITLES = {'embedded': 'files', 'redis': 'Redis', 'synaxis': 'Synaxis', 'tls': 'TLS', 'singles': 'five SETs', 'exec': 'MULTI, five SETs, EXEC',
          'evals': 'five EVALs', 'redis-singles': 'Redis, five SETs', 'redis-evals': 'Redis, five EVALs'}
# Each row has a title, a load, and a function that extracts the figure. Rows without results are omitted.
ROWS: list[tuple[str, str, Callable[[Any], float]]] = [
    ('lock pairs/s, 64 connections', 'locks', lambda r: float(r['pairs_per_s'])),
    ('processor time of the nodes for each acquire or release, µs', 'locks', lambda r: float(r.get('server_cpu_us_per_op', 0))),
    ('lock pairs/s, 1 connection', 'one', lambda r: float(r['pairs_per_s'])),
    ('acquire at 1 connection, p50, µs', 'one', lambda r: float(r['acquire_us']['p50'])),
    ('messages/s, published in batches of 64', 'batches', lambda r: float(r['messages_per_s'])),
    ('GETs/s, 64 connections', 'reads', lambda r: float(r['operations_per_s'])),
    ('jobs/s, 64 connections', 'jobs64', lambda r: float(r['messages_per_s'])),
    ('processor time of the nodes for each job, µs', 'jobs64', lambda r: float(r['server_cpu_us_per_message'])),
    ('p50 of a job at 64 connections, µs', 'jobs64', lambda r: float(r['latency_us']['p50'])),
    ('p50 of a job at 1 connection, µs', 'jobs1', lambda r: float(r['latency_us']['p50'])),
    ('processor time of the nodes for each GET, µs', 'reads', lambda r: float(r['server_cpu_us_per_op'])),
]


def main() -> None:
    rows = read_results(sys.argv[1])
    systems = list(dict.fromkeys(row['system'] for row in rows))
    pair = len(systems) == 2
    print_header('figure', *(TITLES.get(system, system) for system in systems), *(['ratio'] if pair else []))
    titles = dict.fromkeys(row['what'] for row in rows if not isinstance(row['result'], dict))
    for name, what, pick in ROWS + [(title, title, float) for title in titles]:
        sides = [[pick(row['result']) for row in rows if row['system'] == system and row['what'] == what] for system in systems]
        if all(sides) and any(sides[0]):
            medians = [statistics.median(side) for side in sides]
            digits = 0 if medians[0] >= 100 else 1
            ratio = [f'{medians[1] / medians[0]:.2f}'] if pair else []
            print_row(name, *(f'{one:,.{digits}f}' for one in medians), *ratio)


if __name__ == '__main__':
    main()
