#!/usr/bin/env python3
"""Runs the real-process tests: every test_* function of every test_*.py here or in a folder, each in a process group of its own.

  tests/process/run.py [--tier TIER...] [--binary PATH] [--jobs N] [--filter TEXT] [--list] [--timeout S] [--slow FACTOR]
                       [--beside COMMIT] [--consensus pbft] [--store redis] [--tls] [--having TRAIT] [MODULE.FUNCTION...]

Prints one line per test as it ends, then the output of each failed test and, last,
'process tests: N passed, N failed, N skipped'. Exit code 1 when one failed.
"""
import argparse
import ast
import contextlib
import dataclasses
import functools
import importlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

import catalogue
from traits import TIERS, Traits

HERE = os.path.dirname(os.path.abspath(__file__))
SKIPPED = 77
RELEASED = os.path.join(HERE, '..', '..', 'tools', 'testing', 'released.py')
RELEASES = ('3d04532', 'a027c02', '68e3423', 'f38ca02', '0f1b047', '5c298e9', 'd033241')  # oldest first
MEMORY, MEMORY_BYTES = '/dev/shm', 8 << 30
# A test waits for most of its time, so a core is busy only with several of them.
JOBS_PER_CORE, JOBS_MAX = 4, 16
# A test that has timed out gets this long to print its traceback and the logs of its nodes.
REPORT_SECONDS = 20
LONG_FACTOR = 5  # multiplies the time limit of a test with the trait long_timeout
OUTPUT_LINES_MAX = 300
# The runner imports these once, and each test inherits them through fork(). It does so after main() has set the harness's variables.
PRELOADED = ('asyncio', 'concurrent.futures', 'harness', 'urllib.request')


class TimedOut(BaseException):
    """Raised in a test that has used up its time. It is not an Exception, so that no retry loop catches it."""


@dataclasses.dataclass
class Running:
    name: str
    output_path: str
    begun: float


@functools.cache
def all_tests():
    try:
        return catalogue.find_tests()
    except catalogue.Invalid as error:
        sys.exit(str(error))


def traits_of(name):
    return all_tests()[name].traits


def select(chosen):
    """Returns the names of the tests that the options select, in the order in which they start."""
    tiers = {*chosen.tier, *(set(TIERS) - {'long'} if 'full' in chosen.tier else ())}
    required = [trait for trait, applies in (('pbft', chosen.consensus), ('redis_store', chosen.store), ('tls', chosen.tls),
                                             (chosen.having, chosen.having)) if applies]
    names = [name for name, test in all_tests().items() if test.traits.tier in tiers and all(getattr(test.traits, trait) for trait in required)]
    names = [name for name in names if re.search(chosen.filter, name) and (not chosen.tests or name in chosen.tests or name.split('.')[0] in chosen.tests)]
    return sorted(names, key=lambda name: not traits_of(name).starts_first)


@functools.cache
def functions_of(path):
    """Maps the names of a module's functions and classes to their syntax trees. It is empty for a module that runs no earlier release."""
    source = path.read_text(encoding='utf-8')
    body = ast.parse(source).body if 'released(' in source else []
    return {node.name: node for node in body if isinstance(node, (ast.FunctionDef, ast.ClassDef))}


def releases_of(name):
    """Returns the earlier releases that a test asks harness.released() for, directly or through functions of its module."""
    functions, reached, found = functions_of(all_tests()[name].path), [name.split('.')[1]], set()
    for caller in reached:
        for node in ast.walk(functions[caller]) if caller in functions else ():
            if isinstance(node, ast.Name) and node.id in functions and node.id not in reached:
                reached.append(node.id)
            elif isinstance(node, ast.Constant) and node.value in RELEASES:
                found.add(node.value)
            elif isinstance(node, ast.Call) and ast.unparse(node).endswith('released()'):
                found.add(RELEASES[-1])
    return found


def keeps_data_in_memory(name):
    """In memory, a test does not wait for the fsync calls of other tests. A long run (SYN_FULL) keeps everything on the disk."""
    if os.environ.get('SYN_FULL') or (traits_of(name).on_disk and os.environ['SYNAXIS_CONSENSUS'] != 'pbft'):
        return False
    return os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > MEMORY_BYTES and not os.statvfs(MEMORY).f_flag & os.ST_NOEXEC


def run_one(name, timeout):
    """In the child: runs the test and returns 0, 1 or 77."""
    def time_out(*_):
        raise TimedOut(f'the test did not finish in {timeout:g} s')
    signal.signal(signal.SIGALRM, time_out)
    signal.setitimer(signal.ITIMER_REAL, timeout)
    import harness
    module = '.'.join(all_tests()[name].path.relative_to(catalogue.TOP).with_suffix('').parts)
    function = name.split('.')[1]
    if keeps_data_in_memory(name):
        harness.Cluster.place = MEMORY
    try:
        getattr(importlib.import_module(module), function)()
    except harness.Skip as skip:
        print(f'skipped: {skip}')
        return SKIPPED
    except BaseException:  # noqa: BLE001 a test may fail in any way; the report is its traceback
        if hasattr(sys.modules.get(module), 'SEED'):
            print(f'random seed: SYN_TEST_SEED={sys.modules[module].SEED}')
        traceback.print_exc(file=sys.stdout)
        return 1
    return 0


def spawn(output_path, work):
    """Forks a child that calls work() in a process group of its own and exits with the result. Returns its process id."""
    pid = os.fork()
    if pid:
        return pid
    code = 1
    try:
        os.setsid()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        with open(os.devnull, 'rb') as nothing, open(output_path, 'ab') as output:
            for stream, descriptor in ((nothing, 0), (output, 1), (output, 2)):
                os.dup2(stream.fileno(), descriptor)
        code = work()
    except BaseException:  # noqa: BLE001 the child must never return into the code of the runner
        traceback.print_exc()
    finally:
        with contextlib.suppress(OSError):
            sys.stdout.flush()
        os._exit(code)


def kill_group(pid):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


def build_release(commit):
    """Builds an earlier release at a low priority. If that fails, the tests that need it try again and report the reason."""
    os.nice(5)
    return subprocess.run([sys.executable, RELEASED, commit], check=False).returncode


def time_limit(name, timeout):
    return timeout * (LONG_FACTOR if traits_of(name).long_timeout else 1)


def jobs_of(name, jobs):
    return jobs if traits_of(name).all_cores else traits_of(name).jobs


def startable(ready, running, jobs):
    """Returns the first of the ready tests, until they and the running ones count as at least `jobs` jobs."""
    chosen, used = [], sum(jobs_of(name, jobs) for name in running)
    for name in ready:
        if used >= jobs:
            break
        chosen.append(name)
        used += jobs_of(name, jobs)
    return chosen


def results(names, jobs, timeout, scratch):
    """Runs the tests and yields (name, exit code, output, seconds, CPU seconds) as each ends. A test waits for the releases that it needs."""
    waiting, running = {name: releases_of(name) for name in names}, {}
    unbuilt, builder = list(dict.fromkeys(commit for needed in waiting.values() for commit in sorted(needed))), None
    try:
        while waiting or running:
            if unbuilt and not builder:
                builder = spawn(os.devnull, functools.partial(build_release, unbuilt[0]))
            ready = [name for name, needed in waiting.items() if needed.isdisjoint(unbuilt)]
            for name in startable(ready, [test.name for test in running.values()], jobs):
                del waiting[name]
                path = os.path.join(scratch, name)
                running[spawn(path, functools.partial(run_one, name, time_limit(name, timeout)))] = Running(name, path, time.monotonic())
            while not (ended := os.wait4(-1, os.WNOHANG))[0]:
                time.sleep(0.02)
                for pid, test in running.items():
                    if time.monotonic() - test.begun > time_limit(test.name, timeout) + REPORT_SECONDS:
                        kill_group(pid)
            pid, status, usage = ended
            kill_group(pid)
            if pid == builder:
                unbuilt, builder = unbuilt[1:], None
            if test := running.pop(pid, None):
                code, seconds = os.waitstatus_to_exitcode(status), time.monotonic() - test.begun
                output = pathlib.Path(test.output_path).read_text(encoding='utf-8', errors='replace')
                output += f'\nthe test was killed by signal {-code} after {seconds:.0f} s' if code < 0 else ''
                yield test.name, code, output, seconds, usage.ru_utime + usage.ru_stime
    finally:
        for pid in filter(None, [*running, builder]):
            kill_group(pid)


def rerun_command(name, chosen):
    """Returns the shell command that runs one test again in the same way, from the root of the repository."""
    words = [f'{key}={shlex.quote(value)}' for key, value in sorted(os.environ.items()) if key.startswith('SYN_') and key != 'SYN_TEST_SLOW']
    words.append('tests/process/run.py')
    for option in ('binary', 'beside', 'consensus', 'store'):
        words += [f'--{option}', shlex.quote(getattr(chosen, option))] if getattr(chosen, option) else []
    words += ['--tls'] if chosen.tls else []
    words += ['--slow', f'{chosen.slow:g}'] if chosen.slow != 1 else []
    return ' '.join([*words, '--filter', shlex.quote(name + '$')])


def run_all(names, chosen):
    counts = {'passed': 0, 'failed': 0, 'skipped': 0}
    failures = []
    for module in PRELOADED:
        importlib.import_module(module)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    with tempfile.TemporaryDirectory(prefix='synaxis-runner-') as scratch:
        if sys.dont_write_bytecode:  # Each test would compile its modules again, so they share a cache outside the source tree.
            sys.dont_write_bytecode, sys.pycache_prefix = False, scratch
        with contextlib.closing(results(names, chosen.jobs, chosen.timeout * chosen.slow, scratch)) as ended:
            for done, (name, code, output, seconds, cpu_seconds) in enumerate(ended, 1):
                verdict = {0: 'passed', SKIPPED: 'skipped'}.get(code, 'failed')
                counts[verdict] += 1
                lines = output.strip().splitlines()
                why = f' ({lines[-1][:200]})' if verdict != 'passed' and lines else ''
                print(f'[{done}/{len(names)}] {verdict:7} {name} {seconds:.1f} s, CPU {cpu_seconds:.1f} s{why}', flush=True)
                if verdict == 'failed':
                    failures.append((name, lines[-OUTPUT_LINES_MAX:]))
    for name, lines in failures:
        print(f'failed: {name}', *lines, f'rerun: {rerun_command(name, chosen)}', sep='\n    ')
    print('process tests: {passed} passed, {failed} failed, {skipped} skipped'.format(**counts))
    return 1 if failures else 0


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument('tests', nargs='*', help='run only these tests or modules')
    options.add_argument('--tier', nargs='+', choices=TIERS, default=['full', 'long'],
                         help='the tiers of ./test; full includes all but long')
    options.add_argument('--binary')
    options.add_argument('--jobs', type=int, default=min(JOBS_PER_CORE * len(os.sched_getaffinity(0)), JOBS_MAX))
    options.add_argument('--filter', default='')
    options.add_argument('--list', action='store_true')
    options.add_argument('--timeout', type=float, default=180)
    options.add_argument('--slow', type=float, default=1, help='stretch every deadline, for sanitizer builds')
    options.add_argument('--beside', metavar='COMMIT', help='clusters of two programs: the second node runs that of the last release')
    options.add_argument('--consensus', choices=['pbft'], help='on nodes of which one may lie: the tests of what those have, too')
    options.add_argument('--store', choices=['redis'], help='on nodes that keep their state in a Redis server')
    options.add_argument('--tls', action='store_true', help='by TLS: the tests of what clients do')
    options.add_argument('--having', choices=[field.name for field in dataclasses.fields(Traits) if field.type is bool], metavar='TRAIT',
                         help='run only the tests with this trait of traits.py')
    chosen = options.parse_args()
    names = select(chosen)
    if chosen.list:
        print(*names, sep='\n', end='\n' if names else '')
        return 0
    if chosen.binary:
        os.environ['SYNAXIS'] = os.path.abspath(chosen.binary)
    os.environ['SYN_TEST_SLOW'] = str(chosen.slow)
    os.environ['SYNAXIS_CONSENSUS'] = chosen.consensus or 'raft'
    os.environ['SYNAXIS_STORE'] = chosen.store or 'embedded'
    os.environ['SYNAXIS_TLS'] = str(int(chosen.tls))
    if chosen.beside:
        os.environ['SYNAXIS_BESIDE'] = subprocess.check_output([sys.executable, RELEASED, chosen.beside], text=True).strip()
    return run_all(names, chosen)


if __name__ == '__main__':
    sys.exit(main())
