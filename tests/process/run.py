#!/usr/bin/env python3
"""Runs the real-process tests: every test_* function of every test_*.py here, each in a process group of its own.

  tests/process/run.py [--tier default|full] [--binary PATH] [--jobs N] [--filter TEXT] [--list] [--timeout S] [--slow FACTOR]
                       [--beside COMMIT] [--consensus pbft] [--store redis] [--tls]

Prints one line per test as it ends and, last, 'process tests: N passed, N failed, N skipped'. Exit code 1 when one failed.
"""
import argparse
import concurrent.futures
import importlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time
import traceback

import suites

HERE = os.path.dirname(os.path.abspath(__file__))
SKIPPED = 77
RELEASED = os.path.join(HERE, '..', '..', 'tools', 'testing', 'released.py')
RELEASES = ('3d04532', 'a027c02')
MEMORY, MEMORY_BYTES = '/dev/shm', 8 << 30


def list_tests():
    """Names module.function, in file order, found without importing anything."""
    names = []
    for name in sorted(os.listdir(HERE)):
        if name.startswith('test_') and name.endswith('.py'):
            with open(os.path.join(HERE, name), encoding='utf-8') as stream:
                names += [f'{name[:-3]}.{m}' for m in re.findall(r'^def (test_\w+)\(\)', stream.read(), re.M)]
    return names


def listed(name, entries):
    return name in entries or name.split('.')[0] in entries


def select(chosen):
    """Returns the names of the tests that the options select, in the order in which they start."""
    names = list_tests()
    known = {*names, *(name.split('.')[0] for name in names)}
    unknown = [entry for title, entries in vars(suites).items() if title.isupper() for entry in entries if entry not in known]
    if unknown:
        sys.exit(f'tests/process/suites.py lists tests that do not exist: {" ".join(unknown)}')
    default_tier = chosen.tier == 'default'
    for applies, entries in ((chosen.consensus, suites.ON_PBFT), (chosen.store, suites.IN_REDIS), (chosen.tls, suites.BY_TLS),
                             (chosen.consensus and default_tier, suites.PBFT_SAMPLE)):
        names = [name for name in names if not applies or listed(name, entries)]
    names = [name for name in names if re.search(chosen.filter, name) and not (default_tier and listed(name, suites.FULL_ONLY))]
    return sorted(names, key=lambda name: not listed(name, suites.START_FIRST))


def keeps_data_in_memory(module):
    """Where there is room for it, and not in a long run."""
    heavy = module in suites.WRITES_MUCH or os.environ.get('SYNAXIS_CONSENSUS') == 'pbft'
    return heavy and not os.environ.get('SYN_FULL') and os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > MEMORY_BYTES


def run_one(name):
    """In the child: runs the test and exits 0, 1 or 77."""
    sys.path.insert(0, HERE)
    import harness
    module, function = name.split('.')
    if keeps_data_in_memory(module):
        harness.Cluster.place = MEMORY
    try:
        getattr(importlib.import_module(module), function)()
    except harness.Skip as skip:
        print(f'skipped: {skip}')
        return SKIPPED
    except Exception:  # noqa: BLE001 a test may fail in any way; the report is its traceback
        traceback.print_exc(file=sys.stdout)
        return 1
    return 0


def spawn(name, timeout):
    """Runs one test in its own process group; (name, exit code, output, seconds). The group is gone when it returns."""
    begun = time.monotonic()
    child = subprocess.Popen([sys.executable, os.path.abspath(__file__), '--one', name], stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        output, _ = child.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        os.killpg(child.pid, signal.SIGKILL)
        output, _ = child.communicate()
        output += f'\nno end after {timeout} s'.encode()
    try:
        os.killpg(child.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass
    return name, child.returncode, output.decode('utf-8', 'replace'), time.monotonic() - begun


def prepare(names):
    """Builds the earlier releases that some tests run: it may take longer than a test may. They say themselves why there is none."""
    modules = {name.split('.')[0] for name in names}
    if any('released(' in pathlib.Path(HERE, module + '.py').read_text(encoding='utf-8') for module in modules):
        for commit in RELEASES:
            subprocess.run([sys.executable, RELEASED, commit], stdout=subprocess.DEVNULL, check=False)


def run_all(names, jobs, timeout):
    counts = {'passed': 0, 'failed': 0, 'skipped': 0}
    failures = []
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        pending = [pool.submit(spawn, name, timeout) for name in names]
        for done, future in enumerate(concurrent.futures.as_completed(pending), 1):
            name, code, output, seconds = future.result()
            verdict = {0: 'passed', SKIPPED: 'skipped'}.get(code, 'failed')
            counts[verdict] += 1
            why = ' (' + output.strip().splitlines()[-1] + ')' if verdict == 'skipped' and output.strip() else ''
            print(f'[{done}/{len(names)}] {verdict:7} {name} {seconds:.1f} s{why}', flush=True)
            if verdict == 'failed':
                failures.append((name, output.strip().splitlines()[-12:]))
                print('    ' + output.strip().replace('\n', '\n    '), flush=True)
    for name, last_lines in failures:
        print(f'failed: {name}', *last_lines, sep='\n    ')
    print('process tests: {passed} passed, {failed} failed, {skipped} skipped'.format(**counts))
    return 1 if failures else 0


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument('--tier', choices=['default', 'full'], default='full', help='default: what ./test runs; full (if not given): all tests')
    options.add_argument('--binary')
    options.add_argument('--jobs', type=int, default=4)
    options.add_argument('--filter', default='')
    options.add_argument('--list', action='store_true')
    options.add_argument('--timeout', type=float, default=180)
    options.add_argument('--slow', type=float, default=1, help='stretch every deadline, for sanitizer builds')
    options.add_argument('--beside', metavar='COMMIT', help='clusters of two programs: the second node runs that of an earlier commit')
    options.add_argument('--consensus', choices=['pbft'], help='on nodes of which one may lie: the tests of what those have, too')
    options.add_argument('--store', choices=['redis'], help='on nodes that keep their state in a Redis server')
    options.add_argument('--tls', action='store_true', help='by TLS: the tests of what clients do')
    options.add_argument('--one', help=argparse.SUPPRESS)
    chosen = options.parse_args()
    if chosen.one:
        return run_one(chosen.one)
    names = select(chosen)
    if chosen.list:
        print('\n'.join(names))
        return 0
    if chosen.binary:
        os.environ['SYNAXIS'] = os.path.abspath(chosen.binary)
    os.environ['SYN_TEST_SLOW'] = str(chosen.slow)
    os.environ['SYNAXIS_CONSENSUS'] = chosen.consensus or 'raft'
    os.environ['SYNAXIS_STORE'] = chosen.store or 'embedded'
    os.environ['SYNAXIS_TLS'] = str(int(chosen.tls))
    prepare(names)
    if chosen.beside:
        os.environ['SYNAXIS_BESIDE'] = subprocess.check_output([sys.executable, RELEASED, chosen.beside], text=True).strip()
    return run_all(names, chosen.jobs, chosen.timeout * chosen.slow)


if __name__ == '__main__':
    sys.exit(main())
