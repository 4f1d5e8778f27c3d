"""Starts, watches and ends real Synaxis processes for one test.

A test is a function whose name begins with test_ and that takes nothing. It owns whatever it starts: nodes die with the test's
process (PR_SET_PDEATHSIG and the runner's process group), data directories go when it passes and are kept and named when it fails.
Nothing here sleeps for a result: every wait has a condition and a deadline.
"""
import contextlib
import ctypes
import fcntl
import http.client
import json
import os
import random
import re
import select
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time

from resp import TLS_BY_PORT, Client, RespError, as_map

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BINARY = os.environ.get('SYNAXIS', os.path.join(ROOT, 'build', 'synaxis'))
# Clusters of two programs: the earlier one, of the second node (run.py --beside).
BESIDE = os.environ.get('SYNAXIS_BESIDE')
# The same tests where nodes may lie (run.py --consensus pbft): each has its keys, and there are four where a test wants three or one, which knows its own.
PBFT = os.environ.get('SYNAXIS_CONSENSUS') == 'pbft'
# The same tests on nodes that keep their state in a Redis server (run.py --store redis), one for each cluster.
IN_REDIS = os.environ.get('SYNAXIS_STORE') == 'redis'
# The same tests by TLS (run.py --tls).
BY_TLS = os.environ.get('SYNAXIS_TLS') == '1'
# Sanitizer builds are several times slower; every deadline is stretched by this, none is a measurement.
SLOW = float(os.environ.get('SYN_TEST_SLOW', '1'))


def _sanitizer():
    with contextlib.suppress(OSError), open(BINARY, 'rb') as stream:
        if found := re.search(rb'lib([at]san)', stream.read()):
            return found[1].decode()
    return None


SANITIZER = _sanitizer()  # 'asan', 'tsan' or None
# Sanitizers add shadow memory and red zones, so bounds on memory are wider by this factor.
# ThreadSanitizer also writes the shadow of memory that the program allocates but never touches.
MEMORY_SLACK = {None: 1, 'asan': 5, 'tsan': 12}[SANITIZER]
# For tests of what happens while no leader changes: a busy machine holds a process up for longer than the default of 150 ms.
CALM = {'ELECTION_TIMEOUT_MIN': str(int(1000 * SLOW)), 'ELECTION_TIMEOUT_MAX': str(int(2000 * SLOW))}
# Settings for tests that any election would break. A leader keeps its place through a stall of two seconds.
NO_ELECTIONS = {'ELECTION_TIMEOUT_MIN': str(int(2500 * SLOW)), 'ELECTION_TIMEOUT_MAX': str(int(3500 * SLOW)), 'REQUEST_TIMEOUT': '60s'}
# Settings for tests that move many megabytes or run long commands, and that expect no timeout. Under a sanitizer,
# one such step can outlast the server's own timeouts. Other builds must manage with the defaults.
HEAVY = {**CALM, 'REQUEST_TIMEOUT': '60s', 'CLOCK_SLACK': '30s', 'TCP_USER_TIMEOUT': '10m'} if SANITIZER else {}
# Settings for tests that bound resident memory while a node allocates and frees much of it. By default, AddressSanitizer
# keeps 256 MB of freed blocks in quarantine. Other tests keep that default, because it detects more uses after free.
SMALL_QUARANTINE = {'ASAN_OPTIONS': os.environ.get('ASAN_OPTIONS', '') + ':quarantine_size_mb=4'} if SANITIZER == 'asan' else {}
RELEASE_VERSIONS = {'3d04532': 1, 'a027c02': 6, '68e3423': 8, 'f38ca02': 9, '0f1b047': 10, '5c298e9': 11, 'd033241': 12}  # the newest cluster version of each
FLOOR = 12  # the lowest cluster version that this program serves
REPORT_LINES_MAX = 60
BAD_LOG_WORDS = ('AddressSanitizer', 'ThreadSanitizer', 'runtime error:', 'LeakSanitizer', 'invariant broken')
RETRY_WORDS = ('LOADING', 'NOQUORUM', 'NOREPLICAS', 'TRYAGAIN', 'CLUSTERDOWN', 'BUSY')


class Skip(Exception):
    """Raised by a test that cannot run here; its text says why."""


def needs_one_program(why, since=float('inf')):
    """Skips the test beside a release whose cluster version is below `since`, and by default beside any release."""
    if BESIDE and _version_of(BESIDE) < since:
        raise Skip(f'an earlier release takes part: {why}')


def needs_raft(why):
    """For what docs/pbft.md refuses, or has otherwise: skipped where nodes may lie."""
    if PBFT:
        raise Skip(f'with CONSENSUS_TYPE=pbft {why}')


def needs_namespaces(why):
    """Skips the test unless this process can create mount, network and host name namespaces. Being root is not enough in a chroot or a container."""
    done = subprocess.run([os.path.join(ROOT, 'tools', 'testing', 'check-namespaces.sh')], capture_output=True, text=True, check=False)
    if done.returncode:
        raise Skip(f'{why}: {done.stdout.strip()}')


def pbft_settings(base, names):
    """The settings of each node beside its ports; its own private key is in its own directory."""
    made = os.path.join(base, 'keys')
    subprocess.run([BINARY, 'keygen', *names, '--out', made], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
    settings = {}
    for name in names:
        own = os.path.join(base, f'{name}.keys')
        os.mkdir(own, 0o700)
        for file in [f'{other}.pub' for other in names] + [f'{name}.key']:
            shutil.copy2(os.path.join(made, file), own)
        settings[name] = {'CONSENSUS_TYPE': 'pbft', 'PEER_KEYS': own}
    return settings


def tls_settings(base, names, host=None):
    """Issues certificates, which are also valid for `host`, and returns each node's TLS settings. The CA is base/tls/ca.crt."""
    made = os.path.join(base, 'tls')
    words = [f'{name}@{host}' if host else name for name in names]
    words += ['--rotate'] if any(os.path.exists(f'{made}/{name}.crt') for name in names) else []
    subprocess.run([BINARY, 'keygen', '--tls', *words, '--out', made], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
    return {name: {'TLS_CERT': f'{made}/{name}.crt', 'TLS_KEY': f'{made}/{name}.key', 'TLS_CA': f'{made}/ca.crt'} for name in names}


def wait_for(what, condition, timeout=20.0):
    """Polls condition() until it is true and returns its value; `what` names it when time is up."""
    deadline = time.monotonic() + timeout * SLOW
    last = None
    while time.monotonic() < deadline:
        try:
            value = condition()
            if value:
                return value
        except (OSError, RespError, http.client.HTTPException, ValueError) as error:
            last = error
        time.sleep(0.02)
    raise AssertionError(f'waited {timeout * SLOW:.0f} s for {what}' + (f' (last: {last!r})' if last else ''))


def blocked(node):
    """How many requests of a node's clients are under way: who has only sent one does not wait yet."""
    with node.client() as client:
        return int(re.search(r'pending_requests:(\d+)', client.cmd('INFO', 'clients'))[1])


def cluster_version(node):
    with node.client() as client:
        return int(re.search(r'cluster_version:(\d+)', client.cmd('INFO', 'server'))[1])


def _version_of(release):
    """Returns the cluster version of the clusters that a binary of released() creates."""
    return RELEASE_VERSIONS[os.path.basename(release).split('-')[1][:7]]


def wait_raised(cluster):
    """All nodes know that the cluster has the newest version of this program, or under --beside that of the earlier release."""
    def raised(node):
        with node.client() as client:
            newest = min(as_map(row)['newest_version'] for row in client.cmd('CLUSTER.NODES'))
        return cluster_version(node) in {newest, cluster.begun_at} - {1}
    for node in cluster.nodes:
        wait_for(f'{node.name} to know the version', lambda node=node: raised(node))


def read_terminal(screen, seconds=10.0):
    """All that a pseudo-terminal shows until nobody has its other end open any more: one read may bring only the first lines of it."""
    said, deadline = b'', time.monotonic() + seconds * SLOW
    while select.select([screen], [], [], max(deadline - time.monotonic(), 0))[0]:
        try:
            said += os.read(screen, 65536)
        except OSError:
            return said.decode('utf-8', 'replace')
    raise AssertionError(f'the terminal is still open after {seconds:g} s, and shows {said!r}')


def in_time(seconds, step):
    """For what a test must do before some time ends: step(seconds) with twice as many each time, until it took less than that; (seconds, its result).
    A step that took longer shows nothing, whatever came of it. Each must use names of its own."""
    while True:
        begun, failed = time.monotonic(), None
        try:
            result = step(seconds)
        except (AssertionError, RespError, IndexError) as error:
            failed = error
        if time.monotonic() - begun < seconds:
            if failed:
                raise failed
            return seconds, result
        assert seconds < 120, f'the machine never does in time what takes moments (last: {failed!r})'
        seconds *= 2


def expect_error(words, call, *args, **kwargs):
    """call(*args) must answer an error reply whose first word is one of words; returns its text."""
    try:
        reply = call(*args, **kwargs)
    except RespError as error:
        assert error.word in words.split(), f'expected -{words}, got -{error.text}'
        return error.text
    raise AssertionError(f'expected -{words}, got {reply!r}')


# Below the ephemeral range, so that no outgoing connection of the system takes a port between our probe and the bind.
_PORTS = range(20000, 32000)
# Byte n of it is locked by the test that took port n, until it ends: its nodes may not listen yet.
_taken = open(os.path.join(tempfile.gettempdir(), 'synaxis-test-ports'), 'ab')


_ours = set()  # taken by this process, whose locks do not exclude itself


def take_if_free(port):
    """Takes a port that nobody listens on and no test has taken, this one included."""
    if port in _ours:
        return False
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with contextlib.suppress(OSError):
            fcntl.lockf(_taken, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
            probe.bind(('127.0.0.1', port))
            _ours.add(port)
            return True
    return False


def free_port():
    for _ in _PORTS:
        port = random.SystemRandom().choice(_PORTS)
        if take_if_free(port):
            return port
    raise RuntimeError('no free port')


def take_port(port):
    """Waits until no other test has this port: for data that name it. Outside the range of free_port()."""
    fcntl.lockf(_taken, fcntl.LOCK_EX, 1, port)


@contextlib.contextmanager
def network_interfaces(changing):
    """Keeps tests that change the machine's network interfaces apart from those that need them unchanged.
    Chromium aborts its requests, even on loopback, when any address comes or goes (ERR_NETWORK_CHANGED)."""
    with open(os.path.join(tempfile.gettempdir(), 'synaxis-test-interfaces'), 'ab') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX if changing else fcntl.LOCK_SH)
        yield


def released(commit=''):
    """The binary of an earlier commit (default: the last release), built when it is not there yet."""
    done = subprocess.run([sys.executable, os.path.join(ROOT, 'tools', 'testing', 'released.py'), *commit.split()], capture_output=True, text=True, check=False)
    if done.returncode == 77:
        raise Skip(done.stderr.strip())
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def _die_with_parent():
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG


class Node:
    """One server process and its data directory; start() may be called again after it ended."""

    subcommand = 'server'

    def __init__(self, name, base, env, wrapper=()):
        self.name = name
        self.data = os.path.join(base, name)
        self.log_path = os.path.join(base, name + '.log')
        self.wrapper = list(wrapper)
        self.host = env.get('NODE_HOST', '127.0.0.1')
        self.resp, self.peer, self.http = (int(env[k]) for k in ('RESP_PORT', 'PEER_PORT', 'NODE_PORT'))
        self.env = {'DATA_DIR': self.data, **env}
        self.proc = None
        self.program = BINARY
        self.certified_host = None

    def _use_tls(self):
        """Gives the node a certificate for its current address, and makes every resp.Client of its port use TLS."""
        if self.certified_host != self.host:
            self.env.update(tls_settings(os.path.dirname(self.log_path), [self.name], self.host)[self.name])
            self.certified_host = self.host
        TLS_BY_PORT[self.resp] = self.tls

    def start(self, binary=None):
        if BY_TLS:
            self._use_tls()
        env = {k: v for k, v in os.environ.items() if k in ('PATH', 'HOME', 'LD_LIBRARY_PATH') or k.endswith('SAN_OPTIONS')}
        env.update(self.env)
        with open(self.log_path, 'ab') as log:
            self.proc = subprocess.Popen(self.wrapper + [binary or self.program, self.subcommand], env=env, stdin=subprocess.DEVNULL, stdout=log,
                                         stderr=log, preexec_fn=_die_with_parent)
        return self

    def signal(self, number):
        self.proc.send_signal(number)

    def freeze(self):
        """Sends SIGSTOP, and waits until all threads have stopped."""
        self.signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.proc.pid, os.WSTOPPED)

    def kill(self):
        """kill -9, and reaped."""
        if self.proc and self.proc.poll() is None:
            self.proc.kill()
            self.proc.wait()

    def terminate(self, timeout=10):
        """SIGTERM; returns the exit code."""
        self.signal(signal.SIGTERM)
        return self.wait(timeout)

    def wait(self, timeout=10):
        return self.proc.wait(timeout * SLOW)

    def alive(self):
        return self.proc is not None and self.proc.poll() is None

    def log(self):
        with open(self.log_path, encoding='utf-8', errors='replace') as stream:
            return stream.read()

    def fault_report(self):
        """Returns the start of the first sanitizer report or failed assertion in the log, or '' if there is none."""
        lines = self.log().splitlines() if os.path.exists(self.log_path) else []
        for i, line in enumerate(lines):
            if any(word in line for word in BAD_LOG_WORDS):
                return '\n'.join(lines[i:i + REPORT_LINES_MAX])
        return ''

    def client(self, proto=2, timeout=10.0):
        return Client(self.resp, host=self.host, proto=proto, timeout=timeout * SLOW, password=self.env.get('REQUIREPASS'), tls=self.tls())

    def tls(self):
        """How its clients speak TLS; None: they need none."""
        if not self.env.get('TLS_CERT') or self.env.get('TLS_PLAIN') in ('clients', 'all'):
            return None
        return ssl.create_default_context(cafile=self.env['TLS_CA'])

    def tls_options(self):
        """Returns the options that synaxis, redis-cli and redis-benchmark need to connect to this node."""
        return ['--tls', '--cacert', self.env['TLS_CA']] if self.tls() else []

    def http_connection(self, timeout=10.0):
        if tls := self.tls():
            return http.client.HTTPSConnection(self.host, self.http, timeout=timeout * SLOW, context=tls)
        return http.client.HTTPConnection(self.host, self.http, timeout=timeout * SLOW)

    def metric(self, name):
        """The sum over all labels of what /metrics says of a name, or of names that begin with it."""
        lines = self.request('GET', '/metrics')[1].splitlines()
        values = [float(line.rsplit(' ', 1)[1]) for line in lines if line.startswith(name)]
        # A family of counters has no series until something is counted, but it is always declared.
        if not values and not any(line.startswith('# TYPE ' + name.removesuffix('{')) for line in lines):
            raise ValueError(f'{self.name} has no metric {name}')
        return sum(values)

    def request(self, method, path, body=None, headers=None, timeout=10.0):
        """One HTTP request; (status, parsed JSON or text)."""
        door = self.http_connection(timeout)
        try:
            raw = json.dumps(body) if isinstance(body, (dict, list)) else body
            sent = dict(headers or {})
            if isinstance(body, (dict, list)):
                sent.setdefault('Content-Type', 'application/json')
            if 'REQUIREPASS' in self.env:
                sent.setdefault('Authorization', f"Bearer {self.env['REQUIREPASS']}")
            door.request(method, path, raw, sent)
            answer = door.getresponse()
            kind = answer.getheader('Content-Type', '')
            data = (answer.readline() if 'event-stream' in kind else answer.read()).decode('utf-8', 'replace')  # a stream has no end
            return answer.status, json.loads(data) if 'json' in kind else data
        finally:
            door.close()

    def ready(self):
        return self.alive() and self.request('GET', '/readyz', timeout=2)[0] == 200

    def raft(self):
        return self.request('GET', '/raft/state', timeout=2)[1]

    def refused(self, reason):
        """How often this node refused input for that reason (synaxis_refused_total)."""
        lines = self.request('GET', '/metrics')[1].splitlines()
        return sum(int(line.rsplit(' ', 1)[1]) for line in lines if line.startswith('synaxis_refused_total') and f'reason="{reason}"' in line)

    def memory_kib(self):
        with open(f'/proc/{self.proc.pid}/status', encoding='ascii') as stream:
            return next(int(line.split()[1]) for line in stream if line.startswith('VmRSS'))


class Cluster:
    """n nodes on loopback; a context manager that ends them all."""

    may_diverge = False  # True: the test plants a difference between replicas
    begun_at = None  # the cluster version, if the release of --beside has begun the cluster
    place = None  # the folder that has their data; None: where temporary files are

    def __init__(self, count=3, env=None, names=None, start=True, per_node=None, **options):
        self.base = tempfile.mkdtemp(prefix='synaxis-test-', dir=self.place)
        pbft, wanted = PBFT or options.get('pbft'), count
        if pbft and names is None:
            count = next(n for n in (4, 7, 10) if n >= count)
        ids = names or [f'n{i + 1}' for i in range(count)]
        proven = pbft_settings(self.base, ids) if pbft else {}
        if options.get('tls'):
            for name, settings in tls_settings(self.base, ids).items():
                proven.setdefault(name, {}).update(settings)
        self.redis = None
        if IN_REDIS and 'STATE_STORE' not in {**(env or {}), **((per_node or {}).get(ids[0], {}))}:
            from support.redis_state import RedisState
            self.redis = RedisState(self.base)
        env = {key: value for key, value in (env or {}).items() if not pbft or key not in ('GROUPS', 'REPLICATION_FACTOR', 'CACHE_WRITE_POLICY')}
        if options.get('sharded'):  # The test needs database 0 spread over several groups.
            env['KEYSPACE'] = 'sharded'
        peers = [free_port() for _ in ids]
        listed = options.get('listed') or (lambda name, port: f'{name}@127.0.0.1:{port}')
        members = ','.join(listed(name, port) for name, port in zip(ids, peers))
        self.all = []
        for name, peer in zip(ids, peers):
            settings = {**(self.redis.of_node(name) if self.redis else {}), 'NODE_ID': name, 'CLUSTER_NODES': members,
                        'RESP_PORT': str(free_port()), 'PEER_PORT': str(peer),
                        'NODE_PORT': str(free_port()), **env, **proven.get(name, {}), **((per_node or {}).get(name, {}))}
            self.all.append(Node(name, self.base, settings, wrapper=options.get('wrapper', ())))
        self.nodes = self.all[:wanted] if pbft and names is None else self.all
        if start:
            try:
                self.start()
            except BaseException as error:
                self.__exit__(type(error))
                raise

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        crashed = [n.name for n in self.all if n.proc and n.proc.poll() in (-signal.SIGABRT, -signal.SIGSEGV, -signal.SIGBUS)]
        for node in self.all:
            with contextlib.suppress(Exception):
                node.signal(signal.SIGCONT)
            node.kill()
        if self.redis:
            self.redis.kill()
        if kind not in (None, Skip) or crashed:
            for node in self.all:
                if os.path.exists(node.log_path):
                    print(f'--- {node.name} log ({node.log_path}), last lines')
                    print('\n'.join(node.log().splitlines()[-15:]))
            # The runner shows only the end of a long output, so the reports come last.
            for node in self.all:
                if report := node.fault_report():
                    print(f'--- {node.name} reported a fault\n{report}')
        elif kind is Skip:
            shutil.rmtree(self.base, ignore_errors=True)
        if kind is None:
            self.check_logs()
            assert not crashed, f'crashed: {crashed}'
            shutil.rmtree(self.base, ignore_errors=True)

    def check_logs(self):
        """A failed assertion or a sanitizer's report in any log fails the test even when clients saw nothing."""
        for node in self.all:
            assert not node.fault_report(), f'{node.name}: {node.fault_report()}'
            if os.path.exists(node.log_path):
                lines = node.log().splitlines()
                for i, line in enumerate(lines):
                    report = '\n'.join(lines[i:i + 30])
                    assert self.may_diverge or not re.search(r"state differs|states differ", line), f'{node.name}: {report}'

    def start(self):
        if BESIDE and not any(node.proc for node in self.all):
            self._begin_older()
        for node in self.all:
            if not node.alive():
                node.start()
        self.wait_ready()

    def _begin_older(self):
        """An earlier release begins the cluster; then all but the second node are upgraded. A single node is, too, and keeps the old cluster version."""
        for node in self.all:
            node.start(BESIDE)
        self.wait_ready()
        self.begun_at = _version_of(BESIDE)
        wait_raised(self)
        for node in self.all[1:2]:
            node.program = BESIDE
        for node in self.all:
            if node.program != BESIDE:
                node.terminate()
                node.start()
                self.wait_ready()

    def wait_ready(self, nodes=None):
        for node in nodes or self.all:
            wait_for(f'{node.name} to be ready', lambda node=node: node.ready() or self._must_live(node), 30)

    def wait_placed(self, factor=3):
        """Waits until replicas have stopped moving, and returns the set of each group's nodes.

        A new sharded cluster is ready before it has balanced its replicas (architecture.md, "Placement and membership").
        """
        def placement_at(node):
            with node.client() as client:
                rows = client.cmd('CLUSTER.GROUPS')
            return [{as_map(replica)['id'] for replica in as_map(row)['replicas']} for row in rows]

        def placed():
            first, *others = [placement_at(node) for node in self.all]
            loads = [sum(node.name in names for names in first) for node in self.all]
            # PBFT keeps the first placement.
            balanced = PBFT or (max(loads) - min(loads) <= 1 and all(len(names) == factor for names in first))
            return balanced and all(other == first for other in others) and first
        return wait_for('the replicas to be balanced', placed, 60)

    @staticmethod
    def _must_live(node):
        if node.proc is not None and node.proc.poll() is not None:
            raise AssertionError(f'{node.name} exited with {node.proc.returncode}: {node.log()[-400:]}')
        return False

    def leader(self, among=None):
        """The node that says it leads group 0; waits for one that a majority of the live nodes agrees on."""
        def look():
            states = {}
            for node in among or self.all:
                if node.alive():
                    with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
                        states[node.name] = node.raft()
            for node in self.all:
                agreed = [s for s in states.values() if s.get('leader') == node.name]
                if states.get(node.name, {}).get('role') == 'LEADER' and 2 * len(agreed) > len(self.all):
                    return node
            return None
        return wait_for('a leader of group 0', look, 20)

    def settle_leaders(self):
        """Moves each group's leadership to its preferred leader, and waits until all nodes know that leader.

        A new cluster does the same by itself three seconds after its elections, which can be in the middle of a test.
        """
        def transfers(node):
            with node.client() as client:
                return client.cmd('CLUSTER.REBALANCE')
        wait_for('the leaders to settle', lambda: PBFT or all(transfers(node) == 0 for node in self.all))

    def preferred_leader(self):
        """Waits until group 0 has the leader that it will keep, and returns that node."""
        self.settle_leaders()
        return self.leader()

    def followers(self):
        leader = self.leader()
        return [n for n in self.nodes if n is not leader]


def retry(call, *args, timeout=15.0, words=RETRY_WORDS):
    """Repeats a command while the answer says that it certainly was not done."""
    deadline = time.monotonic() + timeout * SLOW
    while True:
        try:
            return call(*args)
        except RespError as error:
            if error.word not in words or time.monotonic() > deadline:
                raise
            time.sleep(0.02)


def acquire(client, resource, *options, mode='EXCLUSIVE'):
    """LOCK.ACQUIRE as a dict, retried while there is no leader."""
    from resp import as_map
    return as_map(retry(client.cmd, 'LOCK.ACQUIRE', resource, mode, *options))
