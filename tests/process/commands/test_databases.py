"""Numbered databases (SELECT, docs/redis.md). Each is a separate namespace, and each of 1 to 15 lives in one group."""
import os
import re

import streams_compare
import streams_script
import test_cache
import test_streams
from cache_script import SCENARIOS
from harness import BINARY, CALM, PBFT, ROOT, SLOW, Cluster, Skip, expect_error, needs_raft, retry, wait_for, wait_raised
from openapi import Checked
from resp import as_map, encode
from streams_compare import Redis, steps_of
from support.transactions import together
from test_cache_coherence import BACK
from test_drivers import node_modules, run
from traits import traits

TRAITS = traits(pbft=True, beside=True)


def in_database(node, number, proto=3):
    client = node.client(proto)
    assert client.cmd('SELECT', number) == 'OK'
    return client


class Replies(test_cache.Replies):
    """A test_cache.Replies whose clients all select the given database."""

    def __init__(self, ports, proto, database):
        super().__init__(ports, proto)
        for client in self.clients:
            client.cmd('SELECT', database)


def compare(proto, env=None):
    """Runs the Redis comparison of test_cache.py in database 5."""
    wrong = []
    with Redis() as redis, Cluster(3, env=env) as cluster:
        wait_raised(cluster)
        with Replies([redis.port], proto, 5) as theirs, Replies([node.resp for node in cluster.nodes], proto, 5) as ours:
            for name, script in SCENARIOS.items():
                for server in (theirs, ours):
                    server.next().cmd('FLUSHDB')
                for line, known, row in steps_of(script):
                    if ' DB ' in line or line.startswith('SELECT '):
                        continue
                    why = test_cache.differs((line, known, row), theirs.step(line), ours.step(line))
                    wrong += [f'[{name}] {why}'] if why else []
    assert not wrong, f'{len(wrong)} replies:\n' + '\n'.join(wrong)


@traits(tier='full')
def test_keys_as_in_redis_resp2():
    compare(2)


@traits(tier='full')
def test_keys_as_in_redis_resp3():
    compare(3)


class StreamReplies(streams_compare.Replies):
    def client(self, name=''):
        new = name not in self.clients
        client = super().client(name)
        if new:
            client.cmd('SELECT', 12)
        return client


def compare_streams(proto):
    """Runs the Redis comparison of test_streams.py in database 12."""
    wrong = []
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        for number, (name, script) in enumerate(streams_script.SCENARIOS.items()):
            prefix = f'scenario-{number}:'
            with StreamReplies(redis.port, proto, prefix) as theirs, StreamReplies(cluster.nodes[0].resp, proto, prefix) as ours:
                wrong += test_streams.run_scenario(name, script, theirs, ours)
    assert not wrong, f'{len(wrong)} replies:\n' + '\n'.join(wrong)


@traits(tier='extended')
def test_streams_as_in_redis_resp2():
    compare_streams(2)


@traits(tier='full')
def test_streams_as_in_redis_resp3():
    compare_streams(3)


@traits(tier='full')
def test_redis_py_with_a_database():
    if run('/usr/bin/python3', '-c', 'import redis').returncode:
        raise Skip('python3-redis is not installed')
    test_streams.both_run('/usr/bin/python3', os.path.join(ROOT, 'tests', 'process', 'commands', 'databases_program.py'))


@traits(tier='full')
def test_node_drivers_with_a_database():
    test_streams.both_run('node', 'databases.mjs', cwd=node_modules())


def test_each_database_has_its_own_locks():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        zero, one, two = (in_database(node, number) for number, node in enumerate(cluster.nodes))
        locks = [as_map(client.cmd('LOCK.ACQUIRE', 'job', 'EXCLUSIVE', 'OWNER', f'{{db#1}}{i}')) for i, client in enumerate((zero, one, two))]
        assert [lock['resource'] for lock in locks] == ['job'] * 3 and locks[1]['owner'] == '{db#1}1', locks
        said = expect_error('LOCKED', one.cmd, 'LOCK.ACQUIRE', 'job', 'SHARED')
        assert said.startswith('LOCKED job held by'), said
        for client, lock in zip((zero, one, two), locks):
            assert [row['resource'] for row in map(as_map, client.cmd('LOCK.LIST')[1])] == ['job']
            assert [row['token'] for row in map(as_map, client.cmd('LOCK.LIST', 'MATCH', 'j*')[1])] == [lock['token']]
            assert as_map(client.cmd('LOCK.INFO', 'job'))['resource'] == 'job'
            assert client.cmd('LOCK.CHECK', 'job', lock['token']) == 1
        both = one.cmd('LOCK.ACQUIREALL', 'EXCLUSIVE', 2, 'any', 'name', 'OWNER', 'ann')
        assert [as_map(row)['resource'] for row in both] == ['any', 'name']
        assert one.cmd('LOCK.RELEASE', 'job', locks[1]['lock_id']) == 1 and as_map(one.cmd('LOCK.INFO', 'job'))['state'] == 'FREE'
        assert as_map(zero.cmd('LOCK.INFO', 'job'))['state'] == as_map(two.cmd('LOCK.INFO', 'job'))['state'] == 'EXCLUSIVE'


def test_a_refusal_says_what_to_do():
    needs_raft('several groups')
    with Cluster(3, sharded=True) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for words in (('LOCK.ACQUIREALL', 'SHARED', 6, *(f'{{{i}}}' for i in range(6))), ('MSETNX', *range(12)), ('RENAME', '{1}', '{2}')):
            said = expect_error('CROSSGROUP', client.cmd, *words)
            assert '{tag}' in said and 'SELECT 1' in said and 'redis://host/1' in said, said


def test_lock_waiters_are_listed_only_in_their_database():
    with Cluster(1) as cluster, cluster.nodes[0].client() as zero:
        wait_raised(cluster)
        node = cluster.nodes[0]
        watcher, holder, waiter = (in_database(node, 7) for _ in range(3))
        watcher.cmd('LOCK.WATCH', 'a')
        for name in 'ab':
            holder.cmd('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', name)
        waiter.send(encode('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 20000))
        edges = wait_for('an edge', lambda: holder.cmd('LOCK.WAITGRAPH'))
        assert [(row['waiter'], row['resource'], row['holder']) for row in map(as_map, edges)] == [('b', 'a', 'a')] and zero.cmd('LOCK.WAITGRAPH') == []
        assert holder.cmd('LOCK.WAITGRAPH', 'DOT').splitlines()[1:-1] == ['  "b" -> "a" [label="a"];'] and '->' not in zero.cmd('LOCK.WAITGRAPH', 'DOT')
        said = expect_error('DEADLOCK', holder.cmd, 'LOCK.ACQUIRE', 'b', 'EXCLUSIVE', 'OWNER', 'a', 'WAIT', 20000)
        assert '{db#' not in said and 'waits b' in said, said
        assert watcher.read_push(5 * SLOW)[:3] == ['lock', 'a', 'granted']


def test_a_deadlock_across_two_databases_is_detected():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        one, two, waiter = (in_database(cluster.nodes[0], number) for number in (1, 2, 1))
        one.cmd('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'ann')
        two.cmd('LOCK.ACQUIRE', 'b', 'EXCLUSIVE', 'OWNER', 'bob')
        waiter.send(encode('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', 60000))
        wait_for('bob to wait', lambda: one.cmd('LOCK.WAITGRAPH'))
        said = expect_error('DEADLOCK', two.cmd, 'LOCK.ACQUIRE', 'b', 'EXCLUSIVE', 'OWNER', 'ann', 'WAIT', 60000, timeout=60 * SLOW)
        assert said == "DEADLOCK ann waits b held by bob, bob waits database 1's a held by ann", said


def test_scripts_and_plain_commands_share_fencing_tokens():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = in_database(cluster.nodes[0], 3)
        script = ('EVAL', "return redis.call('SET', KEYS[1], ARGV[1], 'FENCE', 'job', ARGV[1])", 1, 'k')
        assert client.cmd('SET', 'k', 5, 'FENCE', 'job', 5) == 'OK'
        assert "token 4 of 'job' is old" in expect_error('FENCED', client.cmd, *script, 4) and client.cmd(*script, 6) == 'OK'
        assert "token 5 of 'job' is old" in expect_error('FENCED', client.cmd, 'SET', 'k', 5, 'FENCE', 'job', 5) and client.cmd('GET', 'k') == '6'


def test_name_length_errors_exclude_the_database_prefix():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = in_database(cluster.nodes[0], 12)
        most = 16384
        assert client.cmd('SET', 'x' * most, 1) == 'OK'
        assert expect_error('ERR', client.cmd, 'SET', 'x' * (most + 1), 1) == f'ERR the key has {most + 1} bytes, the most is {most}'
        assert expect_error('LIMIT', client.cmd, 'LOCK.INFO', 'x' * 1018) == 'LIMIT the resource must have between 1 and 1017 bytes, not 1018'


def test_any_key_may_be_the_random_one():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        for client in (in_database(cluster.nodes[0], number) for number in (0, 1)):
            client.cmd('MSET', *(word for i in range(100) for word in (i, i)))
            client.send(encode('RANDOMKEY') * 2000)
            seen = {client.read() for _ in range(2000)}
            assert len(seen) > 80, len(seen)


def test_each_database_has_its_own_topics():
    payload = '{db#1}jobs'
    with Cluster(3) as cluster:
        wait_raised(cluster)
        zero, one, two = (in_database(node, number) for number, node in enumerate(cluster.nodes))
        for number, client in enumerate((zero, one, two)):
            assert re.fullmatch(r'jobs:\d+:0', retry(client.cmd, 'QUEUE.PUBLISH', 'jobs', payload, 'KEY', 'FENCE', 'HEADER', 'topic', payload))
            ids = client.cmd('QUEUE.PUBLISHBATCH', 'jobs', 3, 'FENCE', 'FENCE', number, 'KEY', 'k')
            assert all(re.fullmatch(r'jobs:\d+:\d+', one_id) for one_id in ids), ids
            assert [as_map(row)['topic'] for row in client.cmd('QUEUE.LIST')] == ['jobs'] and as_map(client.cmd('QUEUE.INFO', 'jobs'))['messages'] == 4
            got = []
            while len(got) < 4:
                got += map(as_map, client.cmd('QUEUE.CONSUME', 'jobs', 'GROUP', 'g', 'CONSUMER', 'c', 'COUNT', 10, 'BLOCK', 5000) or [])
            assert sorted(message['payload'] for message in got) == sorted([payload, 'FENCE', 'FENCE', str(number)]), got
            assert all(message['id'].startswith('jobs:') for message in got), got
            first = next(message for message in got if message['payload'] == payload)
            assert first['key'] == 'FENCE' and as_map(first['headers']) == {'topic': payload}, first
            assert client.cmd('QUEUE.NACK', 'jobs', 'GROUP', 'g', first['receipt'], 'FATAL') == 1
            assert [as_map(row)['payload'] for row in client.cmd('QUEUE.DLQ', 'jobs', 'GROUP', 'g')] == [payload]
        assert expect_error('NOTOPIC', one.cmd, 'QUEUE.INFO', 'none').startswith("NOTOPIC no such topic 'none'")
        assert one.cmd('QUEUE.DELETE', 'jobs') == 'OK' and one.cmd('QUEUE.LIST') == []
        assert as_map(two.cmd('QUEUE.INFO', 'jobs'))['topic'] == 'jobs'


def test_a_job_is_settled_with_its_lock_and_state():
    """Runs the example of docs/transactions.md in database 1, where its names need no common hash tag."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        client = in_database(cluster.nodes[0], 1)
        retry(client.cmd, 'QUEUE.PUBLISH', 'orders', '7')
        lock = as_map(client.cmd('LOCK.ACQUIRE', 'order7', 'EXCLUSIVE'))
        message, = map(as_map, client.cmd('QUEUE.CONSUME', 'orders', 'GROUP', 'billing', 'CONSUMER', 'ann', 'BLOCK', 10000))
        retry(client.cmd, 'QUEUE.PUBLISH', 'receipts', '6')
        done = together(client, ('LOCK.CHECK', 'order7', lock['token']), ('SET', 'state:7', 'paid'), ('QUEUE.PUBLISH', 'receipts', '7'),
                        ('QUEUE.ACK', 'orders', 'GROUP', 'billing', message['receipt']), ('LOCK.RELEASE', 'order7', lock['token']))
        assert done[:2] == [1, 'OK'] and done[2].startswith('receipts:') and done[3:] == [1, 1], done
        assert client.cmd('WATCH', 'state:7', 'other') == 'OK' and in_database(cluster.nodes[1], 1).cmd('SET', 'other', 1) == 'OK'
        client.send(encode('MULTI') + encode('SET', 'state:7', 'lost') + encode('EXEC'))
        assert [client.read() for _ in range(3)] == [b'OK', b'QUEUED', None] and client.cmd('GET', 'state:7') == 'paid'


def test_select_in_a_transaction():
    """A SELECT inside MULTI takes effect only if the transaction commits."""
    with Redis() as redis, Cluster(1, env={'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        for client in (test_cache.Bytes(redis.port), test_cache.Bytes(node.resp)):
            done = together(client, ('SET', 'a', 0), ('SELECT', 2), ('SET', 'a', 2), ('SELECT', 3), ('SET', 'a', 3), ('GET', 'a'))
            assert done == ['OK'] * 5 + ['3'], done
            assert client.cmd('GET', 'a') == '3' and client.cmd('SELECT', 0) == 'OK' and client.cmd('GET', 'a') == '0'
            assert together(client, ('SET', 'm', 1), ('MOVE', 'm', 4), ('MOVE', 'm', 4), ('MOVE', 'none', 4)) == ['OK', 1, 0, 0]
            client.cmd('WATCH', 'a')
            client.cmd('SET', 'a', 1)
            client.send(encode('MULTI') + encode('SELECT', 2) + encode('SET', 'a', 'x') + encode('EXEC') + encode('GET', 'a'))
            assert [client.read() for _ in range(5)] == [b'OK', b'QUEUED', b'QUEUED', None, b'1']
            assert client.cmd('SELECT', 5) == 'OK' and client.cmd('RESET') == 'RESET' and client.cmd('GET', 'a') == '1'


def test_keys_move_as_in_redis():
    """With one group for all databases, MOVE and COPY treat TTLs and existing keys as Redis does."""
    lines = ('SET k v EX 100', 'MOVE k 2', 'MOVE k 2', 'GET k', 'MOVE k 0', 'MOVE k 16', 'MOVE k x', 'SET k w', 'MOVE k 2', 'COPY k k DB 2',
             'COPY k k DB 2 REPLACE', 'COPY k k DB 0', 'COPY k k DB 3', 'SELECT 2', 'GET k', 'TTL k', 'MOVE k 0', 'MOVE k 4', 'DBSIZE',
             'COPY k new DB 0', 'SELECT 4', 'COPY k new DB 0', 'SELECT 0', 'MGET k new')
    with Redis() as redis, Cluster(1, env={'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        with test_cache.Bytes(redis.port) as theirs, test_cache.Bytes(cluster.nodes[0].resp) as ours:
            for line in lines:
                expected, answer = theirs.raw(*line.split()), ours.raw(*line.split())
                assert answer == expected, (line, expected, answer)


def keys_of(client, *options):
    cursor, seen = '0', []
    while True:
        cursor, keys = client.cmd('SCAN', cursor, *options)
        seen += keys
        if cursor == '0':
            return sorted(seen)


def many_keys(env):
    with Cluster(3, env=env) as cluster:
        wait_raised(cluster)
        zero, one, two = (in_database(node, number) for number, node in enumerate(cluster.nodes))
        names = {zero: 3000, one: 5000, two: 12}
        for client, count in names.items():
            client.cmd('MSET', *(word for i in range(count) for word in (f'key:{i}', i)), timeout=60 * SLOW)
        for client, count in names.items():
            wait_for(f'{count} keys', lambda client=client, count=count: client.cmd('DBSIZE') == count)
            expected = sorted(f'key:{i}' for i in range(count))
            assert keys_of(client) == keys_of(client, 'COUNT', 1000) == sorted(client.cmd('KEYS', '*')) == expected
            assert keys_of(client, 'MATCH', 'key:1?', 'COUNT', 100) == [name for name in expected if re.fullmatch('key:1.', name)]
            assert client.cmd('RANDOMKEY') in expected
        assert in_database(cluster.nodes[0], 9).cmd('RANDOMKEY') is None
        info = ''.join(re.findall(r'db\d+:keys=\d+', zero.cmd('INFO', 'keyspace')))
        assert info == 'db0:keys=3000db1:keys=5000db2:keys=12', info
        for client, left in ((one, [3000, 0, 12]), (zero, [0, 0, 12])):
            two.cmd('SET', 'new', 1)
            two.cmd('DEL', 'new')
            assert client.cmd('FLUSHDB', timeout=60 * SLOW) == 'OK' and client.cmd('GET', 'key:1') is None
            # With write-back, DBSIZE reflects deletions only after a delay.
            wait_for(f'{left} keys', lambda left=left: [other.cmd('DBSIZE') for other in names] == left)
        zero.cmd('SET', 'key', 1)
        assert two.cmd('GET', 'key:1') == '1' and two.cmd('FLUSHALL') == 'OK' and two.cmd('GET', 'key:1') is None and zero.cmd('GET', 'key') is None


@traits(tier='full')
def test_keys_are_listed_counted_and_deleted_by_database():
    many_keys({})


@traits(tier='full')
def test_keys_are_listed_counted_and_deleted_by_database_back():
    needs_raft('CACHE_WRITE_POLICY=back')
    many_keys({**BACK, 'CACHE_FLUSH_INTERVAL': '100ms'})


def test_database_0_is_as_it_was():
    """Names in database 0 that start with another database's internal prefix can be read, written and locked."""
    with Cluster(1) as cluster, cluster.nodes[0].client(proto=3) as client:
        for name in ('{db#16}x', '{db#0}x', '{db#01}x', '{db#}x', '{db#1x', 'db#1'):
            client.cmd('SET', name, 1)
            assert client.cmd('KEYS', '*') == [name] and client.cmd('DEL', name) == 1
        wait_raised(cluster)
        assert client.cmd('SET', '{db#1}x', 'y') == 'OK' and client.cmd('GET', '{db#1}x') == 'y'
        assert as_map(client.cmd('LOCK.ACQUIRE', '{db#1}x', 'SHARED'))['resource'] == '{db#1}x'
        assert client.cmd('XADD', '{db#1}s', '1-1', 'f', 'v') == '1-1' and list(client.cmd('XREAD', 'STREAMS', '{db#1}s', 0)) == ['{db#1}s']
        other = in_database(cluster.nodes[0], 1)
        assert other.cmd('GET', 'x') == 'y' and other.cmd('RESET') == 'RESET' and other.cmd('HELLO', 3)
        assert other.cmd('LOCK.WATCH', '{db#1}y') == 'OK' and client.cmd('LOCK.ACQUIRE', '{db#1}y', 'SHARED')
        assert other.read_push(5 * SLOW)[:2] == ['lock', '{db#1}y']


def test_acl_patterns_match_names_without_the_database_prefix():
    with Cluster(1) as cluster, cluster.nodes[0].client() as admin:
        wait_raised(cluster)
        retry(admin.cmd, 'ACL', 'SETUSER', 'ann', 'on', 'nopass', '~app:*', '+@all')
        client = in_database(cluster.nodes[0], 2)
        client.cmd('AUTH', 'ann', 'x')
        assert client.cmd('SET', 'app:1', 'x') == 'OK' and client.cmd('MGET', 'app:1', 'app:2') == ['x', None]
        assert client.cmd('LOCK.WATCH', 'app:lock') == 'OK' and as_map(client.cmd('LOCK.ACQUIRE', 'app:lock', 'SHARED'))['resource'] == 'app:lock'
        assert client.read_push(5 * SLOW)[:3] == ['lock', 'app:lock', 'granted']
        for words in (('GET', 'other'), ('SET', 'app:1', 'x', 'FENCE', 'other', 1), ('LOCK.INFO', '{db#2}app:lock'), ('KEYS', '*')):
            if words[0] != 'KEYS':
                expect_error('NOPERM', client.cmd, *words)


def test_pushes_and_monitor_omit_the_database_prefix():
    needs_raft('CLIENT TRACKING')
    with Cluster(1) as cluster, cluster.nodes[0].client() as monitor:
        wait_raised(cluster)
        reader, writer = (in_database(cluster.nodes[0], 11) for _ in range(2))
        assert ' db=11 ' in reader.cmd('CLIENT', 'INFO') and monitor.cmd('MONITOR') == 'OK'
        for options in ((), ('BCAST', 'PREFIX', 'pri')):
            reader.cmd('CLIENT', 'TRACKING', 'ON', *options)
            reader.cmd('GET', 'price')
            writer.cmd('SET', 'price', 1)
            assert reader.read_push(5 * SLOW) == ['invalidate', ['price']]
            reader.cmd('CLIENT', 'TRACKING', 'OFF')
        shown = [monitor.read(10 * SLOW) for _ in range(3)]
        assert b' [11 127.0.0.1:' in shown[1] and shown[1].endswith(b'"GET" "price"'), shown


@traits(tier='extended')
def test_a_database_outlives_its_leader():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        clients = [in_database(node, 6) for node in cluster.nodes]
        clients[0].cmd('MSET', 'any', 1, 'name', 2)
        lock = as_map(clients[0].cmd('LOCK.ACQUIRE', 'job', 'EXCLUSIVE', 'TTL', 600000))
        home = as_map(clients[0].cmd('CACHE.STATE', 'any'))['home']
        leader = next((node for node in cluster.nodes if node.name == home), cluster.nodes[2])
        leader.kill()
        for node, client in zip(cluster.nodes, clients):
            if node is not leader:
                assert retry(client.cmd, 'MGET', 'any', 'name', timeout=60) == ['1', '2'] and retry(client.cmd, 'RENAME', 'any', 'any', timeout=60) == 'OK'
                assert retry(client.cmd, 'LOCK.CHECK', 'job', lock['token'], timeout=60) == 1 and retry(client.cmd, 'DBSIZE', timeout=60) == 2


def test_http_selects_a_database_with_the_db_parameter():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        door = Checked(node)
        assert door.request('POST', '/cache?db=3', {'key': 'k', 'value': 'v'})[0] == 200 and door.request('GET', '/cache?key=k&db=3')[1]['value'] == 'v'
        assert door.request('GET', '/cache?key=k&db=3')[1]['key'] == 'k' and door.request('GET', '/cache?key=k')[0] == 404
        for wrong in ('16', '-1', 'x', '', '01'):
            assert door.request('GET', f'/cache?key=k&db={wrong}')[0] == 400, wrong
        lock = door.request('POST', '/lock/acquire?db=3', {'resource_id': 'job'})[1]
        assert lock['lock_id'].endswith('@job') and door.request('GET', '/lock?resource_id=job&db=3')[1]['resource_id'] == 'job'
        assert [len(door.request('GET', f'/locks?db={number}')[1]['locks']) for number in (0, 3)] == [0, 1]
        assert door.request('POST', '/lock/release?db=3', lock)[1] == {'released': True}
        fence = {'resource': 'job', 'token': 10 ** 6}
        messages = [{'payload': 'FENCE'}, {'payload': 'FENCE', 'key': 'FENCE', 'fence': fence}, {'payload': 'x'}]
        sent = door.request('POST', '/publish?db=3', {'topic': 'jobs', 'messages': messages})
        assert sent[0] == 200 and 'db#' not in str(sent), sent
        consumer = {'topic': 'jobs', 'consumer_group': 'g', 'consumer_id': 'c', 'max_messages': 1, 'wait_ms': 5000}
        message, = door.request('POST', '/consume?db=3', consumer)[1]['messages']
        assert message['payload'] in ('FENCE', 'x') and message['message_id'].startswith('jobs:'), message
        assert door.request('POST', '/ack?db=3', {'message_id': message['message_id']})[0] == 200
        assert [topic['topic'] for topic in door.request('GET', '/topics?db=3')[1]['topics']] == ['jobs'] and door.request('GET', '/topics')[1]['topics'] == []
        assert door.request('GET', '/group?group=g&topic=jobs&db=3')[1]['topic'] == 'jobs'


def test_http_takes_transactions_of_a_database():
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        commands = [['SET', name, name] for name in 'abcdef'] + [['MGET', 'a', 'f']]
        # PBFT has only one group, so the transaction cannot span groups.
        assert cluster.nodes[0].request('POST', '/txn', {'commands': commands})[0] == (200 if PBFT else 422)
        status, answer = cluster.nodes[0].request('POST', '/txn?db=2', {'commands': commands})
        assert status == 200 and answer['results'][-1] == ['a', 'f'], answer
        assert cluster.nodes[1].request('GET', '/cache?key=f&db=2')[0] == 200


def test_the_command_line_takes_a_database():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]

        def tool(*words, nodes=f'127.0.0.1:{node.resp}'):
            return run(BINARY, *words, '--nodes', nodes)
        assert tool('cache', 'set', 'k', 'v', '--db', 3).returncode == 0 and tool('cache', 'get', 'k', '--db', 3).stdout.strip() == 'v'
        assert tool('cache', 'get', 'k').returncode == 6 and tool('cache', 'get', 'k', nodes=f'redis://127.0.0.1:{node.resp}/3').stdout.strip() == 'v'
        assert tool('cache', 'get', 'k', '--db', 16).returncode == 2 and tool('cache', 'get', 'k', nodes=f'redis://127.0.0.1:{node.resp}/16').returncode == 2
        assert tool('lock', 'acquire', 'job', '--db', 3).returncode == 0
        assert 'job' in tool('lock', 'list', '--db', 3).stdout and 'job' not in tool('lock', 'list').stdout
        assert tool('status', nodes=f'redis://127.0.0.1:{node.resp}/3').returncode == 0
