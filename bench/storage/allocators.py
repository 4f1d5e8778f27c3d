#!/usr/bin/env python3
"""Compares memory allocators: starts one node with each, loads keys, runs FLUSHALL, and watches the idle nodes.

The program must be built with -Djemalloc=false, so that LD_PRELOAD decides which allocator it uses.
"""
import argparse
import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..'))
from bench.common.tables import print_header, print_row  # noqa: E402

ALLOCATORS: dict[str, dict[str, str]] = {
    'glibc': {},
    'jemalloc, defaults': {'LD_PRELOAD': 'libjemalloc.so.2'},
    'jemalloc, tuned': {'LD_PRELOAD': 'libjemalloc.so.2',
                        'MALLOC_CONF': 'background_thread:true,max_background_threads:1,narenas:4,dirty_decay_ms:2000'},
    'mimalloc, defaults': {'LD_PRELOAD': 'libmimalloc.so.2'},
    'mimalloc, tuned': {'LD_PRELOAD': 'libmimalloc.so.2', 'MIMALLOC_PAGE_RESET': '1', 'MIMALLOC_DECOMMIT_DELAY': '0'},
}


class Node:
    """A cluster of one node, and one connection to it."""

    def __init__(self, binary: str, port: int, env: dict[str, str], stack: contextlib.ExitStack) -> None:
        self.port = port
        settings = {'DATA_DIR': stack.enter_context(tempfile.TemporaryDirectory()), 'RESP_PORT': str(port),
                    'PEER_PORT': str(port + 1), 'NODE_PORT': str(port + 2)}
        self.process = stack.enter_context(subprocess.Popen([binary, 'server'], env={**settings, **env}, stderr=subprocess.DEVNULL))
        stack.callback(self.process.kill)
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                self.connection = stack.enter_context(socket.create_connection(('127.0.0.1', port)))
                break
            if self.process.poll() is not None:
                raise SystemExit(f'the node on port {port} did not start')
            time.sleep(0.05)

    def milliseconds_for(self, command: bytes) -> float:
        began = time.monotonic()
        self.connection.sendall(command + b'\r\n')
        if not (reply := self.connection.recv(1024)).startswith(b'+'):
            raise SystemExit(f'{command!r} failed: {reply!r}')
        return (time.monotonic() - began) * 1000

    def resident_mib(self) -> int:
        with open(f'/proc/{self.process.pid}/statm') as stream:
            return int(stream.read().split()[1]) * os.sysconf('SC_PAGESIZE') >> 20

    def cpu_seconds(self) -> float:
        with open(f'/proc/{self.process.pid}/stat') as stream:
            return sum(map(int, stream.read().split()[13:15])) / os.sysconf('SC_CLK_TCK')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('binary')
    parser.add_argument('--keys', type=int, default=2_000_000)
    parser.add_argument('--value-bytes', type=int, default=100)
    parser.add_argument('--port', type=int, default=17379)
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        nodes = {name: Node(args.binary, args.port + 3 * i, env, stack) for i, (name, env) in enumerate(ALLOCATORS.items())}
        for node in nodes.values():
            subprocess.run(['redis-benchmark', '-p', str(node.port), '-P', '64', '-n', str(args.keys), '-r', '2000000000',
                            '-d', str(args.value_bytes), '-t', 'set'], check=True, stdout=subprocess.DEVNULL)
        time.sleep(3)
        loaded = {name: (node.cpu_seconds(), node.resident_mib()) for name, node in nodes.items()}
        longest = {name: node.milliseconds_for(b'FLUSHALL') for name, node in nodes.items()}
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            longest = {name: max(longest[name], node.milliseconds_for(b'PING')) for name, node in nodes.items()}
            time.sleep(0.002)
        print_header('allocator', 'CPU time of the load', 'loaded', '30 s after FLUSHALL', 'slowest reply')
        for name, node in nodes.items():
            print_row(name, f'{loaded[name][0]:.1f} s', f'{loaded[name][1]} MiB', f'{node.resident_mib()} MiB', f'{longest[name]:.0f} ms')


if __name__ == '__main__':
    main()
