#!/usr/bin/env python3
"""Prints the medians of the raw results of bench/jobs/workers.sh as a Markdown table."""
import os
import statistics
import sys
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common.tables import print_header, print_row, read_results  # noqa: E402

NAMES = {'synaxis': 'Synaxis', 'rabbit': 'RabbitMQ', 'nats': 'NATS'}


def main() -> None:
    runs: dict[tuple[int, str], list[dict[str, Any]]] = {}
    for row in read_results(sys.argv[1]):
        runs.setdefault((row['rate'], row['system']), []).append(row['result'])
    print_header('load', 'system', 'jobs/s', 'median wait, ms', 'p99 wait, ms', 'server CPU per job, µs', 'jobs delivered twice', right_aligned=5)
    for (rate, system), results in sorted(runs.items(), key=lambda item: item[0][0]):
        throughput, cpu = (statistics.median(r[name] for r in results) for name in ('messages_per_s', 'server_cpu_us_per_message'))
        p50, p99 = (statistics.median(r['latency_us'][name] for r in results) / 1000 for name in ('p50', 'p99'))
        load = f'{rate:,} jobs/s' if rate else 'saturated'
        print_row(load, NAMES[system], f'{throughput:,.0f}', f'{p50:.1f}', f'{p99:.1f}', f'{cpu:.0f}', sum(r['errors'] for r in results))


if __name__ == '__main__':
    main()
