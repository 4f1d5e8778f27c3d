"""Runs programs that use libsynaxis, and causes the faults that they must survive."""
import contextlib
import os
import pathlib
import queue
import shlex
import shutil
import signal
import subprocess
import threading

from harness import BINARY, PBFT, ROOT, SANITIZER, SLOW, Cluster, Skip, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import as_map

BUILD = os.path.dirname(os.path.abspath(BINARY))
FAULTS = ('kill', 'freeze', 'partition')


def addresses(*places):
    """Returns the address list for these nodes and relays."""
    return ','.join(f"127.0.0.1:{getattr(place, 'resp', None) or place.port}" for place in places)


@contextlib.contextmanager
def single_node(**options):
    """Yields a node, and a plain client with which a test checks what the library has done."""
    with Cluster(1, **options) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client(3) as client:
            yield cluster.nodes[0], client


@contextlib.contextmanager
def faulty_cluster():
    """Yields a cluster that tolerates one fault()."""
    with ProxiedCluster(4 if PBFT else 3) as cluster:
        wait_raised(cluster)
        yield cluster


def leader_first(cluster):
    """Returns the nodes, beginning with the one that leads the keys and locks of database 0."""
    with cluster.all[0].client() as client:
        name = cluster.leader().name if PBFT else wait_for('a leader', lambda: as_map(client.cmd('CACHE.STATE', 'any'))['home'])
    return sorted(cluster.all, key=lambda node: node.name != name)


def freeze(process):
    """Stops a child process, and waits until all its threads have stopped."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED)


@contextlib.contextmanager
def fault(cluster, node, kind):
    """Causes one of FAULTS, and repairs it at the end. A partition cuts the node off from its peers, but not from clients."""
    begin, end = {'kill': (node.kill, node.start),
                  'freeze': (lambda: freeze(node.proc), lambda: node.signal(signal.SIGCONT)),
                  'partition': (lambda: cluster.proxy.isolate(node.name), cluster.proxy.heal)}[kind]
    begin()
    yield
    end()
    cluster.wait_ready()


def waiters(client, name):
    return len(client.cmd('LOCK.INFO', name)['waiters'])


class Driver:
    """Runs tests/client/driver.c. As a context manager, it checks that the program ends cleanly."""

    def __init__(self, *places, options='', stderr=None):
        self.process = subprocess.Popen([os.path.join(BUILD, 'tests/client/driver')], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=stderr, text=True)
        self.results, self.events = queue.SimpleQueue(), queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()
        if places:
            self.ok(f'connect {addresses(*places)} {options}')

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            self.process.kill()
        self.process.stdin.close()
        assert self.process.wait(60 * SLOW) in (0, -signal.SIGKILL), f'the driver ended with {self.process.returncode}'

    def _read(self):
        for line in self.process.stdout:
            (self.events if line.startswith('!') else self.results).put(line.removeprefix('!').rstrip('\n'))
        for lines in self.results, self.events:
            lines.put('the driver has ended')

    def send(self, call):
        print(call, file=self.process.stdin, flush=True)

    def result(self, status='OK'):
        """Waits for the result of a call, which must begin with `status`. Returns the rest of it."""
        line = self.results.get(timeout=60 * SLOW)
        assert line.startswith(status + ' '), f'expected {status}, got {line}'
        return line[len(status) + 1:]

    def ok(self, call):
        return self.expect('OK', call)

    def expect(self, status, call):
        self.send(call)
        return self.result(status)

    def status(self, call):
        """Makes a call that may fail, and returns its status."""
        self.send(call)
        return self.results.get(timeout=60 * SLOW).split()[0]

    def event(self):
        """Waits for the next line that a callback prints."""
        return self.events.get(timeout=60 * SLOW)

    def stop(self):
        """Sets the stop flag of the running call."""
        self.process.send_signal(signal.SIGUSR1)


def output(*words, **options):
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, check=True, **options).stdout


def install_library(folder):
    """Installs the header, libsynaxis.so and libsynaxis.a under `folder`. Returns the environment that finds them."""
    if SANITIZER:
        raise Skip('an ordinary program cannot link a library that is built with a sanitizer')
    root = pathlib.Path(folder, 'installed')
    output('meson', 'install', '-C', BUILD, '--no-rebuild', '--tags', 'library,devel', '--destdir', root)
    return library_environment(root)


def library_environment(root):
    """Returns the environment in which pkg-config and the loader find a library that is installed under `root`."""
    [description] = pathlib.Path(root).rglob('synaxis.pc')
    return {'PATH': os.environ['PATH'], 'PKG_CONFIG_SYSROOT_DIR': str(root), 'PKG_CONFIG_PATH': str(description.parent),
            'LD_LIBRARY_PATH': str(description.parent.parent)}


def build_shop(folder, env, static=False, examples=f'{ROOT}/examples'):
    """Builds a copy of examples/shop.c in `folder`, as docs/c-client.md says. Returns the program's path."""
    flags = output('pkg-config', '--cflags', '--libs', *['--static'] * static, 'synaxis', env=env)
    flags = flags.replace('-lsynaxis', '-l:libsynaxis.a') if static else flags
    program = os.path.join(folder, 'shop-static' if static else 'shop')
    shutil.copy(os.path.join(examples, 'shop.c'), folder)
    output('cc', '-Wall', '-Werror', '-o', program, 'shop.c', *shlex.split(flags), cwd=folder, env=env)
    return program
