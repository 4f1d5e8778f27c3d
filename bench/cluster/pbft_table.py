"""Prints the table of bench/cluster/pbft.sh from its raw results: medians over the rounds, and the ratios of PBFT to Raft.

Usage: pbft_table.py FILE
"""
import json
import statistics
import sys
from collections.abc import Callable
from typing import Any


def median(rows: list[dict[str, Any]], system: str, what: str, pick: Callable[[dict[str, Any]], float]) -> float:
    return statistics.median(pick(row['result']) for row in rows if row['system'] == system and row['what'] == what)


def main() -> None:
    with open(sys.argv[1], encoding='utf-8') as lines:
        rows = [json.loads(line) for line in lines]
    raft, pbft = (median(rows, system, 'locks', lambda r: float(r['pairs_per_s'])) for system in ('raft', 'pbft'))
    silent = median(rows, 'pbft', 'silent', lambda r: float(r['pairs_per_s']))
    batches = [median(rows, system, 'batches', lambda r: float(r['messages_per_s'])) for system in ('raft', 'pbft')]
    delays = [median(rows, system, 'locks', lambda r: float(r['acquire_us']['p50'])) / 1000 for system in ('raft', 'pbft')]
    gap = median(rows, 'pbft', 'killed', lambda r: float(r['failover_us'])) / 1000
    print('| figure | Raft, 3 nodes | PBFT, 4 nodes | ratio |')
    print('| --- | --- | --- | --- |')
    print(f'| lock pairs/s, 64 connections | {raft:,.0f} | {pbft:,.0f} | {pbft / raft:.2f} |')
    print(f'| the same, one replica silent | - | {silent:,.0f} | {silent / pbft:.2f} of the line above |')
    print(f'| messages/s, published in batches of 64 | {batches[0]:,.0f} | {batches[1]:,.0f} | {batches[1] / batches[0]:.2f} |')
    print(f'| acquire, p50 | {delays[0]:.2f} ms | {delays[1]:.2f} ms | |')
    print(f'| primary killed: next grant after | - | {gap:,.0f} ms | |')


if __name__ == '__main__':
    main()
