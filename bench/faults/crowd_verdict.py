"""Prints the results of bench/faults/crowd.sh, and exits with 1 if they miss its limits.

Usage: crowd_verdict.py SAMPLES LOAD
"""
import json
import sys

P99_MS = 50


def main() -> int:
    with open(sys.argv[1], encoding='utf-8') as lines:
        rows = [line.split('\t') for line in lines]
    with open(sys.argv[2], encoding='utf-8') as text:
        load = json.load(text)
    ms = {name: load['acquire_us'][name] / 1000 for name in ('p50', 'p99', 'max')}
    print(f"{load['pairs_per_s']:.0f} pairs/s beside the crowd: acquire p50 {ms['p50']:.1f} ms, p99 {ms['p99']:.1f} ms, "
          f"max {ms['max']:.1f} ms, errors {load['errors']}")
    passes = ms['p99'] < P99_MS
    for node in ('n1', 'n2', 'n3'):
        kib = [int(size) for name, size in rows if name == node]
        third = max(1, len(kib) // 3)
        early, late = max(kib[-2 * third:-third]), max(kib[-third:])
        passes = passes and late - early <= max(early * 0.05, 8192)
        print(f'{node}: {early / 1024:.0f} MiB at most in the second third, {late / 1024:.0f} MiB in the last')
    print('passes' if passes else 'FAILS')
    return not passes


if __name__ == '__main__':
    sys.exit(main())
