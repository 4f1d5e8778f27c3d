"""The steps of each tier of ./test. steps.py implements the kinds of step."""
import subprocess
import zlib
from dataclasses import replace

from builds import ASAN, RELEASE, TSAN, Build
from shell import ROOT
from steps import (JOBS, Adversaries, BareMachine, Canary, Costs, Fuzzers, Lint, Mutants, Processes, RegressionSeeds, Script, Seeds, ServerScript, Step,
                   Structure, ToolTest, Unit)

LAST_RELEASE = 'd033241'
# With all kinds of fault at once, a cluster of this size would hardly get to serve a request.
LARGE_CLUSTER = ('--nodes 50 --groups 100 --partitions 10000 --clients 32 --work both --seconds 10 --ample --operators add,remove '
                 '--only crash,power_node,net_partition,net_isolate,pause,shutdown,client_retry,client_dies')
OLD_DATA = '--old-data tests/sim/images --seconds 15'
# The simulator's options, and the number of seeds in each tier. From 500 seeds on, it also checks that every kind of fault has occurred.
SEED_COLUMNS = ('quick', 'default', 'extended', 'full', 'asan', 'long')
SEEDS = {
    'simulator-mixed':             ('',                                (4, 8, 42, 600, 60, 50000)),
    'simulator-cache':             ('--work cache',                    (4, 6, 24, 600, 60, 50000)),
    'simulator-transactions':      ('--work transactions',             (2, 3, 9, 150, 15, 12500)),
    'simulator-streams':           ('--work streams',                  (2, 3, 12, 75, 7, 6250)),
    'simulator-keyspace':          ('--work keyspace',                 (2, 4, 12, 300, 20, 12500)),
    'simulator-keyspace-pbft':     ('--work keyspace --consensus pbft', (1, 2, 2, 80, 5, 3000)),
    'simulator-keyspace-upgrade':  ('--work keyspace --on op_upgrade', (0, 1, 5, 100, 6, 5000)),
    'simulator-queues-upgrade':    ('--work queues --on op_upgrade', (0, 1, 4, 100, 6, 5000)),
    'simulator-old-data':          (f'{OLD_DATA} --work all',          (0, 12, 12, 240, 12, 6000)),
    'simulator-old-data-pbft':     (f'{OLD_DATA} --work all --consensus pbft', (0, 4, 12, 160, 8, 4000)),
    'simulator-old-data-keyspace': (f'{OLD_DATA} --work collections',  (0, 0, 4, 60, 4, 2000)),
    'simulator-old-data-streams':  (f'{OLD_DATA} --work streams',      (0, 0, 4, 60, 4, 2000)),
    'simulator-collections':       ('--work collections',              (2, 3, 6, 300, 20, 12500)),
    'simulator-collections-pbft':  ('--work collections --consensus pbft', (1, 1, 2, 80, 5, 3000)),
    'simulator-collections-upgrade': ('--work collections --on op_upgrade', (0, 1, 5, 100, 6, 5000)),
    'simulator-collections-upgrade-pbft': ('--work collections --consensus pbft --on op_upgrade', (0, 0, 2, 20, 2, 1000)),
    'simulator-collections-calm':  ('--work collections --only client_dies,client_flood,client_split,op_snapshot --operators none',
                                    (0, 1, 1, 30, 2, 1000)),
    'simulator-replies':           ('--work replies',                  (1, 4, 8, 100, 6, 4000)),
    'simulator-replies-pbft':      ('--work replies --consensus pbft', (0, 1, 2, 24, 2, 1000)),
    'simulator-jobs':              ('--scenario jobs --seconds 15',    (0, 2, 4, 100, 4, 4000)),
    'simulator-jobs-pbft':         ('--scenario jobs --seconds 15 --consensus pbft', (0, 1, 2, 24, 2, 1000)),
    'simulator-limits':            ('--scenario limits --seconds 15',  (0, 2, 4, 100, 4, 4000)),
    'simulator-limits-pbft':       ('--scenario limits --seconds 15 --consensus pbft', (0, 1, 2, 24, 2, 1000)),
    'simulator-limits-gateways':   ('--scenario limits --seconds 15 --gateways', (0, 0, 2, 24, 2, 1000)),
    'simulator-outcomes':          ('--scenario outcomes --seconds 10', (0, 3, 6, 300, 6, 9000)),
    'simulator-outcomes-pbft':     ('--scenario outcomes --seconds 10 --consensus pbft', (0, 0, 3, 60, 3, 2000)),
    'simulator-outcomes-gateways': ('--scenario outcomes --seconds 10 --gateways', (0, 0, 3, 60, 3, 2000)),
    'simulator-outcomes-recovery': ('--scenario outcomes --seconds 15 --recovery --nodes 3 --on wipe,op_snapshot', (0, 0, 1, 60, 2, 2000)),
    'simulator-outcomes-upgrade':  ('--scenario outcomes --seconds 20 --on op_upgrade', (0, 0, 0, 40, 2, 1000)),
    'simulator-release-order':     ('--scenario release-order --seconds 8', (0, 0, 6, 200, 4, 4000)),
    'simulator-release-gateways':  ('--scenario release-order --seconds 8 --gateways', (0, 0, 2, 60, 2, 1000)),
    'simulator-mixed-order':       ('--scenario mixed-order --seconds 8', (0, 3, 9, 200, 4, 4000)),
    'simulator-mixed-gateways':    ('--scenario mixed-order --seconds 8 --gateways', (0, 0, 3, 60, 2, 1000)),
    'simulator-read-order':        ('--scenario read-order --seconds 4', (0, 0, 3, 60, 2, 1000)),
    'simulator-greedy':            ('--scenario greedy',               (0, 3, 8, 132, 4, 4000)),
    'simulator-greedy-pbft':       ('--scenario greedy --consensus pbft', (0, 1, 3, 44, 2, 1000)),
    'simulator-greedy-gateways':   ('--scenario greedy --gateways',    (0, 0, 1, 22, 1, 400)),
    'simulator-gateway-link':      ('--scenario gateway-link',         (0, 1, 6, 100, 4, 2000)),
    'simulator-gateway-link-five': ('--scenario gateway-link --nodes 5', (0, 0, 1, 20, 1, 400)),
    'simulator-gateway-members':   ('--scenario gateway-members',      (0, 1, 5, 60, 3, 1000)),
    'simulator-gateway-outage':    ('--scenario gateway-outage --seconds 4', (0, 0, 6, 60, 3, 1000)),
    'simulator-gateway-removal':   ('--scenario gateway-members --seconds 323', (0, 0, 0, 4, 0, 50)),
    'simulator-replies-gateways':  ('--work replies --gateways',       (0, 1, 3, 40, 2, 1000)),
    'simulator-pbft':              ('--consensus pbft',                (2, 6, 14, 500, 30, 25000)),
    'simulator-layouts':           ('--work keyspace --types --lite',  (0, 2, 3, 60, 6, 2500)),
    'simulator-layouts-upgrade':   ('--work streams --types --lite --on op_upgrade', (0, 2, 5, 60, 6, 2500)),
    'simulator-watches':           ('--work queues --nodes 5 --groups 14 --partitions 150', (0, 1, 1, 60, 4, 2500)),
    'simulator-recovery':          ('--recovery --work queues --nodes 3 --on wipe,disk_flip', (0, 2, 4, 200, 10, 5000)),
    'simulator-recovery-pbft':     ('--recovery --work queues --consensus pbft --nodes 4', (0, 1, 2, 100, 5, 2000)),
    'simulator-gateways':          ('--gateways --work all',           (0, 2, 6, 200, 10, 12500)),
    'simulator-gateways-collections': ('--gateways --work collections', (1, 2, 4, 200, 10, 12500)),
    'simulator-gateway-tracking':  ('--scenario gateway-tracking',     (0, 1, 9, 60, 2, 1000)),
    'simulator-gateway-timers':    ('--scenario gateway-timers',       (0, 0, 4, 60, 2, 1000)),
    'simulator-gateway-waiters':   ('--scenario gateway-waiters',      (0, 1, 3, 40, 1, 1000)),
    'simulator-gateway-copies':    ('--scenario gateway-copies --seconds 4', (0, 2, 12, 300, 4, 6000)),
    'simulator-gateway-delays':    ('--scenario gateway-delays --seconds 4', (0, 0, 7, 42, 2, 400)),
    'simulator-gateways-cache':    ('--gateways --copies --work cache', (0, 1, 4, 200, 4, 4000)),
    'simulator-gateways-streams':  ('--gateways --work streams',       (0, 0, 3, 30, 2, 2500)),
    'simulator-gateways-transactions': ('--gateways --work transactions', (0, 0, 4, 50, 3, 2500)),
    'simulator-gateways-unwell':   ('--gateways --unwell any --lite --seconds 23', (0, 0, 1, 64, 2, 1600)),
    'simulator-two-voters':        ('--work locks --lite --operators remove --on wipe --off op_upgrade', (0, 0, 5, 100, 10, 400)),
    'simulator-large':             (LARGE_CLUSTER,                       (0, 0, 0, 2, 0, 50)),
    'simulator-steady':            ('--costs --nodes 5 --partitions 1000', (0, 1, 0, 2, 1, 0)),
    'simulator-unwell':            ('--unwell any --lite --seconds 23', (0, 4, 4, 256, 16, 6400)),
    'simulator-unwell-pbft':       ('--unwell any --lite --seconds 23 --consensus pbft', (0, 2, 2, 144, 4, 3600)),
    'simulator-unwell-lies':       ('--unwell lies --consensus pbft',  (0, 1, 1, 32, 2, 800)),
    'simulator-diverged-leader':   ('--work locks --diverge leader',   (0, 2, 2, 10, 10, 0)),
    'simulator-diverged-follower': ('--work locks --diverge follower', (0, 2, 2, 10, 10, 0)),
}
ADVERSARY_SEEDS = 10000
# Long runs are split into this many parts, so that each takes less than an hour on two cores.
SEED_PARTS, ADVERSARY_PARTS, ASAN_PARTS, TSAN_PARTS = 10, 4, 2, 6
# A part runs its fuzz targets one after another. Four targets leave it 20 minutes for the build.
FUZZ_SECONDS, FUZZ_PARTS = 600, 8

# Only --full sanitizes the other unit tests.
SANITIZED_UNITS_IN_CI = (r'communication/|rdb/|storage/(?!store log_read)|nodes/.*(consum|block|stream|wait|publish)|'
                         r'fuzz/corpus_(binary|client|http|json|log|pbft|peer_frames|raft|rdb|resp|snapshot)')

LARGEST_SIZES = {'SYN_FULL': '1'}
SANITIZER_OPTIONS = {'ASAN_OPTIONS': 'detect_leaks=1:abort_on_error=0', 'UBSAN_OPTIONS': 'halt_on_error=1:print_stacktrace=1'}
# A sanitized node needs several times the CPU, so fewer tests than usual keep the cores busy. More would starve the nodes.
SANITIZED_PROCESSES = f'--tier full --jobs {min(2 * int(JOBS), 16)}'


def seeds(column: str, build: Build = RELEASE, part: int = 1, parts: int = 1) -> list[Step]:
    """Returns the steps for one column of SEEDS, or for one of several equal parts of it."""
    steps: list[Step] = []
    for name, (options, row) in SEEDS.items():
        counts = dict(zip(SEED_COLUMNS, row, strict=True))
        if count := counts[column] // parts:
            earlier = counts['default'] if column == 'extended' else (part - 1) * count
            steps.append(Seeds(name, options, count, first=earlier + 1, build=build, standalone=column == 'quick' or build != RELEASE))
    return steps


def new_seeds() -> list[Step]:
    """Returns seeds that differ from commit to commit, for the workloads that the long runs search too."""
    commit = subprocess.run('git rev-parse HEAD', shell=True, cwd=ROOT, capture_output=True, check=False).stdout
    first = 10 ** 7 + zlib.crc32(commit) % 10 ** 6 * 1000
    counts = {name: row[SEED_COLUMNS.index('full')] // 4 for name, (_, row) in SEEDS.items() if row[SEED_COLUMNS.index('long')]}
    return [Seeds(name.replace('simulator', 'new-seeds'), SEEDS[name][0], count, first) for name, count in counts.items() if count]


def simulator(column: str, build: Build = RELEASE) -> list[Step]:
    standalone = build != RELEASE
    return [RegressionSeeds('simulator-regressions', build=build, standalone=standalone), *seeds(column, build),
            Canary('simulator-canary', build=build, standalone=standalone)]


def bare_debian(release: str) -> list[Step]:
    """Returns the steps that run the tour and build the package on a bare Debian, with each compiler."""
    def step(name: str, setup: str, compiler: str, *command: str) -> Step:
        prepare = f'tools/setup.sh {setup}' + (' clang' if compiler == 'clang' else '')
        machine = ('tools/fresh-machine.sh', '--release', release, '--prepare', prepare, '.', '--')
        return BareMachine(f'{name}-{compiler}', (*machine, 'env', f'CC={compiler}', *command), needs=('process',))
    return [each for compiler in ('gcc', 'clang')
            for each in (step('demo', 'run', compiler, './run', 'demo'), step('package', 'package', compiler, 'tools/package.sh', '/tmp/package'))]


def in_mode(mode: str, steps: list[Step]) -> list[Step]:
    return [replace(step, mode=mode) for step in steps]


LINT: list[Step] = [
    Structure('structure'),
    ToolTest('structure-selftest', ('tools/lint/check_structure_test.py',)),
    ToolTest('layers-selftest', ('tools/lint/structure_layers_test.py',)),
    ToolTest('versions-selftest', ('tools/lint/structure_versions_test.py',)),
    ToolTest('runner-selftest', ('tools/testing/runner_test.py',)),
    Lint('lint', since=LAST_RELEASE),
    ToolTest('lint-selftest', ('tools/lint/lint_test.py',), needs=('lint',)),
]

QUICK: list[Step] = [
    Unit('unit', tier='default'),
    *seeds('quick'),
]

# This tier must end within 5 minutes on a bare machine with two cores, including its build but not its installations.
DEFAULT: list[Step] = [
    Unit('unit', tier='default'),
    *seeds('default'),
    Processes('process', '--tier default', needs=('drivers', 'prometheus', 'helm')),
    Processes('process-pbft', '--tier default --consensus pbft --having pbft_in_ci', needs=('drivers',)),
]

EXTENDED: list[Step] = [
    Unit('unit', tier='extended'),
    *simulator('extended'),
    Processes('process', '--tier extended',
              needs=('drivers', 'more-drivers', 'frameworks', 'recent-python', 'prometheus', 'helm', 'site', 'wheel', 'debhelper')),
    Processes('process-pbft', '--tier extended --consensus pbft --having pbft_in_ci', needs=('drivers',)),
]

BROWSER: list[Step] = [Processes('browser', '--tier browser', needs=('browser',), mode='--browser')]

FULL: list[Step] = [
    *(replace(step, since='') if isinstance(step, Lint) else step for step in LINT),
    Unit('unit'),
    *simulator('full'),
    *new_seeds(),
    Costs('simulator-costs'),
    Processes('process', '--tier full'),
    Processes('process-pbft', '--tier full --consensus pbft'),
    Processes('process-beside', f'--tier full --having beside --beside {LAST_RELEASE}'),
    Script('containers', ('tools/testing/engine.sh', 'tests/containers/e2e.py'), needs=('process', 'drivers'), passes=r'^containers: .*: good, '),
    Script('packages', ('tests/packages/e2e.py',), needs=('process', 'package', 'lintian'), passes=r'^packages: .*: good, '),
]

ASAN_UNIT = Unit('unit', slow=20, env=SANITIZER_OPTIONS, build=ASAN)
ASAN_IN_PROCESS: list[Step] = [ASAN_UNIT, *simulator('asan', ASAN)]
ASAN_IN_CI: list[Step] = [replace(ASAN_UNIT, sanitized_only=True, matching=SANITIZED_UNITS_IN_CI), *seeds('quick', ASAN)]
# --full ends with these steps, unless it has a filter. Only --asan sanitizes the slow unit tests, which take longer than all others.
FULL_SANITIZED = in_mode('--asan', [replace(ASAN_UNIT, sanitized_only=True), *seeds('quick', ASAN)])
ASAN_PROCESSES = Processes('process', SANITIZED_PROCESSES, slow=4, env=SANITIZER_OPTIONS, build=ASAN)
TSAN_PROCESSES = Processes('process', SANITIZED_PROCESSES, slow=4, build=TSAN)

# The tiers, by the option of ./test that selects them.
TIERS: dict[str, list[Step]] = {
    'quick': QUICK,
    'default': DEFAULT,
    'lint': LINT,
    'browser': BROWSER,
    'extended': EXTENDED,
    'sanitized': in_mode('--sanitized', ASAN_IN_CI),
    'full': FULL,
    'asan': in_mode('--asan', [*ASAN_IN_PROCESS, ASAN_PROCESSES]),
    'tsan': in_mode('--tsan', [TSAN_PROCESSES]),
    'mutants': in_mode('--mutants', [Mutants('mutants')]),
}

# The CPU minutes that each tier of CI may take without any cache. Only 'default' includes the optimised build.
# A run reports an excess but does not fail, because machines differ. Move tests to --full instead of raising a budget.
BUDGET_MINUTES = {'default': 25, 'lint': 6, 'browser': 2, 'extended': 26, 'sanitized': 13}

# The parts of ./test --long, each with its description for --help.
LONG: dict[str, tuple[str, list[Step]]] = {
    **{f'seeds-{part}': ('simulator seeds of every workload', seeds('long', part=part, parts=SEED_PARTS)) for part in range(1, SEED_PARTS + 1)},
    **{f'adversaries-{part + 1}': ('seeds for each kind of faulty PBFT replica',
                                   [Adversaries('adversaries', ADVERSARY_SEEDS // ADVERSARY_PARTS, first=part * ADVERSARY_SEEDS // ADVERSARY_PARTS + 1)])
       for part in range(ADVERSARY_PARTS)},
    'large-unit': ('unit tests with tables filled to their limits (12 GB of memory)', [Unit('unit', slow=10, env=LARGEST_SIZES)]),
    'large-raft': ('process tests at their largest sizes, on disk', [Processes('process', '--tier full', env=LARGEST_SIZES)]),
    'large-pbft': ('the same under PBFT', [Processes('process-pbft', '--tier full --consensus pbft', env=LARGEST_SIZES)]),
    'large-drill': ('the recovery drill with 1 GB of data (14 GB of memory, 30 GB of disk)',
                    [ServerScript('drill', ('env', 'SYN_DRILL_MB=1024', 'PYTHONPATH=tests/process', 'python3', '-m', 'backups.test_drill'),
                                  needs=('process', 'drivers'))]),
    'redis': ('process tests on nodes that store their state in Redis', [Processes('process-redis', '--tier full --store redis', env=LARGEST_SIZES)]),
    'tls': ('process tests over TLS', [Processes('process-tls', '--tier full --tls')]),
    'kubernetes': ('the Helm chart against a Kubernetes API server (needs root)', [Processes('process-kubernetes', '--tier long --jobs 2')]),
    'soak': ('30 minutes of faults on a busy cluster with 7 GB of data (15 GB of memory, 80 GB of disk)',
             [ServerScript('soak', ('tests/process/soak.py',), needs=('process', 'drivers'), passes=r'^soak: passed$')]),
    'asan-unit': ('unit tests and seeds under AddressSanitizer and UndefinedBehaviorSanitizer', ASAN_IN_PROCESS),
    **{f'asan-process-{part}': ('process tests under the same sanitizers', [replace(ASAN_PROCESSES, part=part, parts=ASAN_PARTS)])
       for part in range(1, ASAN_PARTS + 1)},
    **{f'tsan-{part}': ('process tests under ThreadSanitizer', [replace(TSAN_PROCESSES, part=part, parts=TSAN_PARTS)]) for part in range(1, TSAN_PARTS + 1)},
    **{f'fuzz-{part}': ('ten minutes of libFuzzer for each target', [Fuzzers('fuzz', FUZZ_SECONDS, part, FUZZ_PARTS)])
       for part in range(1, FUZZ_PARTS + 1)},
    'mutants': ('known faults, planted one at a time; a test must catch each', [Mutants('mutants')]),
    'archives': ('the tarballs of both architectures, each as a cluster in a root without libraries (needs root)',
                 [BareMachine('archives', ('tests/packages/archives.py',), needs=('process', 'drivers', 'cross', 'archive'), passes=r'^packages: .*: good, ')]),
    'arm64': ('the arm64 build under qemu-user: its results beside those of x86-64, and mixed clusters',
              [ServerScript('arm64', ('tests/arm64/run.py',), needs=('process', 'cross'), passes=r'^arm64: \S+ passed$')]),
    'debian-12': ('./run demo and the package on a bare Debian 12, with gcc and with clang (needs root)', bare_debian('bookworm')),
    'debian-13': ('the same on Debian 13', bare_debian('trixie')),
}


def budget_minutes(names: list[str]) -> int:
    """Returns the CPU minutes that these tiers may take together, or 0 if one of them has no budget."""
    return sum(BUDGET_MINUTES[name] for name in set(names)) if BUDGET_MINUTES.keys() >= set(names) else 0


def long_steps(name: str) -> list[Step]:
    """Returns the steps of the long part with this name, of all parts whose name starts with 'NAME-', or of 'all' parts."""
    parts = [part for part in LONG if name in ('all', part) or part.startswith(f'{name}-')]
    return [step for part in parts for step in in_mode(f'--long {part}', LONG[part][1])]
