"""Checks that the benchmarks' tables reach the manual and the README. Every figure here is made up."""
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from harness import ROOT

REPOSITORY = pathlib.Path(ROOT).resolve()
PAGES = ('README.md', 'docs/performance.md', 'docs/internals/benchmarks.md')


def copy_repository(folder: str) -> pathlib.Path:
    for name in (*PAGES, *(path.relative_to(REPOSITORY) for path in REPOSITORY.glob('bench/*/*.py'))):
        pathlib.Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, pathlib.Path(folder, name))
    return pathlib.Path(folder)


def publish(root: pathlib.Path, *arguments: str, **variables: str) -> 'subprocess.CompletedProcess[str]':
    return subprocess.run([sys.executable, root / 'bench/manual/publish.py', *arguments], env={'PATH': os.environ['PATH'], **variables},
                          capture_output=True, encoding='utf-8', check=False)


def replace_script(path: pathlib.Path, command: str) -> None:
    path.write_text(f'#!/bin/sh\n{command}\n', 'utf-8')
    path.chmod(0o755)


def changed_pages(root: pathlib.Path) -> list[str]:
    return [page for page in PAGES if (root / page).read_bytes() != (REPOSITORY / page).read_bytes()]


def test_the_readme_follows_from_the_manual() -> None:
    with tempfile.TemporaryDirectory() as folder:
        root = copy_repository(folder)
        assert publish(root).returncode == 0
        assert not changed_pages(root), 'run bench/manual/publish.py'


def test_a_failed_or_partial_run_is_not_published() -> None:
    with tempfile.TemporaryDirectory() as folder:
        root = copy_repository(folder)
        replace_script(root / 'bench/speed/speed.sh', 'echo half a table; exit 1')
        assert 'is unchanged' in publish(root, 'cpu').stderr
        assert 'unset BENCH_ROWS' in publish(root, 'cpu', BENCH_ROWS='set-1').stderr
        assert not changed_pages(root)


def test_a_run_of_the_libraries_reaches_both_pages() -> None:
    rates = {'Synaxis': 100, 'gateway': 90, 'Redis 1.2.3': 200, 'everysec': 400, 'driver': 60, 'driver-gateway': 50}
    results = [(system, f'{load}-node', {'messages': 77, 'messages_per_s': rate, 'changes_per_s': 7, 'callers_served': 5, 'client_cpu_us_per_message': 1})
               for system, rate in rates.items() for load in ('lock-free', 'lock-contended', 'jobs-50', 'cache-hit')]
    results += [('machine', 'probe', {'fdatasync_1_us': {'p50': 2000}, 'fdatasync_3_us': {'p50': 2000}}),
                ('machine', 'link', {'latency_us': {'p50': 1000}})]
    with tempfile.TemporaryDirectory() as folder:
        root = copy_repository(folder)
        (root / 'raw').write_text('\n'.join(json.dumps({'system': system, 'load': load, 'seconds': 1, 'ticks': [[0, 0], [0, 1]], 'result': result})
                                            for system, load, result in results), 'utf-8')
        replace_script(root / 'bench/speed/speed.sh', 'exec python3 bench/speed/speed_table.py "$@" --node leader raw jobs-50-node')
        done = publish(root, 'libraries', '--seconds', '1')
        assert done.returncode == 0, done.stderr
        readme, performance = ((root / page).read_text('utf-8') for page in PAGES[:2])
    assert done.stdout in performance
    assert '| change of owner, 50 callers | Node.js | redis-semaphore | 7.00 |' in performance and '| Node.js | 5 (77) |' in performance
    assert '| free lock, one caller | 100 | redis-semaphore on one Redis 1.2.3 | 0.50 | 0.25 |' in readme
    assert '| cache hit, one caller | 100 | ioredis on one Redis 1.2.3 |' in readme
    assert '| the same in BullMQ, through a gateway | 50.0 | one Redis 1.2.3 | 0.25 | 0.12 |' in readme
