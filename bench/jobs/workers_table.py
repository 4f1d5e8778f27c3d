#!/usr/bin/env python3
"""Prints the medians of the raw results of bench/jobs/workers.sh as a Markdown table."""
import json
import statistics
import sys
from typing import Any

NAMES = {'synaxis': 'Synaxis', 'rabbit': 'RabbitMQ', 'nats': 'NATS'}


def main() -> None:
    runs: dict[tuple[int, str], list[dict[str, Any]]] = {}
    with open(sys.argv[1], encoding='utf-8') as raw:
        for row in map(json.loads, raw):
            runs.setdefault((row['rate'], row['system']), []).append(row['result'])
    print('| load | system | jobs/s | median wait, ms | p99 wait, ms | server CPU per job, µs | jobs delivered twice |')
    print('| --- | --- | ---: | ---: | ---: | ---: | ---: |')
    for (rate, system), results in sorted(runs.items(), key=lambda item: item[0][0]):
        throughput, cpu = (statistics.median(r[name] for r in results) for name in ('messages_per_s', 'server_cpu_us_per_message'))
        p50, p99 = (statistics.median(r['latency_us'][name] for r in results) / 1000 for name in ('p50', 'p99'))
        load = f'{rate:,} jobs/s' if rate else 'saturated'
        print(f'| {load} | {NAMES[system]} | {throughput:,.0f} | {p50:.1f} | {p99:.1f} | {cpu:.0f} | {sum(r["errors"] for r in results)} |')


if __name__ == '__main__':
    main()
