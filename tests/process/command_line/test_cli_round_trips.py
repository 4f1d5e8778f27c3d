"""Counts the round trips of the commands that move many messages or keys."""
import contextlib
import os
import pathlib
import select
import socket
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

from harness import BINARY, CALM, SLOW, Cluster, free_port, wait_for, wait_raised
from resp import Client, as_map
from support.import_support import pipeline, run_import
from traits import traits

TRAITS = traits(tier='extended')


@contextlib.contextmanager
def one_node(sharded: bool = False) -> Iterator[tuple[Cluster, Client]]:
    with Cluster(1, env=CALM, sharded=sharded) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            yield cluster, client


def read_pipeline(pid: int, connection: socket.socket) -> bytes:
    """Returns all that a process sends before it sleeps or ends. The result is empty if it has disconnected."""
    requests, stat = b'', pathlib.Path(f'/proc/{pid}/stat')
    while True:
        waits = stat.read_text().rpartition(') ')[2][0] in 'SZ'
        if select.select([connection], [], [], 0 if waits else 0.001)[0]:
            if not (data := connection.recv(1 << 20)):
                return requests
            requests += data
        elif waits:
            return requests


def round_trips(cluster: Cluster, *words: object, on_request: Callable[[bytes], None] = lambda _: None,
                scans_values: bool = True, **streams: Any) -> list[bytes]:
    """Runs a command through a relay, and returns the requests of each round trip.

    Without `scans_values`, the node refuses SCAN with WITHVALUES, as one of an older release does."""
    port, trips = free_port(), []
    command = [BINARY, *map(str, words), '--nodes', f'127.0.0.1:{port}', '--timeout', '60s']
    with socket.create_server(('127.0.0.1', port)) as listener, subprocess.Popen(command, **streams) as process:
        while process.poll() is None:
            if not select.select([listener], [], [], 0.01)[0]:
                continue
            with listener.accept()[0] as client, socket.create_connection(('127.0.0.1', cluster.nodes[0].resp)) as node:
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while True:
                    if node in select.select([client, node], [], [])[0]:
                        client.sendall(node.recv(1 << 20))
                    elif requests := read_pipeline(process.pid, client):
                        trips.append(requests)
                        on_request(requests)
                        node.sendall(requests if scans_values else requests.replace(b'WITHVALUES', b'NOT-OPTION'))
                    else:
                        break
    assert process.returncode == 0
    return trips


def test_a_shared_consumer_takes_batches_only_for_a_file() -> None:
    with one_node() as (cluster, client):
        client.cmd('QUEUE.CREATE', 'orders', 'MAXAGE', 600000)
        pipeline(client, [('QUEUE.PUBLISH', 'orders', i) for i in range(300)])
        path, saved = pathlib.Path(cluster.base, 'out'), []
        consume = ('queue', 'consume', 'orders', '--shared', '--block', '30s', '--group')

        def check_saved(requests: bytes) -> None:
            if b'QUEUE.ACK' in requests:
                saved.append(int(requests[1:].partition(b'\r')[0]) - len(('QUEUE.ACK', 'orders', 'GROUP', 'file')))
                assert len(path.read_text().split()) == sum(saved)

        with path.open('w') as out:
            assert len(round_trips(cluster, *consume, 'file', '--count', 300, stdout=out, on_request=check_saved)) <= 20
        assert sum(saved) == 300 and sorted(map(int, path.read_text().split())) == list(range(300))
        trips = round_trips(cluster, *consume, 'pipe', '--count', 5, stdout=subprocess.PIPE)
        assert sum(b'QUEUE.CONSUME' in requests for requests in trips) == 5


def test_a_consumer_takes_larger_batches_for_a_file_than_for_a_pipe() -> None:
    def claims(group: str, out: Any) -> int:
        trips = round_trips(cluster, 'queue', 'consume', 'orders', '--group', group, '--count', 1000, stdout=out)
        return sum(b'QUEUE.CONSUME' in requests for requests in trips)

    with one_node() as (cluster, client):
        client.cmd('QUEUE.CREATE', 'orders', 'PARTITIONS', 1, 'MAXAGE', 600000)
        pipeline(client, [('QUEUE.PUBLISH', 'orders', i) for i in range(1000)])
        path = pathlib.Path(cluster.base, 'out')
        with path.open('w') as out:
            assert claims('file', out) < 10 <= claims('pipe', subprocess.DEVNULL)
        assert path.read_text().split() == [str(i) for i in range(1000)]


def test_import_does_not_visit_empty_databases() -> None:
    with one_node() as (cluster, client):
        path = pathlib.Path(cluster.base, 'out.rdb')
        client.cmd('SET', 'key', 'value')
        round_trips(cluster, 'export', path, stdout=subprocess.DEVNULL)
        client.cmd('FLUSHALL')
        assert len(round_trips(cluster, 'import', path, stdout=subprocess.DEVNULL)) < 16
        assert client.cmd('GET', 'key') == 'value'


def test_publish_sends_whole_batches() -> None:
    def batches(*options: object, **arguments: Any) -> list[int]:
        trips = round_trips(cluster, 'queue', 'publish', 'orders', '--quiet', *options, **arguments)
        return [requests.count(b'QUEUE.PUBLISH') for requests in trips if b'QUEUE.PUBLISH' in requests]

    def write_the_rest(requests: bytes) -> None:
        if b'QUEUE.PUBLISH' in requests and not writer.closed:
            with writer:
                assert writer.write(line * 1000) == len(line) * 1000

    with one_node() as (cluster, _):
        path, line = pathlib.Path(cluster.base, 'in'), b'x' * 999 + b'\n'
        path.write_bytes(line * 1500)
        assert batches('--file', path) == [512, 512, 476]
        read_end, write_end = os.pipe2(os.O_CLOEXEC)
        os.set_blocking(write_end, False)
        with open(read_end, 'rb') as reader, open(write_end, 'wb', buffering=0) as writer:
            writer.write(line * 40)
            assert batches(stdin=reader, on_request=write_the_rest) == [40, 512, 488]


def test_publish_does_not_hold_a_line_back() -> None:
    with one_node() as (cluster, client):
        client.cmd('QUEUE.CREATE', 'orders')
        command = [BINARY, 'queue', 'publish', 'orders', '--quiet', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}']
        with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as process:
            assert process.stdin is not None
            for text, payload in ((b'one\ntw', 'one'), (b'o\n', 'two')):
                process.stdin.write(text)
                got = wait_for('the line', lambda: client.cmd('QUEUE.CONSUME', 'orders', 'GROUP', 'g', 'CONSUMER', 'c'))
                assert as_map(got[0])['payload'] == payload
            process.stdin.close()
            assert process.wait(30 * SLOW) == 0


def test_export_reads_thousands_of_strings_at_once() -> None:
    with one_node() as (cluster, client), one_node() as (other, _):
        for start in range(0, 20000, 1000):
            client.cmd('MSET', *(word for i in range(start, start + 1000) for word in (f'key:{i}', 'v' * 50)))
        path = pathlib.Path(cluster.base, 'out.rdb')
        trips = round_trips(cluster, 'export', path, stdout=subprocess.DEVNULL)
        assert len(trips) <= 40 and not any(b'\r\nkey:' in requests for requests in trips)
        assert '20000 copied' in run_import(str(path), other).stdout
        content = path.read_bytes()
        trips = round_trips(cluster, 'export', path, scans_values=False, stdout=subprocess.DEVNULL)
        assert len(trips) <= 100 and sum(requests.count(b'\r\nkey:') for requests in trips) <= 20000 * 4.5
        assert sum(b'EXEC' in requests for requests in trips) > 10  # A transaction makes no cached copies.
        assert len(path.read_bytes()) == len(content)


def check_other_values_among_short_strings(sharded: bool, scans_values: bool = False) -> None:
    """Without `scans_values`, the keys of database 0 make the export expect short strings in database 9."""
    with one_node(sharded) as (cluster, client), one_node() as (other, copy):
        strings = {f'of {length}': 'x' * length for length in (0, 1, 1023, 1024, 1025)}
        pipeline(client, [*(('SET', i, i) for i in range(100)), ('SELECT', 9), ('RPUSH', 'list', 'item'),
                          *(('SET', key, value, 'EX', 3600) for key, value in strings.items())])
        path = pathlib.Path(cluster.base, 'out.rdb')
        trips = round_trips(cluster, 'export', path, scans_values=scans_values, stdout=subprocess.DEVNULL)
        assert scans_values or b'GETRANGE\r\n$4\r\nlist' in b''.join(trips)
        run_import(str(path), other)
        assert copy.cmd('MGET', *range(100)) == [str(i) for i in range(100)]
        copy.cmd('SELECT', 9)
        assert copy.cmd('MGET', *strings) == list(strings.values()) and copy.cmd('LRANGE', 'list', 0, -1) == ['item']
        assert all(copy.cmd('TTL', key) > 3000 for key in strings)


def test_export_reads_other_values_among_short_strings() -> None:
    check_other_values_among_short_strings(sharded=False)


def test_export_reads_the_values_that_scan_leaves_out() -> None:
    check_other_values_among_short_strings(sharded=False, scans_values=True)


def test_export_reads_short_strings_where_transactions_are_refused() -> None:
    check_other_values_among_short_strings(sharded=True)
