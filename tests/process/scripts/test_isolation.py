"""What clients can observe of a transaction or script while a part of the cluster is unreachable."""
import functools
from concurrent.futures import ThreadPoolExecutor

from harness import SLOW, acquire, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import RespError, as_map, encode, text
from support.blocking import waits
from support.transactions import together
from traits import traits

PATIENCE = 30 * SLOW
WAIT_MS = int(PATIENCE * 1000)


def test_a_failed_topic_lookup_aborts_the_whole_transaction():
    """The client's node cannot reach the topic directory, but can reach the leaders of some of the keys."""
    with ProxiedCluster(3, env={'REQUEST_TIMEOUT': '1500'}, sharded=True) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        asker = next(node for node in cluster.nodes if node is not leader)
        tags = [f'{{{letter}}}' for letter in 'abcdefgh']
        for tag in tags:
            retry(leader.client().cmd, 'QUEUE.CREATE', f'{tag}receipts', 'PARTITIONS', 1, words=('LOADING', 'UNCERTAIN'))
        cluster.proxy.set(asker.name, leader.name, hold=True)

        def pay(tag):
            return together(asker.client(), ('SET', f'{tag}state', 'paid'), ('QUEUE.PUBLISH', f'{tag}receipts', 7))
        with ThreadPoolExecutor(len(tags)) as pool:
            replies = list(pool.map(pay, tags))
        cluster.proxy.heal()
        for tag, reply in zip(tags, replies):
            if isinstance(reply, list):  # The topic directory elected a new leader in time.
                assert not any(isinstance(part, RespError) for part in reply), reply
            elif reply.word != 'UNCERTAIN':
                assert retry(leader.client().cmd, 'GET', f'{tag}state') is None, reply


def connect(node, proto=2):
    client = node.client(proto, timeout=PATIENCE)
    retry(client.cmd, 'SELECT', 1)
    return client


def observers(node):
    """Returns a function for each way to see the write at this node. Each returns when it has seen it."""
    def poll(command, has_seen):
        client = connect(node)
        client.cmd(*command)
        return lambda: wait_for(f'{command[0]} to see the write', lambda: has_seen(client.cmd(*command)), PATIENCE)

    def block(*command):
        client = connect(node)
        client_id = client.cmd('CLIENT', 'ID')
        client.send(encode(*command))
        with node.client() as observer:
            wait_for(f'{command[0]} to block', lambda: waits(observer, client_id))
        return client.cmd_reply

    watcher, reader = connect(node, 3), connect(node)
    watcher.cmd('LOCK.WATCH', 'order')
    return {
        'grant': block('LOCK.ACQUIRE', 'order', 'SHARED', 'WAIT', WAIT_MS),
        'stream read': block('XREAD', 'BLOCK', WAIT_MS, 'STREAMS', 'events', '1-1'),
        'delivery': functools.partial(connect(node).cmd, 'QUEUE.CONSUME', 'receipts', 'GROUP', node.name, 'CONSUMER',
                                      'c', 'BLOCK', WAIT_MS),
        'lock push': lambda: wait_for('a release', lambda: watcher.read_push(PATIENCE)[2] == 'released', PATIENCE),
        'lock query': poll(('LOCK.INFO', 'order'), lambda info: as_map(info)['state'] != 'EXCLUSIVE'),
        'stream length': poll(('XLEN', 'events'), lambda length: length == 2),
        'other key': poll(('GET', 'other'), lambda value: value == 'new'),
        'deleted key': poll(('GET', 'doomed'), lambda value: value is None),
        'key listing': poll(('KEYS', 'oth*'), lambda keys: keys == ['other']),
        'transaction': lambda: wait_for('EXEC', lambda: together(reader, ('GET', 'other')) == ['new'], PATIENCE),
    }


def check_no_stale_read(write, policy):
    """Cuts off a node that has `total` cached. No client that has seen the write may read the old value there."""
    env = {'GROUPS': '1', 'CACHE_LEASE': '4000', 'REQUEST_TIMEOUT': str(WAIT_MS), 'CACHE_WRITE_POLICY': policy}
    with ProxiedCluster(3, env=env) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        follower, cut_off = (node for node in cluster.nodes if node is not leader)
        writer = connect(leader)
        together(writer, ('SET', 'total', 'old'), ('SET', 'doomed', 'old'))
        writer.cmd('QUEUE.CREATE', 'receipts', 'PARTITIONS', 1)
        writer.cmd('XADD', 'events', '1-1', 'n', 1)
        lock_id = acquire(writer, 'order', 'TTL', 10 * WAIT_MS)['lock_id']
        ways = {(node.name, way): see for node in (leader, follower) for way, see in observers(node).items()}
        readers = {way: (connect(cut_off), connect(cut_off)) for way in ways}
        for node in (leader, cut_off):  # With two sharers, no node owns the key under write-back.
            assert connect(node).cmd('GET', 'total') == 'old'
        cluster.proxy.isolate(cut_off.name)

        def see_then_read(way):
            ways[way]()
            readers[way][0].send(encode('GET', 'total'))
            readers[way][1].cmd('PING')  # This ensures that the node has received the GET before the partition heals.
        with ThreadPoolExecutor(len(ways)) as pool:
            seen = [pool.submit(see_then_read, way) for way in ways]
            write(writer, [('SET', 'total', 'new'), ('SET', 'other', 'new'), ('DEL', 'doomed'),
                           ('QUEUE.PUBLISH', 'receipts', 7), ('XADD', 'events', '2-1', 'n', 2),
                           ('LOCK.RELEASE', 'order', lock_id)])
            for one in seen:
                one.result()
        cluster.proxy.heal()
        stale = [way for way, (reader, _) in readers.items() if text(reader.read()) == 'old']
        assert not stale, stale


def as_transaction(client, commands):
    client.send(b''.join(encode(*command) for command in [('MULTI',), *commands, ('EXEC',)]))
    replies = [client.cmd_reply() for _ in range(len(commands) + 2)]
    assert not any(isinstance(part, RespError) for part in replies[-1]), replies


def as_script(client, commands):
    calls = ' '.join('redis.call(' + ', '.join(f"'{word}'" for word in command) + ')' for command in commands)
    names = [command[1] for command in commands]
    assert client.cmd('EVAL', calls + ' return 1', len(names), *names) == 1


@traits(tier='extended')
def test_no_stale_read_after_observing_a_transaction():
    check_no_stale_read(as_transaction, 'through')


@traits(tier='extended')
def test_no_stale_read_after_observing_a_script():
    check_no_stale_read(as_script, 'through')


@traits(tier='extended')
def test_no_stale_read_after_observing_a_transaction_under_write_back():
    check_no_stale_read(as_transaction, 'back')
