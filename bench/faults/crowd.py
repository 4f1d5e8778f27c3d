"""Generates the background load of bench/faults/crowd.sh until it is killed.

Usage: crowd.py HOST:PORT,HOST:PORT,HOST:PORT

The constant load:
  - 1,000 readers hold a lock that 64 writers wait for.
  - A chain of lock waits has 24 steps, and each step doubles the number of paths in the wait-for graph.
  - 300 clients are idle.

The loads that run in rotation:
  - 50 clients each request 50 values of 1 MB and do not read the replies.
  - One client sends an MGET of 1,000 keys of 10 KB, and a pipeline of 100 GETs of 100 KB.
  - One client queries topics that do not exist, each with a new name.
"""
import itertools
import os
import socket
import sys
import time

MEGABYTE = os.urandom(1_000_000)
READERS, WRITERS, STEPS, IDLE = 1000, 64, 24, 300


class Client:
    def __init__(self, address: str) -> None:
        host, port = address.rsplit(':', 1)
        self.socket = socket.create_connection((host, int(port)), 120)
        self.replies = self.socket.makefile('rb', 1 << 16)

    def send(self, *commands: bytes) -> None:
        self.socket.sendall(b''.join(commands))

    def skip_reply(self) -> None:
        line = self.replies.readline()
        if not line:
            raise ConnectionError('closed by the server')
        if line[:1] in b'*%' and line[1:2] != b'-':
            for _ in range(int(line[1:]) * (2 if line[:1] == b'%' else 1)):
                self.skip_reply()
        elif line[:1] == b'$' and line[1:2] != b'-':
            self.replies.read(int(line[1:]) + 2)

    def call(self, *commands: bytes) -> None:
        self.send(*commands)
        for _ in commands:
            self.skip_reply()

    def close(self) -> None:
        self.replies.close()
        self.socket.close()


def command(*words: str | bytes) -> bytes:
    raw = [word if isinstance(word, bytes) else word.encode() for word in words]
    return b'*%d\r\n' % len(raw) + b''.join(b'$%d\r\n%s\r\n' % (len(word), word) for word in raw)


def acquire(name: str, mode: str, owner: str, *options: str) -> bytes:
    return command('LOCK.ACQUIRE', name, mode, 'OWNER', owner, 'TTL', '86400000', *options)


def start_constant_load(nodes: list[str]) -> list[Client]:
    """Sets up the constant load, and returns the clients that hold locks, wait for locks or are idle."""
    one = Client(nodes[0])
    for begin in range(0, READERS, 100):
        one.call(*(acquire('read', 'SHARED', f'r{begin + i}') for i in range(100)))
    for step in range(STEPS + 1):
        one.call(*(acquire(f'step{step}', 'SHARED', f'{side}{step}') for side in 'ab'))
    crowd = [one] + [Client(nodes[i % 3]) for i in range(WRITERS + 2 * STEPS + IDLE)]
    waits = [acquire('read', 'EXCLUSIVE', f'w{i}', 'WAIT', '86400000') for i in range(WRITERS)]
    waits += [acquire(f'step{step + 1}', 'EXCLUSIVE', f'{side}{step}', 'WAIT', '86400000') for step in reversed(range(STEPS)) for side in 'ab']
    for client, wait in zip(crowd[1:], waits):
        client.send(wait)
        time.sleep(0.002)
    return crowd


def leave_unread(node: str, _turn: int) -> None:
    slow = [Client(node) for _ in range(50)]
    for client in slow:
        client.send(command('GET', 'big') * 50)
    time.sleep(2)
    for client in slow:
        client.close()


def request_large_replies(node: str, _turn: int) -> None:
    client = Client(node)
    client.call(command('MGET', *(f'small{i}' for i in range(1000))))
    client.call(*(command('GET', f'middle{i}') for i in range(100)))
    client.close()


def query_missing_topics(node: str, turn: int) -> None:
    client = Client(node)
    client.call(*(command('QUEUE.INFO', f'nobody{turn}.{i}') for i in range(2000)))
    client.close()


def main() -> None:
    nodes = sys.argv[1].split(',')
    crowd = start_constant_load(nodes)
    crowd[0].call(command('SET', 'big', MEGABYTE), *(command('SET', f'middle{i}', MEGABYTE[:100_000]) for i in range(100)))
    crowd[0].call(*(command('SET', f'small{i}', MEGABYTE[:10_000]) for i in range(1000)))
    print('gathered', len(crowd), 'clients', flush=True)
    for turn in itertools.count():
        for task in (leave_unread, request_large_replies, query_missing_topics):
            try:
                task(nodes[turn % 3], turn)
            except OSError as e:
                print('turn', turn, 'was cut off:', e, flush=True)


if __name__ == '__main__':
    main()
