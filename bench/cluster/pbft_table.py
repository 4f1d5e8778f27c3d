"""Prints the table of bench/cluster/pbft.sh from its raw results: medians over the rounds, and the ratios of PBFT to Raft.

Usage: pbft_table.py FILE
"""
import os
import statistics
import sys
from collections.abc import Callable
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common.tables import print_header, print_row, read_results  # noqa: E402


def median(rows: list[dict[str, Any]], system: str, what: str, pick: Callable[[dict[str, Any]], float]) -> float:
    return statistics.median(pick(row['result']) for row in rows if row['system'] == system and row['what'] == what)


def main() -> None:
    rows = read_results(sys.argv[1])
    raft, pbft = (median(rows, system, 'locks', lambda r: float(r['pairs_per_s'])) for system in ('raft', 'pbft'))
    silent = median(rows, 'pbft', 'silent', lambda r: float(r['pairs_per_s']))
    batches = [median(rows, system, 'batches', lambda r: float(r['messages_per_s'])) for system in ('raft', 'pbft')]
    delays = [median(rows, system, 'locks', lambda r: float(r['acquire_us']['p50'])) / 1000 for system in ('raft', 'pbft')]
    gap = median(rows, 'pbft', 'killed', lambda r: float(r['failover_us'])) / 1000
    print_header('figure', 'Raft, 3 nodes', 'PBFT, 4 nodes', 'ratio')
    print_row('lock pairs/s, 64 connections', f'{raft:,.0f}', f'{pbft:,.0f}', f'{pbft / raft:.2f}')
    print_row('the same, one replica silent', '-', f'{silent:,.0f}', f'{silent / pbft:.2f} of the line above')
    print_row('messages/s, published in batches of 64', f'{batches[0]:,.0f}', f'{batches[1]:,.0f}', f'{batches[1] / batches[0]:.2f}')
    print_row('acquire, p50', f'{delays[0]:.2f} ms', f'{delays[1]:.2f} ms', '')
    print_row('primary killed: next grant after', '-', f'{gap:,.0f} ms', '')


if __name__ == '__main__':
    main()
