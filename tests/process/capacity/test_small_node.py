"""Fills a node of 512 MiB with each thing that a client can create (docs/limits.md, "What clients can create").

The node has the settings that docs/sizing.md gives. Each row of the tables below gets a new node.
"""
import contextlib
import dataclasses
import pathlib
import re
import resource
import select
from collections.abc import Callable, Iterator

from harness import CALM, ROOT, SANITIZER, Cluster, Node, Skip, retry, wait_for, wait_raised
from resp import Client, RespError, encode
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

KIB, MIB = 1 << 10, 1 << 20
CAP_BYTES = 512 * MIB
ONE_KIND_BYTES = 300 * MIB  # One kind must leave room for the others.
HOUR = 3_600_000
CLOSED = 'closed'
Command = tuple[str | int, ...]


@dataclasses.dataclass
class Kind:
    """Describes how to create one kind of thing, and what the client sees at its limit."""

    create: Callable[[int], list[Command]]  # returns the commands that create the thing with this number
    count: int  # The limit must take effect before so many exist.
    refusal: str = ''  # the possible first words of the error, or CLOSED; empty if the node frees or withholds things instead
    setup: tuple[Command, ...] = ()  # Each connection sends these first.
    batch: int = 200  # the things that are sent in one pipeline
    per_connection: int = 1 << 30
    has_reply: bool = True  # This is false if the commands block or are queued.


def name(number: int, size: int = 1000) -> str:
    return f'{number}:'.ljust(size, 'x')


def short(number: int) -> str:
    return name(number, 120)


def long(number: int) -> str:
    return name(number, 16_000)


def consume(topic: str, group: str, consumer: str, *options: str | int) -> Command:
    return ('QUEUE.CONSUME', topic, 'GROUP', group, 'CONSUMER', consumer, *options)


def lock(resource_name: str, *options: str | int) -> Command:
    return ('LOCK.ACQUIRE', resource_name, 'EXCLUSIVE', 'TTL', HOUR, *options)


def blocking(command: Callable[[int], Command], count: int, pipeline: int, *setup: Command) -> Kind:
    return Kind(lambda i: [command(i)], count, f'{CLOSED} BUSY LIMIT OOM', setup, pipeline, pipeline, has_reply=False)


TOPIC = ('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
WIDE_TOPIC = ('QUEUE.CREATE', 'wide', 'PARTITIONS', 1024)
STREAM = (('XADD', 's', '*', 'f', 'v'), ('XGROUP', 'CREATE', 's', 'g', '$'))
KEYS = {
    'keys': Kind(lambda i: [('SET', i, name(i))], 300_000, 'OOM'),
    'elements': Kind(lambda i: [('HSET', 'hash', i, name(i))], 300_000, 'OOM'),
    'large_values': Kind(lambda i: [('SET', i, name(i, 4 * MIB))], 100, 'OOM', batch=1),
    'large_commands': Kind(lambda i: [('RPUSH', 'list', name(i, 4 * MIB))], 100, 'OOM', batch=1),
    'cached_copies': Kind(lambda i: [('GET', long(i))], 20_000),
    'fill_leases': Kind(lambda i: [('CACHE.LEASE', long(i), 'FILL', 600_000)], 20_000, 'OOM'),
    'key_fences': Kind(lambda i: [('SET', long(i), 'v', 'FENCE', name(i), 1), ('DEL', long(i))], 20_000),
    'cursors': Kind(lambda i: [('SCAN', 0, 'COUNT', 1, 'MATCH', long(i))], 20_000, setup=(('MSET', *range(200)),)),
}
STREAMS = {
    'streams': Kind(lambda i: [('XADD', long(i), '*', 'f', 'v')], 20_000, 'OOM'),
    # A read of both new and pending entries makes the node look the stream up, and cache its location.
    'deleted_streams': Kind(lambda i: [('XGROUP', 'CREATE', long(i), 'g', 0, 'MKSTREAM'),
                                       ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', long(i), 's', '>', 0),
                                       ('DEL', long(i))], 20_000, '', STREAM, batch=20),
    'stream_members': Kind(lambda i: [('QUEUE.JOIN', 's', 'GROUP', short(0), 'CONSUMER', short(i), 'TTL', HOUR)], 600_000, '', STREAM),
    'stream_groups': Kind(lambda i: [('XGROUP', 'CREATE', 's', long(i), 0)], 20_000, 'OOM', STREAM),
    'stream_consumers': Kind(lambda i: [('XGROUP', 'CREATECONSUMER', 's', 'g', long(i))], 20_000, 'OOM', STREAM),
    'pending_entries': Kind(lambda i: [('XGROUP', 'CREATE', 's', i, 0),
                                       ('EVAL', "return #redis.call('XREADGROUP', 'GROUP', ARGV[1], 'c', 'STREAMS', 's', '>')", 1, 's', i)],
                            2000, 'OOM', STREAM[:1] * 1000, batch=10),
}
QUEUES = {
    'topics': Kind(lambda i: [('QUEUE.CREATE', name(i), 'PARTITIONS', 1)], 90_000, 'OOM'),
    'wide_topics': Kind(lambda i: [('QUEUE.CREATE', i, 'PARTITIONS', 1024)], 1000, 'OOM'),
    'implicit_topics': Kind(lambda i: [('QUEUE.PUBLISH', name(i), 'm')], 90_000, 'OOM'),
    'consumer_groups': Kind(lambda i: [consume('wide', short(i), 'c')], 1000, 'LIMIT', (WIDE_TOPIC,), batch=20),
    'consumers': Kind(lambda i: [('QUEUE.JOIN', 'topic', 'GROUP', i % 900, 'CONSUMER', short(i), 'TTL', HOUR, 'SHARED')],
                      300_000, 'LIMIT', (TOPIC,)),
    'wide_consumers': Kind(lambda i: [consume('wide', str(i % 4), short(i), 'MAXPOLL', HOUR, 'SHARED')], 20_000, 'LIMIT', (WIDE_TOPIC,)),
    'delayed_messages': Kind(lambda i: [('QUEUE.PUBLISHBATCH', 'topic', 500, *'m' * 500, 'DELAY', HOUR)], 4000, 'OOM', (TOPIC,), batch=4),
    'unacknowledged_messages': Kind(lambda i: [('QUEUE.PUBLISHBATCH', i % 20, 500, *'m' * 500),
                                               consume(str(i % 20), 'g', 'c', 'COUNT', 500, 'VISIBILITY', HOUR)], 3000, batch=1),
    'dead_letters': Kind(lambda i: [('QUEUE.PUBLISHBATCH', 'topic', 500, *'m' * 500), consume('topic', 'g', 'c', 'COUNT', 500)],
                         2000, 'OOM', ((*TOPIC, 'MAXDELIVER', 1, 'VISIBILITY', 10),), batch=1),
    'message_ids': Kind(lambda i: [('QUEUE.PUBLISHBATCH', 'topic', 500, *'m' * 500, 'ID', short(i))], 400, '', (TOPIC,), batch=4),
    'topic_fences': Kind(lambda i: [('QUEUE.PUBLISH', 'topic', 'm', 'FENCE', name(i), 1)], 20_000, '', (TOPIC,)),
}
LOCKS = {
    'locks': Kind(lambda i: [lock(name(i), 'META', name(i, 4 * KIB))], 60_000, 'OOM'),
    'shared_holders': Kind(lambda i: [('LOCK.ACQUIRE', i % 200, 'SHARED', 'TTL', HOUR, 'META', name(i, 4 * KIB))], 60_000, 'OOM'),
    'expired_locks': Kind(lambda i: [('LOCK.ACQUIRE', name(i), 'EXCLUSIVE', 'TTL', 10, 'IDEM', short(i))], 150_000),
    'sessions': Kind(lambda i: [('SESSION.CREATE', 'TTL', HOUR, 'NAME', short(i))], 1_001_000, 'OOM'),
}
BLOCKED_COMMANDS = {
    'blocked_pops': blocking(lambda i: ('BLPOP', *(long(i * 30 + k) for k in range(30)), 0), 600, 1),
    'blocked_stream_reads': blocking(lambda i: ('XREAD', 'BLOCK', 0, 'STREAMS', *(long(i * 30 + k) for k in range(30)), *'$' * 30), 600, 1),
    'blocked_consumers': blocking(lambda i: consume(name(i % 100), 'g', 'c', 'BLOCK', HOUR), 90_000, 100),
    'lock_waiters': blocking(lambda i: lock('held', 'WAIT', HOUR, 'META', name(i, 4 * KIB)), 60_000, 100, lock('held', 'OWNER', 'first')),
    'lock_observers': blocking(lambda i: ('LOCK.OBSERVE', name(i), 'CHANGED', 0, 'WAIT', HOUR), 70_000, 500),
    'fill_waiters': blocking(lambda i: ('CACHE.LEASE', name(i % 500), 'FILL', 600_000, 'WAIT', 600_000), 450_000, 500),
}
CONNECTIONS = {
    'named_connections': Kind(lambda i: [('CLIENT', 'SETNAME', long(i))], 1100, f'ERR {CLOSED}', batch=1, per_connection=1),
    'finished_pipelines': Kind(lambda i: [('DEL', 'k'), *[('ECHO', name(0, 600))] * 900], 900, batch=1, per_connection=1),
    'channels': Kind(lambda i: [('SUBSCRIBE', long(i))], 20_000, CLOSED, batch=20),
    'shard_channels': Kind(lambda i: [('SSUBSCRIBE', long(i))], 20_000, CLOSED, batch=20),
    'patterns': Kind(lambda i: [('PSUBSCRIBE', long(i) + '*')], 20_000, f'LIMIT {CLOSED}', batch=20),
    'watched_keys': Kind(lambda i: [('WATCH', long(i))], 20_000, f'LIMIT {CLOSED}'),
    'queued_commands': Kind(lambda i: [('SET', i, long(i))], 20_000, f'LIMIT {CLOSED}', (('MULTI',),), has_reply=False),
    'lock_watches': Kind(lambda i: [('LOCK.WATCH', name(i))], 300_000, CLOSED, per_connection=1000),
    'tracked_keys': Kind(lambda i: [('MGET', *range(i % 10 * 1000, i % 10 * 1000 + 1000))], 500, '',
                         (('CLIENT', 'TRACKING', 'ON'),), batch=10, per_connection=10),
    'tracking_prefixes': Kind(lambda i: [('CLIENT', 'TRACKING', 'ON', 'BCAST', 'PREFIX', long(i))], 20_000, CLOSED, batch=100, per_connection=100),
}
SERVER_TABLES = {
    'loaded_scripts': Kind(lambda i: [('SCRIPT', 'LOAD', f'return #"{name(i, 500_000)}"')], 600, batch=1),
    'evaluated_scripts': Kind(lambda i: [('EVAL', f'return #"{name(i, 500_000)}"', 1, 'k')], 600, batch=1),
    'denied_scripts': Kind(lambda i: [('SCRIPT', 'DENY', f'{i:040}')], 200, 'ERR'),
    'users': Kind(lambda i: [('ACL', 'SETUSER', short(i), *(f'~{name(k)}' for k in range(20)))], 100, 'LIMIT', batch=1),
    'access_log': Kind(lambda i: [('EVAL', "redis.pcall('GET', ARGV[1])", 0, long(i))], 20_000, '',
                       (('ACL', 'SETUSER', 'narrow', 'on', 'nopass', '+@all', '~k'), ('AUTH', 'narrow', 'any'))),
    'slow_log': Kind(lambda i: [('EXISTS', *[name(i, 128)] * 31)], 80_000, '',
                     (('CONFIG', 'SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 1 << 30),)),
}


def documented_settings() -> dict[str, str]:
    section = pathlib.Path(ROOT, 'docs/sizing.md').read_text('utf-8').split('### A node of 512 MiB')[1]
    return dict(re.findall(r'^(\w+)=(\w+)$', section.split('```')[1], re.M))


def peak_bytes(node: Node) -> int:
    status = pathlib.Path(f'/proc/{node.proc.pid}/status').read_text('ascii')
    return int(re.findall(r'VmHWM:\s+(\d+)', status)[0]) * KIB


@contextlib.contextmanager
def small_node(**changes: str) -> Iterator[Node]:
    """Yields a node whose allocations fail at the cap. Afterwards the node must restart under that cap, with its data."""
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    settings = {**CALM, 'REQUEST_TIMEOUT': '60s', **documented_settings(), **changes}
    with Cluster(1, env=settings, wrapper=['prlimit', f'--data={CAP_BYTES}']) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client() as client:
            retry(client.cmd, 'SET', 'marker', 'kept')
        yield node
        assert node.alive()
        node.kill()
        node.start()
        wait_for('the restart', lambda: not node.alive() or node.ready(), 120)
        with node.client(timeout=60) as client:
            assert retry(client.cmd, 'GET', 'marker') == 'kept'
        print(f'peak after the restart: {peak_bytes(node) // MIB} MiB')


def first_error(replies: bytes) -> str:
    found = re.search(rb'\n-([A-Z].*)\r', b'\n' + replies)
    return found[1].decode() if found else ''


def receive(client: Client) -> bytes:
    if received := client.sock.recv(MIB):
        return received
    raise ConnectionResetError


def exchange(client: Client, commands: list[Command], has_reply: bool) -> str:
    """Sends a pipeline, and returns its first error, if any. Parsing the other replies would take most of the time."""
    client.send(b''.join(encode(*command) for command in commands) + (encode('PING') if has_reply else b''))
    replies = b''
    while has_reply and b'+PONG\r\n' not in replies:
        replies += receive(client)
    return first_error(replies)


def late_refusal(clients: list[Client]) -> str:
    """Returns an error that one of the clients has received, or CLOSED if one was disconnected, without waiting."""
    poller = select.poll()
    by_descriptor = {client.sock.fileno(): client for client in clients}
    for descriptor in by_descriptor:
        poller.register(descriptor, select.POLLIN)
    try:
        return first_error(b'\n'.join(receive(by_descriptor[descriptor]) for descriptor, _ in poller.poll(0)))
    except ConnectionError:
        return CLOSED


def create_until_refused(node: Node, kind: Kind, connections: contextlib.ExitStack) -> str:
    """Returns the first refusal, if there is one."""
    clients: list[Client] = []
    for first in range(0, kind.count, kind.batch):
        if first % kind.per_connection == 0:
            clients.append(connections.enter_context(node.client(proto=3, timeout=60)))
            for command in kind.setup:
                clients[-1].cmd(*command)
        commands = [command for i in range(first, first + kind.batch) for command in kind.create(i)]
        if refusal := exchange(clients[-1], commands, kind.has_reply) or late_refusal(clients):
            return refusal
    return wait_for('a refusal', lambda: late_refusal(clients)) if kind.refusal else ''


def fill(node: Node, kind: Kind, connections: contextlib.ExitStack) -> None:
    try:
        refusal = create_until_refused(node, kind, connections)
    except RespError as error:
        refusal = error.text
    except ConnectionError:
        refusal = CLOSED
    assert node.alive()
    print(f'peak: {peak_bytes(node) // MIB} MiB; refusal: {refusal}')
    assert refusal.split(' ')[0] in kind.refusal.split(' '), refusal


def check(kinds: dict[str, Kind]) -> None:
    for title, kind in kinds.items():
        print(title)
        with contextlib.ExitStack() as connections, small_node() as node:
            fill(node, kind, connections)
            assert peak_bytes(node) < ONE_KIND_BYTES, title


def test_keys() -> None:
    check(KEYS)


def test_streams() -> None:
    check(STREAMS)


def test_queues() -> None:
    check(QUEUES)


def test_locks() -> None:
    check(LOCKS)


def test_blocked_commands() -> None:
    check(BLOCKED_COMMANDS)


def test_connections() -> None:
    check(CONNECTIONS)


def test_server_tables() -> None:
    check(SERVER_TABLES)


def test_all_budgets_at_once() -> None:
    with contextlib.ExitStack() as connections, small_node() as node:
        for kind in (SERVER_TABLES['loaded_scripts'], QUEUES['message_ids'], LOCKS['locks'], QUEUES['wide_topics'],
                     KEYS['keys'], CONNECTIONS['lock_watches']):
            fill(node, kind, connections)
