"""Prints the table of bench/lost_jobs.sh and all settings. The exit code is 1 if Synaxis lost a job.

Usage: lost_jobs_table.py FILE...
"""
import json
import pathlib
import statistics
import sys
from collections.abc import Callable
from typing import Any

TITLES = {'gateway': 'gateways', 'synaxis': 'Synaxis', 'redis': 'Redis'}
PLACES = {'apart': 'on a fourth machine', 'beside': "on the servers' machines"}


def total(result: dict[str, Any], kind: str) -> str:
    return f'{sum(fault["lost"] for fault in result["faults"] if fault["kind"] == kind):,}'


def pauses(result: dict[str, Any], field: str) -> str:
    seconds = [fault[field] for fault in result['faults']]
    return f'{statistics.median(seconds):.1f} s, {max(seconds):.1f} s'


ROWS: dict[str, Callable[[dict[str, Any]], str]] = {
    'acknowledged jobs': lambda result: f'{result["acknowledged"]:,}',
    '**acknowledged jobs that never ran**': lambda result: f'**{len(result["lost"]):,}**',
    'of those, when the leader was cut off': lambda result: total(result, 'cut'),
    'of those, when the leader was killed': lambda result: total(result, 'kill'),
    'of those, when the leader was frozen': lambda result: total(result, 'freeze'),
    'of those, in the rolling restart': lambda result: total(result, 'restart'),
    'jobs that ran more than once': lambda result: f'{result["repeated"]:,}',
    'exceptions in programs that were not cut off': lambda result: f'{result["exceptions"]:,}',
    'pause of the slowest producer, median and longest': lambda result: pauses(result, 'producer_pause_s'),
    'pause in which no job ran, median and longest': lambda result: pauses(result, 'worker_pause_s'),
    'programs that exited and were restarted': lambda result: str(result['crashes']),
}


def main() -> int:
    runs = [json.loads(pathlib.Path(name).read_text(encoding='utf-8')) for name in sys.argv[1:]]
    libraries = runs[0]['libraries']
    columns = {f'{library} on {TITLES[run["system"]]}': run['libraries'][library] for library in libraries for run in runs}
    kinds = [fault['kind'] for fault in next(iter(columns.values()))['faults']]
    faults = ', '.join(f'{kinds.count(kind)} {kind}s' for kind in ('cut', 'kill', 'freeze'))
    print(f'| {faults} and a rolling restart | {" | ".join(columns)} |')
    print('| --- ' * (len(columns) + 1) + '|')
    for title, cell in ROWS.items():
        print(f'| {title} | {" | ".join(map(cell, columns.values()))} |')
    print(f'\nEach library has three producers of {runs[0]["rate"]} jobs/s, one on each machine, and three workers {PLACES[runs[0]["workers"]]}.\n')
    for run in runs:
        print(f'- {run["version"]}: {"; ".join(run["settings"])}')
    for title, result in columns.items():
        print(f'- {title}: {json.dumps(result["settings"])}')
    return int(any(result['lost'] for run in runs if run['system'] != 'redis' for result in run['libraries'].values()))


if __name__ == '__main__':
    sys.exit(main())
