"""Measures write amplification: the bytes that a node writes to disk for each byte that clients store.

Usage: written.py [MB ...]
       written.py --running PORT PID,... new|again

SYNAXIS names the binary, and BENCH_TMP a directory on a real disk. The figures are in docs/internals/benchmarks.md,
"Bytes written". With --running, the script measures one load of speed.sh on servers that are already running, and
prints the result as JSON.
"""
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common import measured  # noqa: E402

VALUE_BYTES = 100_000
WINDOW = 16
OVERWRITE_PASSES = 4
SMALL_KEYS, SMALL_VALUE_BYTES, SMALL_WINDOW = 10_000, 1000, 512
RUNNING_BYTES = 200_000_000
Command = list[bytes]


class Server:
    """A client's view of one or more server processes, which it reaches at one port."""

    def __init__(self, port: int, pids: list[int]) -> None:
        self.port, self.pids = port, pids

    def wait_until_it_answers(self) -> float:
        """Waits until the node accepts a write, and returns the seconds that this took."""
        began = time.monotonic()
        while True:
            try:
                self.client = socket.create_connection(('127.0.0.1', self.port), 600)
                self.replies = self.client.makefile('rb', 1 << 16)
                if not self.call([b'SET', b'ready', b'1']).startswith(b'-'):
                    return time.monotonic() - began
            except OSError:
                pass
            time.sleep(0.05)

    def send(self, words: Command) -> None:
        self.client.sendall(b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(w), w) for w in words))

    def reply(self) -> bytes:
        line = self.replies.readline()
        if line.startswith(b'$'):
            self.replies.read(int(line[1:]) + 2)
        return line

    def call(self, words: Command) -> bytes:
        self.send(words)
        return self.reply()

    def written(self) -> int:
        """Returns the mean of the bytes that the processes and their finished children have written."""
        return sum(proc_field(pid, 'io', 'write_bytes') for pid in self.pids) // len(self.pids)


class Node(Server):
    def __init__(self, directory: str) -> None:
        port = free_ports(3)[0]
        env = dict(os.environ, RESP_PORT=str(port), PEER_PORT=str(port + 1), NODE_PORT=str(port + 2), DATA_DIR=f'{directory}/data')
        with open(f'{directory}/log', 'ab') as log:
            self.process = subprocess.Popen([measured.path(), 'server'], env=env, stdout=log, stderr=log)
        super().__init__(port, [self.process.pid])

    def peak_mb(self) -> int:
        return proc_field(self.process.pid, 'status', 'VmHWM') // 1000

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


def proc_field(pid: int, file: str, name: str) -> int:
    with open(f'/proc/{pid}/{file}', encoding='ascii') as lines:
        return next(int(line.split()[1]) for line in lines if line.startswith(name))


def free_ports(n: int) -> range:
    while True:
        with socket.socket() as first:
            first.bind(('127.0.0.1', 0))
            port = first.getsockname()[1]
        try:
            for i in range(n):
                with socket.socket() as s:
                    s.bind(('127.0.0.1', port + i))
            return range(port, port + n)
        except OSError:
            continue


def send_all(node: Server, commands: Iterable[Command], window: int = WINDOW) -> tuple[int, int]:
    """Sends the commands with up to `window` of them in flight.

    Returns the bytes of values that the node accepted, and the bytes that it wrote until two seconds after the last
    reply.
    """
    before, taken, waiting = node.written(), 0, 0
    for command in commands:
        node.send(command)
        taken += len(command[-1])
        waiting += 1
        if waiting == window:
            expect_success(node)
            waiting -= 1
    for _ in range(waiting):
        expect_success(node)
    time.sleep(2)
    return taken, node.written() - before


def expect_success(node: Server) -> None:
    """Reads one reply, and exits if it is an error."""
    reply = node.reply()
    if reply.startswith(b'-'):
        sys.exit(f'refused: {reply.decode().strip()}')


def sets(n: int) -> Iterator[Command]:
    return ([b'SET', b'key:%d' % i, os.urandom(VALUE_BYTES)] for i in range(n))


def overwrites(n: int) -> Iterator[Command]:
    return ([b'SET', b'small:%d' % (i % SMALL_KEYS), os.urandom(SMALL_VALUE_BYTES)] for i in range(n))


def publishes(n: int) -> Iterator[Command]:
    return ([b'QUEUE.PUBLISH', b'topic', os.urandom(VALUE_BYTES)] for i in range(n))


def show(size: int, what: str, node: Node, given: tuple[int, int]) -> None:
    taken, written = given
    print(f'{size:6} MB  {what:22} {written / taken:5.2f} bytes written for a byte; peak memory {node.peak_mb()} MB', flush=True)


def measure(size: int, load: str) -> None:
    directory = tempfile.mkdtemp(dir=os.environ.get('BENCH_TMP', '/var/tmp'))
    n = size * 1_000_000 // VALUE_BYTES
    node = Node(directory)
    try:
        node.wait_until_it_answers()
        if load == 'cache':
            show(size, 'SET, new keys', node, send_all(node, sets(n)))
            # Snapshots are rare, so a single pass would see either none or a whole one.
            passes = (command for _ in range(OVERWRITE_PASSES) for command in sets(n))
            show(size, 'SET, all keys again', node, send_all(node, passes))
        else:
            show(size, 'QUEUE.PUBLISH', node, send_all(node, publishes(n)))
        node.process.kill()
        node.process.wait()
        node = Node(directory)
        print(f'{size:6} MB  start after a kill     {node.wait_until_it_answers():5.1f} s', flush=True)
    finally:
        node.stop()
        shutil.rmtree(directory)


def measure_running(port: str, pids: str, load: str) -> None:
    server = Server(int(port), [int(pid) for pid in pids.split(',')])
    server.wait_until_it_answers()
    if load == 'new':
        stored, written = send_all(server, sets(RUNNING_BYTES // VALUE_BYTES))
    else:
        stored, written = send_all(server, overwrites(RUNNING_BYTES // SMALL_VALUE_BYTES), SMALL_WINDOW)
    print(json.dumps({'stored_bytes': stored, 'written_bytes': written}))


def main() -> None:
    if sys.argv[1:2] == ['--running']:
        measure_running(*sys.argv[2:])
        return
    for size in [int(a) for a in sys.argv[1:]] or [200, 1200, 4000]:
        for load in ('cache', 'queue'):
            measure(size, load)


if __name__ == '__main__':
    main()
