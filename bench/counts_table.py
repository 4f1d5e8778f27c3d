"""Prints the results of counts.sh as counts per operation, summed over all nodes.

Usage: counts_table.py FOLDER
"""
import json
import re
import sys
from collections import Counter
from pathlib import Path

LOADS = {'lock': 'acquire or release, 64 connections', 'set': 'SET `through`, 50 connections', 'get': 'GET of a held line, 50 connections'}
EVENTS = {'raw_syscalls:sys_enter': 'system calls', 'syscalls:sys_enter_fdatasync': 'flushes',
          'syscalls:sys_enter_futex': 'futexes', 'context-switches': 'context switches'}
CALLED = {'copies': re.compile(r'(__)?mem(cpy|move)(_(?!chk)|$)'), 'allocations': re.compile(r'(malloc|calloc|realloc)$')}


def operations(path: Path) -> int:
    result = json.loads(path.read_text(encoding='utf-8'))
    return int(result['operations'] if 'operations' in result else result['acquire_us']['count'] + result['release_us']['count'])


def by_perf(folder: Path) -> dict[str, float]:
    rows = [line.split(',') for line in (folder / 'perf').read_text(encoding='utf-8').splitlines() if ',' in line]
    return {EVENTS[row[2]]: int(row[0]) / operations(folder / 'perf.json') for row in rows}


def by_callgrind(folder: Path) -> dict[str, float]:
    counts: Counter[str] = Counter()
    for path in folder.glob('callgrind.[0-9]*'):
        text = path.read_text(encoding='utf-8', errors='replace')
        counts['instructions'] += int(re.findall(r'^totals: (\d+)', text, re.M)[0])
        for function, calls in re.findall(r'^cfn=(.*)\ncalls=(\d+)', text, re.M):
            counts.update({name: int(calls) for name, pattern in CALLED.items() if pattern.match(function)})
    return {name: counts[name] / operations(folder / 'callgrind.json') for name in ('instructions', *CALLED)}


def main() -> None:
    sides = [side for side in (Path(sys.argv[1], name) for name in ('before', 'after')) if side.exists()]
    head = ['for each', *EVENTS.values(), 'instructions', *CALLED]
    lines = [head, ['---'] * len(head)]
    for load, title in LOADS.items():
        counted = [by_perf(side / load) | by_callgrind(side / load) for side in sides]
        lines.append([title, *(' to '.join(f'{one[name]:,.0f}' if one[name] >= 100 else f'{one[name]:.2f}' for one in counted) for name in head[1:])])
    for line in lines:
        print(f'| {" | ".join(line)} |')


if __name__ == '__main__':
    main()
