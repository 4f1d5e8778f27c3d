"""Short commands that store much get their own database refused, and no other."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

from capacity.test_disk_sharing import assert_never_low
from harness import CALM, Cluster, needs_one_program, needs_raft, retry, wait_raised
from resp import RespError
from support.disks import MIB, give_small_disks, leave_free, send_all
from traits import traits

TRAITS = traits(tier='full')

# Every burst stores 40 MB. A disk of 200 MiB has room for about 50 MB of keys, and its reserve has 12 MB.
COUNT, VALUE_BYTES, NEIGHBOUR = 400, 100_000, 9
UNIT_COUNT = 10  # A script or transaction runs to its end, so each of them stores much less than the reserve.
TEMPLATES = 20  # Copies of a single value, as the scripts make them, partly compress.


def copies(tag):
    return [('COPY', f'{{t}}string{i % TEMPLATES or ""}', f'{{t}}{tag}.{i}') for i in range(COUNT)]


def script(call):
    text = f"local v = redis.call('GET', KEYS[1]) for i = 1, {UNIT_COUNT} do local k = ARGV[1] .. i {call} end"
    return lambda tag: [('EVAL', text, 1, '{t}string', f'{{t}}{tag}.{first}.') for first in range(0, COUNT, UNIT_COUNT)]


def transactions(tag):
    commands = copies(tag)
    return [command for first in range(0, COUNT, UNIT_COUNT) for command in (('MULTI',), *commands[first:first + UNIT_COUNT], ('EXEC',))]


BURSTS = {
    'pipeline': copies,
    'transaction': transactions,
    'script': script("redis.call('COPY', KEYS[1], k)"),
    'deleting scripts': lambda tag: [
        ('EVAL', "redis.call('SET', KEYS[3], 1) redis.call('DEL', KEYS[3]) redis.call('COPY', KEYS[1], KEYS[2])", 3,
         *copy[1:], '{t}flag') for copy in copies(tag)],
    'APPEND': script("redis.call('APPEND', ARGV[1], v:sub(i)) redis.call('SET', k, v)"),
    'BITOP': lambda tag: [('BITOP', 'NOT', name, source) for _, source, name in copies(tag)],
    'SUNIONSTORE': lambda tag: [('SUNIONSTORE', name, '{t}set') for _, _, name in copies(tag)],
    'stream copies': lambda tag: [('COPY', '{t}stream', name) for _, _, name in copies(tag)],
    'XADD': script("redis.call('XADD', '{t}stream', '*', 'f', v)"),
    'QUEUE.PUBLISH': script("redis.call('QUEUE.PUBLISH', '{t}topic', v)"),
    'headers': lambda _: [('QUEUE.PUBLISHBATCH', '{t}topic', 100, *'x' * 100, 'HEADER', 'h', os.urandom(10_000))] * 40,
}
# These compress, so they fill the memory long before the disk.
ZEROS = {
    'SETRANGE': lambda tag: [('SETRANGE', name, VALUE_BYTES, 'x') for _, _, name in copies(tag)],
    'SETBIT': lambda tag: [('SETBIT', name, 8 * VALUE_BYTES, 1) for _, _, name in copies(tag)],
}


@contextlib.contextmanager
def cluster_of(nodes, small_disks=True, **env):
    needs_one_program('expanding writes outrun its refusal', since=13)
    env = {**CALM, 'REQUEST_TIMEOUT': '60s', 'CACHE_MEMORY': '1gb', 'SCRIPT_MEMORY': '256mb', **env}
    with contextlib.ExitStack() as stack, Cluster(nodes, env, start=False) as cluster:
        if small_disks:
            give_small_disks(stack, cluster)
        cluster.start()
        wait_raised(cluster)
        cluster.settle_leaders()
        yield cluster


@contextlib.contextmanager
def client_of(node, database):
    with node.client(timeout=60) as client:
        client.cmd('SELECT', database)
        yield client


def prepare(node, database):
    with client_of(node, database) as client:
        for _, name, _ in copies('')[:TEMPLATES]:
            retry(client.cmd, 'SET', name, os.urandom(VALUE_BYTES))
        client.cmd('SADD', '{t}set', *(os.urandom(VALUE_BYTES // 10) for _ in range(10)))
        client.cmd('XADD', '{t}stream', '*', 'f', os.urandom(VALUE_BYTES))
        client.cmd('QUEUE.CREATE', '{t}topic')


def errors_in(reply):
    if isinstance(reply, list):
        return [error for element in reply for error in errors_in(element)]
    return [reply] if isinstance(reply, RespError) else []


def fill(node, database, burst, word='FULL', writer=0):
    with client_of(node, database) as client:
        for number in range(60):
            if errors := errors_in(send_all(client, burst(f'{writer}.{number}'))):
                assert word in errors[0].text, errors[0].text
                return
    raise AssertionError('the database is never refused')


def check_neighbour(cluster):
    """The neighbour writes so much that the log must be replaced by snapshots of all groups."""
    with client_of(cluster.nodes[-1], NEIGHBOUR) as client:
        for _ in range(50):
            replies = send_all(client, [('SET', 'key', os.urandom(50000))] * 16)
            assert replies == ['OK'] * 16, replies
        assert client.cmd('COPY', 'key', 'copy', 'REPLACE') == 1
    assert_never_low(cluster)


def check_one_node(name):
    needs_raft('it runs a single node')
    with cluster_of(1) as cluster:
        prepare(cluster.nodes[0], 3)
        fill(cluster.nodes[0], 3, BURSTS[name])
        check_neighbour(cluster)


@traits(tier='extended')
def test_a_pipeline_of_copies_leaves_room_for_a_neighbour():
    check_one_node('pipeline')


def test_every_kind_of_expansion_leaves_room_for_a_neighbour():
    for name in BURSTS:
        print(name)
        check_one_node(name)


@traits(tier='extended')
def test_a_large_command_is_refused_whole_and_a_large_transaction_runs_to_its_end():
    needs_raft('it runs a single node')
    with cluster_of(1) as cluster, client_of(cluster.nodes[0], 3) as client:
        prepare(cluster.nodes[0], 3)
        assert 'nothing was done' in send_all(client, [('SETRANGE', 'huge', 60 * MIB, 'x')])[0].text
        assert client.cmd('EXISTS', 'huge') == 0
        names = [name for tag in 'ab' for _, _, name in copies(tag)]
        assert send_all(client, [('MULTI',), *copies('a'), *copies('b'), ('DEL', *names), ('EXEC',)])[-1] == [1] * len(names) + [len(names)]
        check_neighbour(cluster)


def fill_at_once(cluster, databases, bursts, word='FULL'):
    """Every database has a client at each node."""
    for database in databases:
        prepare(cluster.nodes[0], database)
    writers = [(node, database) for database in databases for node in cluster.nodes]
    with ThreadPoolExecutor(len(writers)) as pool:
        for future in [pool.submit(fill, node, database, bursts[i % len(bursts)], word, i)
                       for i, (node, database) in enumerate(writers)]:
            future.result()


@traits(pbft=True)
def test_many_clients_of_one_database_leave_room_for_a_neighbour():
    with cluster_of(3) as cluster:
        fill_at_once(cluster, [3], [BURSTS['pipeline'], BURSTS['transaction'], BURSTS['script']])
        check_neighbour(cluster)
        for node in cluster.nodes:  # The limit is part of their snapshots.
            node.kill()
        cluster.start()
        check_neighbour(cluster)
        assert not [node.name for node in cluster.all if 'differs from the state' in node.log()]


@traits(pbft=True)
def test_databases_in_several_groups_leave_room_for_a_neighbour():
    with cluster_of(3) as cluster:
        fill_at_once(cluster, [1, 2, 3, 4], [BURSTS['pipeline'], BURSTS['transaction'], BURSTS['script']])
        check_neighbour(cluster)


def test_one_small_disk_stops_no_large_command():
    with cluster_of(3) as cluster:
        leave_free(cluster.nodes[0], 100 * MIB)
        for database in range(8):  # The node with the small disk leads some of their groups.
            with client_of(cluster.nodes[0], database) as client:
                assert client.cmd('SETRANGE', 'key', 15 * MIB, 'x') == 15 * MIB + 1
                client.cmd('DEL', 'key')


@traits(pbft=True)
def test_expansions_in_full_cache_memory_refuse_no_neighbour():
    with cluster_of(3, small_disks=False, CACHE_MEMORY='64mb') as cluster:
        for name in ('pipeline', 'transaction', 'script', 'APPEND', 'SUNIONSTORE', *ZEROS):
            print(name)
            fill_at_once(cluster, [3, 4], [{**BURSTS, **ZEROS}[name]], 'OOM')
            check_neighbour(cluster)
            with cluster.nodes[0].client(timeout=60) as client:
                client.cmd('FLUSHALL')


@traits(pbft=True)
def test_expansions_in_full_queue_memory_refuse_no_neighbour():
    text = "for i = 1, 20000 do redis.call('QUEUE.PUBLISH', KEYS[1], 'x', 'DELAY', 3600000, 'ID', ARGV[1] .. i) end"
    with cluster_of(3, small_disks=False, QUEUE_MEMORY='4mb') as cluster:
        # One script stores more than the whole limit. The first neighbour uses the reserve, which a second large database
        # may take. The other neighbour therefore stays below the 256th of the limit that every database gets.
        for large, neighbour, partitions in (3, NEIGHBOUR, 32), (4, NEIGHBOUR + 1, 1):
            fill_at_once(cluster, [large], [lambda tag: [('EVAL', text, 1, '{t}topic', tag)]], 'OOM')
            with client_of(cluster.nodes[-1], neighbour) as client:
                client.cmd('QUEUE.CREATE', '{t}topic', 'PARTITIONS', partitions)
                for _ in range(20):
                    client.cmd('QUEUE.PUBLISH', '{t}topic', 'x', 'DELAY', 3600000)
