"""Searches for requests that take more memory than docs/sizing.md states for a node of 512 MiB.

Each row of the command table is amplified (amplified_calls.py), and sent on large data in pipelines, transactions and
scripts, and by many clients at once. Each kind of waiter is woken in hundreds by one large write.
SYN_TEST_SEEDS=2-5 selects other seeds, and SYN_TEST_ROWS is a regular expression that selects commands.
"""
import contextlib
import dataclasses
import itertools
import os
import pathlib
import random
import re
import resource
import selectors
import socket
import time
from collections.abc import Callable, Iterable, Iterator

from capacity.amplified_calls import KIB, MIB, Amplifier, Words, arguments, describe, repetitions
from capacity.test_small_node import CAP_BYTES, HOUR, Command, documented_settings, peak_bytes
from harness import NO_ELECTIONS, PBFT, RETRY_WORDS, ROOT, SANITIZER, Cluster, Node, Skip, needs_one_program, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.command_table import Call, all_calls
from support.gateways import GatewayCluster
from support.memory import info
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

CLIENTS, PARTS = 500, 8
LARGE = 'x' * 1_000_000
# The settings that limit stored data, and the metrics that show their use.
STORES = {'CACHE_MEMORY': 'cache_memory_bytes', 'QUEUE_MEMORY': 'queue_memory_bytes', 'LOCK_MEMORY': 'lock_state_bytes', 'CACHE_SIZE': 'cache_bytes'}
# The allocator returns freed memory at once, so that resident memory is allocated memory. Long commands end sooner than usual.
SETTINGS = {**NO_ELECTIONS, 'MALLOC_CONF': 'dirty_decay_ms:0', 'WORK_CEILING': '200ms'}


def seeds() -> range:
    first, _, last = os.environ.get('SYN_TEST_SEEDS', '1').partition('-')
    return range(int(first), int(last or first) + 1)


def is_selected(name: str) -> bool:
    return re.search(os.environ.get('SYN_TEST_ROWS', ''), name) is not None


def documented_log_bytes() -> int:
    sizing = pathlib.Path(ROOT, 'docs/sizing.md').read_text('utf-8')
    return sum(map(int, re.findall(r'recent log entries.* (\d+) MiB, plus (\d+) MiB', sizing)[0])) * MIB


class Usage:
    """What a node holds at one moment, and how much it has written to its log."""

    def __init__(self, node: Node):
        metrics, settings = node.request('GET', '/metrics', timeout=120)[1], documented_settings()

        def metric(name: str) -> int:
            return int(sum(map(float, re.findall(rf'^synaxis_{name}(?:{{.*}})? (\S+)', metrics, re.M))))
        self.store_room = sum(max(int(settings[setting].removesuffix('mb')) * MIB - metric(name), 0) for setting, name in STORES.items())
        self.other = node.memory_kib() * KIB - sum(map(metric, STORES.values()))
        self.logged = metric('wal_bytes_total')


def peak_when_full(node: Node, before: Usage) -> int:
    """Returns the node's peak since `before`, plus the memory that its stores and its log may take but did not."""
    after = Usage(node)
    log_room = max(documented_log_bytes() - before.other - (after.logged - before.logged), 0)
    return peak_bytes(node) + min(before.store_room, after.store_room) + log_room


@dataclasses.dataclass
class Transfer:
    """What one connection has yet to send, and what it has received."""

    unsent: memoryview
    head: bytes = b''
    received: int = 0
    is_closed: bool = False

    def advance(self, sock: socket.socket, events: int, scratch: bytearray) -> None:
        try:
            if events & selectors.EVENT_WRITE:
                self.unsent = self.unsent[sock.send(self.unsent):]
            if events & selectors.EVENT_READ:
                count = sock.recv_into(scratch)
                self.head = self.head or bytes(scratch[:min(count, 100)])
                self.received, self.is_closed = self.received + count, count == 0
        except ConnectionError:
            self.is_closed = True


def exchange(connections: dict[socket.socket, bytes], enough: int, seconds: float) -> list[Transfer]:
    """Sends each connection's bytes, and reads until it is closed or has received `enough` bytes, or the time is up."""
    transfers = {sock: Transfer(memoryview(data)) for sock, data in connections.items()}
    scratch, deadline = bytearray(MIB), time.monotonic() + seconds
    with selectors.DefaultSelector() as selector:
        for sock in connections:
            sock.setblocking(False)
            selector.register(sock, selectors.EVENT_READ | selectors.EVENT_WRITE, transfers[sock])
        while selector.get_map() and time.monotonic() < deadline:
            for key, events in selector.select(0.1):
                key.data.advance(key.fileobj, events, scratch)
                if key.data.is_closed or key.data.received >= enough:
                    selector.unregister(key.fileobj)
                elif not key.data.unsent:
                    selector.modify(key.fileobj, selectors.EVENT_READ, key.data)
    return list(transfers.values())


class Bench:
    """A cluster of small nodes, a gateway, and the measurement of their peaks."""

    def __init__(self, cluster: GatewayCluster):
        self.cluster, self.members = cluster, cluster.all
        self.nodes = [*self.members, *cluster.gateways]
        self.entry = self.nodes[0]  # the node that receives the requests

    def run(self, *command: str | int):
        with self.members[0].client(timeout=120) as client:
            return retry(client.cmd, *command, timeout=120)

    def attempt(self, *command: str | int):
        with contextlib.suppress(RespError), self.members[0].client(timeout=120) as client:
            return client.cmd(*command)
        return None

    def send(self, requests: list[bytes], enough: int = 1 << 40) -> list[Transfer]:
        """Sends each request on a connection of its own, all at once. Some would return gigabytes, so reading ends early."""
        with contextlib.ExitStack() as stack:
            return exchange({stack.enter_context(self.entry.client()).sock: request + encode('QUIT') for request in requests}, enough, seconds=1)

    def accepts(self, words: Words) -> bool:
        head = self.send([encode(*arguments(words))], enough=1)[0].head
        return head != b'' and not re.match(rb'-(ERR|LIMIT|OOM|WRONGTYPE|NOGROUP)|(\*\d+\r\n)-LIMIT', head)

    def clear(self) -> None:
        self.run('FLUSHALL')
        for topic in self.run('QUEUE.LIST'):
            self.attempt('QUEUE.DELETE', as_map(topic)['topic'])

    @contextlib.contextmanager
    def measured(self, title: str) -> Iterator[None]:
        """Fails if a node ends during the block, stalls, or would have exceeded 512 MiB with its stores and its log full."""
        before = {node: Usage(node) for node in self.nodes}
        for node in self.nodes:
            pathlib.Path(f'/proc/{node.proc.pid}/clear_refs').write_text('5', 'ascii')  # This resets the peak.
        try:
            yield
            for node in self.nodes:
                with node.client(timeout=120) as client:
                    retry(client.cmd, 'DEL', 'absent', timeout=120, words=(*RETRY_WORDS, 'UNCERTAIN'))
        except OSError as error:
            raise AssertionError(f'{title}: a node has ended or stalled') from error
        peaks = {node.name: peak_when_full(node, before[node]) // MIB for node in self.nodes}
        print(f'{max(peaks.values())} MiB at {max(peaks, key=peaks.get)}: {title}, sent to {self.entry.name}', flush=True)
        assert max(peaks.values()) <= CAP_BYTES // MIB, title


@contextlib.contextmanager
def small_cluster(members: int, **changes: str) -> Iterator[Bench]:
    needs_one_program('it does not count all the memory of a request', since=13)
    if SANITIZER:
        raise Skip('a sanitizer needs more memory than the cap allows')
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    settings, cap = {**SETTINGS, **documented_settings(), **changes}, ['prlimit', f'--data={CAP_BYTES}', '--core=0']
    with GatewayCluster(members, settings, wrapper=cap) as cluster:
        wait_raised(cluster)
        if not PBFT:
            cluster.gateway(**{name: settings[name] for name in ('MALLOC_CONF', 'CLIENT_MEMORY', 'MAXCLIENTS', 'REQUEST_TIMEOUT')})
        yield Bench(cluster)


# --- Requests that once ended a node

BATCH = ('QUEUE.PUBLISHBATCH', 'mail', 1024, *['p'] * 1024, 'HEADER', 'template', 'v' * 60_000)


def replies_to(bench: Bench, title: str, commands: list[Command]) -> list:
    with bench.measured(title), bench.entry.client(timeout=120) as client:
        client.send(b''.join(encode(*command) for command in commands))
        return [client.read() for _ in commands]


@traits(tier='extended', pbft=True)
def test_a_transaction_that_keeps_replacing_a_large_set() -> None:
    with small_cluster(3, WORK_CEILING='5s') as bench:
        for i in range(15):
            bench.run('SADD', 'seen', *(f'{i}-{k}'.ljust(2500, 'v') for k in range(400)))
        replies = replies_to(bench, 'unions', [('MULTI',), *[('SUNIONSTORE', 'result', 'seen', 'other')] * 30, ('EXEC',)])
        assert replies[-1] == [6000] * 30


@traits(tier='extended')
def test_a_transaction_is_refused_before_its_queue_commands_are_expanded() -> None:
    with small_cluster(1) as bench:
        bench.run('QUEUE.CREATE', 'mail')
        acknowledge = ('QUEUE.ACK', 'mail', 'GROUP', 'g', *['1-1-0-85899345921'] * 10_000)
        for bench.entry in bench.nodes:
            for title, commands in ('batches', [BATCH] * 4), ('receipts', [acknowledge] * 30):
                *queued, result = replies_to(bench, title, [('MULTI',), *commands, ('EXEC',)])
                assert queued[-1].word == 'LIMIT' and result.word == 'EXECABORT', (queued[-1], result)


@traits(tier='extended')
def test_a_pipeline_of_batches_is_expanded_one_at_a_time() -> None:
    with small_cluster(1) as bench:
        replies = replies_to(bench, 'batches for a new topic', [BATCH] * 6)
        assert [sum(isinstance(message_id, bytes) for message_id in reply) for reply in replies] == [1024] * 6


@traits(tier='extended')
def test_a_leader_bounds_what_a_larger_gateway_asks_for() -> None:
    needs_raft('there are no gateways')
    with small_cluster(1) as bench:
        bench.run('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')
        for _ in range(40):
            bench.run('XADD', 's', '*', 'f', LARGE)
        with bench.cluster.gateway(CLIENT_MEMORY='512mb').client(proto=3, timeout=120) as client:
            counts = []
            while reply := client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>'):
                counts.append(len(reply['s']))
        assert sum(counts) == 40 and max(counts) * len(LARGE) <= 16 * MIB, counts


@traits(tier='extended')
def test_a_small_gateway_refuses_a_transaction_that_it_could_not_expand() -> None:
    needs_raft('there are no gateways')
    with small_cluster(1) as bench:
        bench.entry = bench.cluster.gateway(CLIENT_MEMORY='256mb', SCRIPT_MEMORY='64mb')  # These are its defaults with 512 MiB.
        _, *queued, result = replies_to(bench, 'batches', [('MULTI',), *[BATCH] * 3, ('EXEC',)])
        assert 'SCRIPT_MEMORY at this gateway' in queued[0].text and result.word == 'EXECABORT', (queued, result)


# --- Every row of the command table

# Each shape of large data is a number of elements and their size.
SHAPES = ((12, 1000 * KIB), (200, 60 * KIB), (20_000, 500), (60_000, 8))
FILLS = {'list': "'RPUSH', KEYS[1], v", 'set': "'SADD', KEYS[1], v", 'hash': "'HSET', KEYS[1], i, v", 'zset': "'ZADD', KEYS[1], i, v",
         'stream': "'XADD', KEYS[1], '*', 'f', v", 'topic': "'QUEUE.PUBLISH', KEYS[1], v, 'KEY', 'ann'"}
GROUP_TYPES = {'string': 'string', 'bitmap': 'string', 'list': 'list', 'set': 'set', 'hash': 'hash', 'sorted-set': 'zset', 'stream': 'stream'}
# The numbers of these commands are times or settings, which must not grow.
FIXED_NUMBERS = {'wait', 'waitaof', 'client|pause', 'config|set', 'lock.observe', 'queue.consume'}
# These commands are meant to end or change the cluster, so they get a surplus argument that makes them fail.
DISRUPTIVE = {'shutdown', 'cluster.add', 'cluster.remove', 'cluster.transfer'}


def store_large_data(bench: Bench, history: list[list[str]], types: dict[str, str], shape: tuple[int, int]) -> None:
    """Repeats the earlier examples that use the names in `types`, and then makes each name's value large."""
    bench.clear()
    for words in history:
        if types.keys() & set(words):
            bench.attempt(*words)
    count, size = shape
    for name, usual in types.items():
        kind = bench.run('TYPE', name)
        kind = usual if kind == 'none' or usual == 'topic' else kind
        if kind == 'string':
            bench.attempt('SETRANGE', name, size if count > 12 else count * size, 'x')
        elif kind == 'topic':
            bench.attempt('QUEUE.CREATE', name)
        if kind in FILLS:
            script = f"local pad = string.rep('x', ARGV[2]) for i = 1, ARGV[1] do local v = i .. pad redis.call({FILLS[kind]}) end"
            bench.attempt('EVAL', script, 1, name, count, size)


def types_of_names(bench: Bench, call: Call) -> dict[str, str]:
    """Maps the keys or the topic of a call to the type that the command expects."""
    command = call.name.split('|')[0]
    group = as_map(as_map(bench.run('COMMAND', 'DOCS', command))[command])['group']
    if group == 'queue':
        return dict.fromkeys(call.words[1:2], 'topic')
    return dict.fromkeys(bench.attempt('COMMAND', 'GETKEYS', *call.words) or [], GROUP_TYPES.get(group, 'set'))


def amplify(bench: Bench, call: Call, names: list[str], rng: random.Random) -> Words:
    if call.name in DISRUPTIVE:
        return Amplifier([*call.words, 'surplus' * 9000], bench.accepts, rng, 0).words
    amplifier = Amplifier(call.words, bench.accepts, rng, max_bytes=rng.choice((100 * KIB, 100 * KIB, MIB, 5 * MIB)))
    amplifier.add_options(call.syntax)
    if call.name not in FIXED_NUMBERS:
        amplifier.multiply_counts(call.syntax + ' ...' * call.open_ended)
        amplifier.multiply_numbers()
    amplifier.multiply_sizes(names)
    return amplifier.words


def forms_of(words: Words, rng: random.Random, most: int) -> dict[str, Callable[[], list[bytes]]]:
    """Returns the ways to repeat a call. Each builds what its clients send. WORK_CEILING or `most` limits the repetitions."""
    count = rng.choice((30, 1000))
    script = f'for i = 1, {count} do redis.pcall(unpack(ARGV)) end'
    return {
        'pipeline': lambda: [b''.join(repetitions(words, most, 40 * MIB))],
        f'transaction of {count}': lambda: [b''.join([encode('MULTI'), *repetitions(words, count, 28 * MIB), encode('EXEC')])],
        f'script of {count}': lambda: [encode('EVAL', script, 0, *arguments(words))],
        'many clients': lambda: repetitions(words, min(most, CLIENTS), 60 * MIB),
    }


def check_row(bench: Bench, call: Call, history: list[list[str]], seed: int) -> None:
    rng = random.Random(f'{seed} {call.name}')
    types, shape = types_of_names(bench, call), rng.choice(SHAPES)
    bench.entry = rng.choice(bench.nodes)
    store_large_data(bench, history, types, shape)
    with bench.measured(f'seed {seed}: variations of {call.name} on {shape}'):
        words = amplify(bench, call, list(types), rng)
        began = time.monotonic()
        bench.accepts(words)
        most = min(max(int(3 / (time.monotonic() - began)), 20), 1000)  # A slow call would occupy the nodes for minutes.
    for form, build in forms_of(words, rng, most).items():
        if 'write' in call.flags:
            store_large_data(bench, history, types, shape)
        with bench.measured(f'seed {seed}: {form}, on {shape}: {describe(words)}'):
            bench.send(build())


def check_rows(is_wanted: Callable[[int, Call], bool]) -> None:
    with small_cluster(2) as bench:
        with bench.entry.client() as client:
            calls = all_calls(client)
        for seed, (at, call) in itertools.product(seeds(), enumerate(calls)):
            if is_wanted(at, call) and is_selected(call.name):
                history = [words for earlier in calls[:at] if 'write' in earlier.flags for words in (*earlier.before, earlier.words)]
                check_row(bench, call, history + call.before, seed)


def check_part(part: int) -> None:
    check_rows(lambda at, _: at % PARTS == part - 1)


@traits(tier='extended')
def test_one_command() -> None:
    check_rows(lambda _, call: call.name == 'copy')


def test_every_command_part_1() -> None:
    check_part(1)


def test_every_command_part_2() -> None:
    check_part(2)


def test_every_command_part_3() -> None:
    check_part(3)


def test_every_command_part_4() -> None:
    check_part(4)


def test_every_command_part_5() -> None:
    check_part(5)


def test_every_command_part_6() -> None:
    check_part(6)


def test_every_command_part_7() -> None:
    check_part(7)


def test_every_command_part_8() -> None:
    check_part(8)


# --- Every kind of waiter


@dataclasses.dataclass
class Waiters:
    wait: Callable[[int], list[Command]]  # what the client with this number sends; the last command waits
    wake: list[Command]  # the writes that end all waits
    reply_bytes: int = len(LARGE)  # Each client receives at least so much.
    clients: int = CLIENTS
    blocks: bool = True  # This is false if the last command is answered, and pushes follow.
    prepare: tuple[Command, ...] = ()


def pops(waiter: Command, *push: str | int) -> Waiters:
    """Each waiter has a key of its own, to which one script copies an element."""
    script = f"for i = 0, {CLIENTS - 1} do redis.call(ARGV[1], 'key' .. i, unpack(ARGV, 2)) end"
    return Waiters(lambda i: [tuple(f'key{i}' if word == 'key' else word for word in waiter)], [('EVAL', script, 0, *push, LARGE[:80_000])], 80_000)


def consumers(*options: str) -> Waiters:
    return Waiters(lambda i: [('QUEUE.CONSUME', 'topic', 'GROUP', i, 'CONSUMER', 'c', *options, 'BLOCK', HOUR)], [('QUEUE.PUBLISH', 'topic', LARGE)],
                   prepare=(('QUEUE.CREATE', 'topic', 'PARTITIONS', 1),))


def result_waiters(bench: Bench) -> Waiters:
    """All clients wait for one job, whose ID and receipt exist only once it has been published and delivered."""
    bench.run('QUEUE.CREATE', 'topic', 'PARTITIONS', 1)
    with bench.entry.client(timeout=60) as client:
        job = client.cmd('QUEUE.PUBLISH', 'topic', 'work', 'OUTCOME', HOUR)
        delivery = as_map(client.cmd('QUEUE.CONSUME', 'topic', 'GROUP', 'g', 'CONSUMER', 'c', 'SHARED', 'VISIBILITY', HOUR, 'BLOCK', HOUR)[0])
    return Waiters(lambda _: [('QUEUE.WAIT', 0, 'topic', job)], [('QUEUE.ACK', 'topic', 'GROUP', 'g', delivery['receipt'], 'RESULT', LARGE)])


def force(name: str) -> Command:
    return ('LOCK.FORCE', name, 'REASON', 'test')


def lock_waiters(*command: str | int) -> Waiters:
    held = ('LOCK.ACQUIRE', 'held', 'EXCLUSIVE', 'OWNER', 'first', 'TTL', HOUR)
    return Waiters(lambda _: [command], [force('held')], 1, prepare=(force('held'), held))


def pushes(command: Command, write: Command) -> Waiters:
    return Waiters(lambda _: [command], [write], blocks=False)


# The first word of a title is the command.
WAITERS = {
    'xread': Waiters(lambda _: [('XREAD', 'BLOCK', 0, 'STREAMS', 's', '$')], [('XADD', 's', '*', 'f', LARGE)]),
    'xread of a long entry': Waiters(lambda _: [('XREAD', 'BLOCK', 0, 'STREAMS', 's', '$')], [('XADD', 's', '*', 'f', LARGE * 4)], 4 * len(LARGE), 130),
    'xread of many streams': Waiters(lambda _: [('XREAD', 'BLOCK', 0, 'STREAMS', *'stuv', *'$' * 4)],
                                     [('MULTI',), *[('XADD', name, '*', 'f', LARGE) for name in 'stuv'], ('EXEC',)], clients=130),
    'xreadgroup': Waiters(lambda i: [('XGROUP', 'CREATE', 's', i, '$', 'MKSTREAM'), ('XREADGROUP', 'GROUP', i, 'c', 'BLOCK', 0, 'STREAMS', 's', '>')],
                          [('XADD', 's', '*', 'f', LARGE)]),
    'queue.consume': consumers(),
    'queue.consume with SHARED': consumers('SHARED'),
    'queue.wait': result_waiters,
    'blmove': Waiters(lambda _: [('BLMOVE', 'ring', 'ring', 'LEFT', 'RIGHT', 0)], [('RPUSH', 'ring', LARGE)], clients=300),
    'brpoplpush': Waiters(lambda i: [('BRPOPLPUSH', f'step{i}', f'step{i + 1}', 0)], [('RPUSH', 'step0', LARGE)], clients=300),
    'blpop': pops(('BLPOP', 'key', 0), 'RPUSH'),
    'brpop': pops(('BRPOP', 'key', 0), 'RPUSH'),
    'blmpop': pops(('BLMPOP', 0, 1, 'key', 'LEFT'), 'RPUSH'),
    'bzpopmin': pops(('BZPOPMIN', 'key', 0), 'ZADD', 1),
    'bzpopmax': pops(('BZPOPMAX', 'key', 0), 'ZADD', 1),
    'bzmpop': pops(('BZMPOP', 0, 1, 'key', 'MIN'), 'ZADD', 1),
    'cache.lease': Waiters(lambda _: [('CACHE.LEASE', 'filled', 'WAIT', 600_000)], [('SET', 'filled', LARGE)],
                           prepare=(('CACHE.LEASE', 'filled', 'FILL', 600_000),)),
    'lock.acquire': lock_waiters('LOCK.ACQUIRE', 'held', 'SHARED', 'META', LARGE[:4 * KIB], 'WAIT', HOUR),
    'lock.acquireall': lock_waiters('LOCK.ACQUIREALL', 'SHARED', 1, 'held', 'WAIT', HOUR),
    'lock.observe': Waiters(lambda _: [('LOCK.OBSERVE', 'observed', 'CHANGED', 0, 'WAIT', HOUR)],
                            [('LOCK.ACQUIRE', 'observed', 'EXCLUSIVE', 'META', LARGE[:4 * KIB])], 4 * KIB, prepare=(force('observed'),)),
    'subscribe': pushes(('SUBSCRIBE', 'news'), ('PUBLISH', 'news', LARGE)),
    'psubscribe': pushes(('PSUBSCRIBE', 'n*', 'ne*'), ('PUBLISH', 'news', LARGE)),
    'ssubscribe': pushes(('SSUBSCRIBE', 'news'), ('SPUBLISH', 'news', LARGE)),
    'monitor': pushes(('MONITOR',), ('SET', 'shown', '\0' * len(LARGE))),
    'client tracking': pushes(('CLIENT', 'TRACKING', 'ON', 'BCAST'), ('MSET', *(word for k in range(70) for word in (f'{k}{LARGE[:16_000]}', 1)))),
}
# These commands wait too, but only for a few bytes about their own request.
SHORT_WAITS = {'wait', 'waitaof', 'lock.convert'}


def count_blocked(node: Node) -> int:
    with node.client(timeout=60) as client:
        return int(info(client, 'blocked_clients'))


def check_waiters(bench: Bench, title: str) -> None:
    """Each client must receive its reply, unless it reads so slowly that CLIENT_MEMORY closes it."""
    bench.clear()
    waiters = WAITERS[title](bench) if callable(WAITERS[title]) else WAITERS[title]
    for command in waiters.prepare:
        bench.run(*command)
    with bench.measured(f'{waiters.clients} clients in {title}'), contextlib.ExitStack() as stack:
        clients = [stack.enter_context(bench.entry.client(proto=3, timeout=60)) for _ in range(waiters.clients)]
        for i, client in enumerate(clients):
            *before, last = waiters.wait(i)
            for command in before:
                client.cmd(*command)
            client.send(encode(*last))
            if not waiters.blocks:
                client.sock.recv(1)
        wait_for('the clients to block', lambda: not waiters.blocks or count_blocked(bench.entry) == waiters.clients, 120)
        stack.enter_context(bench.entry.client()).send(b''.join(encode(*command) for command in waiters.wake))
        readers = exchange({client.sock: b'' for client in clients}, waiters.reply_bytes, seconds=180)
        served = sum(reader.received >= waiters.reply_bytes for reader in readers)
        print(f'{title} at {bench.entry.name}: {served} of {len(readers)} clients were served')
        assert served > 0 or not waiters.blocks, title  # Pushes that are not shared can take all their clients over the limit together.
        assert all(reader.is_closed or reader.received >= waiters.reply_bytes for reader in readers), title


def check_all_waiters(titles: Iterable[str]) -> None:
    with small_cluster(3) as bench:
        for seed, title in itertools.product(seeds(), filter(is_selected, titles)):
            for bench.entry in random.Random(f'{seed} {title}').sample(bench.nodes, 2):
                check_waiters(bench, title)


@traits(pbft=True)
def test_waiters_for_messages() -> None:
    check_all_waiters(title for title in WAITERS if title.startswith(('x', 'queue')))


@traits(pbft=True)
def test_waiters_for_elements() -> None:
    check_all_waiters(title for title in WAITERS if title.startswith('b'))


def test_other_waiters() -> None:
    check_all_waiters(title for title in WAITERS if not title.startswith(('x', 'queue', 'b')))


@traits(tier='extended')
def test_one_message_for_500_consumers_at_a_gateway() -> None:
    needs_raft('there are no gateways')
    with small_cluster(1) as bench:
        bench.entry = bench.nodes[-1]
        check_waiters(bench, 'queue.consume with SHARED')


@traits(tier='default')
def test_every_blocking_command_has_its_waiters() -> None:
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        blocking = {call.name for call in all_calls(client) if 'blocking' in call.flags}
    assert blocking - {title.split()[0] for title in WAITERS} <= SHORT_WAITS, blocking
