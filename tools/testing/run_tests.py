#!/usr/bin/env python3
"""Builds Synaxis and runs all its tests, cheapest first; ends with one line 'N passed, N failed'. Exit code 1 when one failed.

  ./test                  release build: structure, linters, unit and model tests, generated pages, simulator seeds, real processes
  ./test --asan           the same on an AddressSanitizer + UndefinedBehaviorSanitizer build
  ./test --tsan           the threaded shell under ThreadSanitizer: real processes only
  ./test --mutants        the mutant table: plants each known fault and shows which test catches it
  ./test --long           many more simulator seeds, 10,000 for each kind of liar, clusters whose state is in Redis, and ./run demo on a machine that has nothing
  ./test --filter TEXT    only steps, meson tests and process tests whose name holds TEXT (a regular expression)
"""
import argparse
import glob
import json
import os
import re
import subprocess
import sys
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SEEDS, SEEDS_ASAN, SEEDS_LONG = 600, 60, 50000
SEEDS_PBFT = 500  # from so many on the simulator also demands that every kind of fault has happened
PROCESS_JOBS = '4'  # more than there are cores: such a test waits most of its time
PIPED = {'stdout': subprocess.PIPE, 'stderr': subprocess.STDOUT, 'text': True, 'errors': 'replace'}


class Tally:
    """What passed and failed so far, and the names of what failed."""

    def __init__(self):
        self.passed = 0
        self.failed = 0
        self.names = []
        self.skipped = []

    def add(self, passed, failed, name):
        self.passed += passed
        self.failed += failed
        if failed:
            self.names.append(name)


def say(text):
    print(f'== {text}', flush=True)


def run(words, keep=False, **options):
    """Runs a command in the root; its exit code, and its output when kept (else it goes to the terminal as it comes)."""
    if not keep:
        return subprocess.run(words, cwd=ROOT, check=False, **options).returncode, ''
    done = subprocess.run(words, cwd=ROOT, check=False, **PIPED, **options)
    return done.returncode, done.stdout


def stream(words, **options):
    """Runs a command, showing its output as it comes and returning it too."""
    child = subprocess.Popen(words, cwd=ROOT, **PIPED, **options)
    lines = []
    for line in child.stdout:
        print(line, end='', flush=True)
        lines.append(line)
    return child.wait(), ''.join(lines)


def build(variant, tally):
    """Configures and builds one variant; its folder, or None when that failed."""
    folder = {'release': 'build', 'asan': 'build-asan', 'tsan': 'build-tsan'}[variant]
    options = {'release': ['--buildtype=release'],
               'asan': ['--buildtype=debugoptimized', '-Db_sanitize=address,undefined', '-Db_lundef=false'],
               'tsan': ['--buildtype=debugoptimized', '-Db_sanitize=thread', '-Db_lundef=false']}[variant]
    say(f'build ({variant}, in {folder}/)')
    code = 0
    if not os.path.exists(os.path.join(ROOT, folder, 'build.ninja')):
        code, _ = run(['meson', 'setup', folder, *options, '-Dtests=enabled', '-Dwerror=true'])
    elif run(['meson', 'introspect', folder, '--tests'], keep=True)[1].strip() == '[]':
        code, _ = run(['meson', 'configure', folder, '-Dtests=enabled', '-Dwerror=true'])  # ./run made it when the tests' libraries were not here
    if code == 0:
        code, _ = run(['ninja', '-C', folder])
    tally.add(int(code == 0), int(code != 0), f'build {variant}')
    return folder if code == 0 else None


def check_sources(name, script, tally):
    """Runs a check of the sources, and the test that plants what it must find."""
    say(name)
    code, output = run([sys.executable, f'tools/lint/{script}.py'], keep=True)
    print(output, end='')
    tally.add(int(code == 0), int(code != 0), name)
    code, output = run([sys.executable, f'tools/lint/{script}_test.py'], keep=True)
    count = int((re.findall(r'^Ran (\d+) tests', output, re.M) or [1])[0])
    bad = sum(int(n) for n in re.findall(r'(?:failures|errors)=(\d+)', output)) or int(code != 0)
    print(output if code else f'{name}: {count} planted violations were found')
    tally.add(count - bad, bad, f'{name}, planted violations')


def cases_of(test):
    """Passed and failed cases of one meson test: cmocka's own count where it prints one, else the test is one case."""
    text = (test.get('stdout') or '') + (test.get('stderr') or '')
    passed = sum(int(n) for n in re.findall(r'\[  PASSED  \] (\d+) test', text))
    failed = sum(int(n) for n in re.findall(r'\[  FAILED  \] (?:\w+: )?(\d+) test', text))
    if test['result'] in ('OK', 'EXPECTEDFAIL'):
        return max(passed, 1), 0
    return passed, max(failed, 1)


def meson_tests(folder, options, tally):
    names = []
    if options.filter:
        _, listing = run(['meson', 'test', '-C', folder, '--list', '--no-rebuild'], keep=True)
        matching = [line for line in listing.splitlines() if re.search(options.filter, line) and 'ninja' not in line]
        names = [line.split(' / ')[-1].strip() for line in matching]
        if not names:
            return
    say('unit, transcript and model tests')
    env = dict(os.environ, ASAN_OPTIONS='detect_leaks=1:abort_on_error=0', UBSAN_OPTIONS='halt_on_error=1:print_stacktrace=1')
    log = os.path.join(ROOT, folder, 'meson-logs', 'testlog.json')
    if os.path.exists(log):
        os.remove(log)
    slow = '1' if options.variant == 'release' else '5'
    if options.long:  # tables as full as they may be on any day
        env['SYN_FULL'] = '1'
        slow = '10'
    run(['meson', 'test', '-C', folder, '--no-rebuild', '--num-processes', '2', '--print-errorlogs', '-t', slow, *names], env=env)
    if not os.path.exists(log):
        tally.add(0, 1, 'meson test left no log')
        return
    with open(log, encoding='utf-8') as lines:
        for test in map(json.loads, lines):
            tally.add(*cases_of(test), test['name'])


def simulate(binary, words, wanted, name, tally):
    """Runs seeds, and counts each as one test; `wanted` is how many should run."""
    code, output = stream([binary, *words])
    summary = re.search(r'^(\d+) seeds, (\d+) failed', output, re.M)
    ran, failed = (int(summary[1]), int(summary[2])) if summary else (0, 0)
    bad = re.findall(r'--seed (\d+)', output)
    said = [f"seeds {', '.join(dict.fromkeys(bad))}"] if bad else []
    said += [f'{wanted - ran} seeds were not run'] if ran < wanted else []
    tally.add(ran - failed, max(failed + int(ran < wanted), int(code != 0)), ': '.join([name, ', '.join(said) or f'exit code {code}']))


def simulator(folder, options, tally):
    """Seeds that once failed, a range of seeds, and the canary: a disk that lies about its syncs must be noticed."""
    found = [p for p in glob.glob(os.path.join(ROOT, folder, '**', 'synaxis-sim'), recursive=True) if os.access(p, os.X_OK)]
    if not found:
        return
    say('simulator, seeds that once failed')
    regression = os.path.join(ROOT, 'tests/sim/seeds/regression.txt')
    with open(regression, encoding='utf-8') as lines:
        known = sum(1 for line in lines if line.strip() and not line.startswith('#'))
    simulate(found[0], ['--replay', regression], known, 'simulator, seeds that once failed', tally)
    seeds = SEEDS_LONG if options.long else SEEDS if options.variant == 'release' else SEEDS_ASAN
    say(f'simulator, {seeds} seeds')
    simulate(found[0], ['--seeds', f'1..{seeds}', '--jobs', '2'], seeds, 'simulator', tally)
    say(f'simulator, {seeds} seeds of the cache')
    simulate(found[0], ['--work', 'cache', '--seeds', f'1..{seeds}', '--jobs', '2'], seeds, 'simulator, cache', tally)
    say(f'simulator, {seeds // 4} seeds of transactions')
    simulate(found[0], ['--work', 'transactions', '--seeds', f'1..{seeds // 4}', '--jobs', '2'], seeds // 4, 'simulator, transactions', tally)
    say(f'simulator, {seeds // 8} seeds of streams')
    simulate(found[0], ['--work', 'streams', '--seeds', f'1..{seeds // 8}', '--jobs', '2'], seeds // 8, 'simulator, streams', tally)
    for replica in ('leader', 'follower'):
        say(f'simulator, a {replica} whose state differs')
        words = ['--diverge', replica, '--work', 'locks', '--seeds', '1..10', '--jobs', '2']
        simulate(found[0], words, 10, f'simulator, diverged {replica}', tally)
    doubted = SEEDS_PBFT if seeds == SEEDS else seeds // 2
    say(f'simulator, {doubted} seeds on nodes of which one may lie')
    simulate(found[0], ['--consensus', 'pbft', '--seeds', f'1..{doubted}', '--jobs', '2'], doubted, 'simulator, pbft', tally)
    code, _ = run([found[0], '--canary', 'sync-lie', '--seeds', '1..200', '--quiet'], keep=True)
    print('simulator: the canary was ' + ('caught' if code == 1 else 'NOT caught'))
    tally.add(int(code == 1), int(code != 1), 'simulator, canary')


def process_tests(folder, options, tally):
    binary = os.path.join(ROOT, folder, 'synaxis')
    if not os.path.exists(binary):
        tally.add(0, 1, f'{folder}/synaxis was not built')
        return
    say('real processes')
    slow = '2' if options.variant == 'release' else '4'
    env = dict(os.environ, TSAN_OPTIONS=f"suppressions={os.path.join(ROOT, 'tests', 'process', 'tsan.supp')}")
    if options.long:
        env['SYN_FULL'] = '1'
    run_processes(['--binary', binary, '--jobs', PROCESS_JOBS, '--slow', slow, '--filter', options.filter], env, tally)
    if options.variant == 'release':
        say('the same, on nodes of which one may lie')
        run_processes(['--binary', binary, '--jobs', PROCESS_JOBS, '--slow', slow, '--filter', options.filter, '--consensus', 'pbft'], env, tally)
        if options.long:
            say('the same, on nodes that keep their state in Redis')
            run_processes(['--binary', binary, '--jobs', PROCESS_JOBS, '--slow', slow, '--filter', options.filter, '--store', 'redis'], env, tally)


def run_processes(words, env, tally):
    code, output = stream([sys.executable, 'tests/process/run.py', *words], env=env)
    match = re.search(r'process tests: (\d+) passed, (\d+) failed', output)
    if not match:
        tally.add(0, 1, f'process tests ended with {code} and no count')
        return
    tally.add(int(match[1]), int(match[2]), 'process tests: ' + ', '.join(re.findall(r'^failed: (\S+)', output, re.M)))


def adversaries(folder, tally):
    say('what liars can do')
    code, output = stream(['tools/testing/adversaries.py', '--build', folder, '--seeds', '10000'])
    rows = re.findall(r'^\| (.*?) +\| +\d+ \| +(\d+) \|$', output, re.M)
    bad = [name for name, failed in rows if failed != '0']
    tally.add(len(rows) - len(bad), max(len(bad), int(code != 0)), 'adversaries: ' + ', '.join(bad))


def fresh_machine(tally):
    """The first command of a newcomer; what is committed, on a network of its own."""
    say('./run demo on a bare Debian')
    code, reason = run(['tools/testing/check-namespaces.sh'], keep=True)
    if code != 0:
        tally.skipped.append(f'./run demo on a bare Debian ({reason.strip()})')
        return
    for release in ('bookworm', 'trixie'):
        code, _ = run(['tools/fresh-machine.sh', '--release', release, '--prepare', 'tools/setup.sh run', '.', '--', './run', 'demo'])
        tally.add(int(code == 0), int(code != 0), f'./run demo on a bare Debian ({release})')


def containers(tally):
    """The image and Compose's nine nodes, on an engine of their own."""
    say('nine nodes in containers')
    code, output = stream(['tools/testing/engine.sh', 'tests/containers/proof.py'])
    if code == 77:
        tally.skipped.append(f'nine nodes in containers ({output.strip().splitlines()[-1]})')
        return
    steps = len(re.findall(r'^containers: .*: good, ', output, re.M))
    tally.add(steps, int(code != 0), 'nine nodes in containers')


def packages(tally):
    """The Debian package, built, checked and used."""
    say('the Debian package')
    code, output = stream(['tests/packages/proof.py'])
    steps = len(re.findall(r'^packages: .*: good, ', output, re.M))
    if code == 77:
        tally.skipped.append(f'the package on machines ({output.strip().splitlines()[-1]})')
    tally.add(steps, int(code not in (0, 77)), 'the Debian package')


def mutants(tally):
    say('mutants')
    code, output = stream(['tools/testing/mutants.sh'])
    killed, lived = len(re.findall(r'\bkilled by\b', output)), len(re.findall(r'\bSURVIVED\b', output))
    tally.add(killed, max(lived, int(code != 0)), 'mutants')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--asan', dest='variant', action='store_const', const='asan', default='release')
    parser.add_argument('--tsan', dest='variant', action='store_const', const='tsan')
    parser.add_argument('--mutants', action='store_true')
    parser.add_argument('--long', action='store_true')
    parser.add_argument('--filter', default='')
    options = parser.parse_args()
    begun, tally = time.monotonic(), Tally()
    if options.mutants:
        mutants(tally)
    else:
        wanted = re.compile(options.filter)
        if wanted.search('structure'):
            check_sources('structure', 'check_structure', tally)
        folder = build(options.variant, tally)
        if folder:
            if options.variant == 'release' and wanted.search('lint'):
                check_sources('lint', 'lint', tally)
            if options.variant != 'tsan':
                meson_tests(folder, options, tally)
                if wanted.search('simulator'):
                    simulator(folder, options, tally)
            process_tests(folder, options, tally)
        if options.long and folder and wanted.search('adversaries'):
            adversaries(folder, tally)
        if options.variant == 'release' and wanted.search('containers'):
            containers(tally)
        if options.variant == 'release' and wanted.search('packages'):
            packages(tally)
        if options.long and wanted.search('fresh machine'):
            fresh_machine(tally)
    for name in tally.skipped:
        print(f'skipped: {name}')
    for name in tally.names:
        print(f'failed: {name}')
    say(f'{time.monotonic() - begun:.0f} s')
    print(f'{tally.passed} passed, {tally.failed} failed', flush=True)
    return 1 if tally.failed or not tally.passed else 0


if __name__ == '__main__':
    sys.exit(main())
