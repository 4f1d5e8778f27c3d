"""Tests `synaxis restore --shards`, and the metric that shows which requests more shards would break."""
import os
import re
import time

from backups.test_replay import Standby
from commands.test_since_and_routes import check_key_routes
from harness import Cluster, blocked, expect_error, needs_raft, wait_for, wait_raised
from migration.test_import_follow import AT_ONCE, Follower
from queue_help import spread
from queues.test_schedules import HOUR, SCRIPT as SCHEDULE
from resp import Client, encode
from streams_compare import Redis
from support.archiver import Archiver
from support.backups import back_up, inspect, rescue, tool
from support.compat_data import speaker
from support.gateways import GatewayCluster, behind_gateways
from support.layouts import typed
from traits import traits

TRAITS = traits(tier='full')

TAGS = ['{b}', '{f}', '{c}', '{g}', '{d}', '{a}']  # Their slots lie in all four quarters.
SECRET = {'GATEWAY_SECRET': 'the secret of the gateways in this test'}
LARGE = 'large value ' * 100000


def needs_resharding():
    needs_raft('a PBFT cluster has one group')


def backup_of(cluster):
    path = os.path.join(cluster.base, 'backup')
    back_up(cluster, path)
    return path


def reshard(path, node, shards, *options, code=0):
    return tool('restore', path, '--shards', str(shards), '--lock-pause', '0', *options, code=code, env=node.env)


def schedule(say, topic, *arguments):
    return say('EVAL', SCHEDULE, 2, f'{topic}:schedules{{{topic}}}', topic, *arguments)


class Data:
    """Stores some of everything under several slots, and checks it in another cluster."""

    def __init__(self, cluster):
        wait_raised(cluster)
        say = speaker(cluster.nodes[0])
        say('ACL', 'SETUSER', 'ann', 'on', '>secret', '~*', '+@all')
        self.sha = say('SCRIPT', 'LOAD', "return redis.call('GET', KEYS[1])")
        self.session = say('SESSION.CREATE', 'TTL', HOUR)
        self.tokens = []
        for database, tag in self.places(say):
            self._fill_keys(say, tag, database)
            self._fill_messages(say, tag)
        for tag in TAGS:
            say('QUEUE.CREATE', tag[1])
            say('QUEUE.CREATE', f'{tag[1]}:schedules{tag}', 'PARTITIONS', 1, 'MAXAGE', 0, 'RETENTION', 0)
            self.release = schedule(say, tag[1], 'define', 'hourly', HOUR, '', 'UTC', 'scheduled', 0, HOUR)
        self.expected = self.read(say)

    @staticmethod
    def places(say):
        for database, tags in ((3, ['']), (7, ['']), (0, ['', *TAGS])):
            say('SELECT', database)
            yield from ((database, tag) for tag in tags)

    def _fill_keys(self, say, tag, database):
        token = int(say('LOCK.ACQUIRE', tag + 'lock', 'EXCLUSIVE', 'OWNER', 'ann', 'SESSION', self.session)['token'])
        self.tokens.append(token)
        say('LOCK.RELEASE', tag + 'free', say('LOCK.ACQUIRE', tag + 'free', 'SHARED')['lock_id'])
        say('SET', tag + 'string', f'{database}{tag}', 'PX', HOUR, 'FENCE', tag + 'lock', token)
        say('SET', tag + 'deleted', 'x', 'FENCE', tag + 'lock', token)
        say('DEL', tag + 'deleted')
        say('SET', tag + 'large', LARGE + tag)
        say('SETRANGE', tag + 'long', 100000, 'end')
        for size in (2, 600):
            say('HSET', f'{tag}hash{size}', *range(2 * size))
            say('ZADD', f'{tag}zset{size}', *range(2 * size))
            say('RPUSH', f'{tag}list{size}', *range(size))
            say('SADD', f'{tag}set{size}', *range(size))
        say('HPEXPIRE', tag + 'hash600', HOUR, 'FIELDS', 1, 0)

    @staticmethod
    def _fill_messages(say, tag):
        say('QUEUE.CREATE', tag + 'jobs', 'PARTITIONS', 4, 'VISIBILITY', HOUR, *spread(say))
        for i in range(8):
            say('XADD', tag + 'stream', f'{i + 1}-1', 'field', str(i) * 5000)
            say('QUEUE.PUBLISH', tag + 'jobs', f'job{i}', 'ID', f'id{i}')
        say('XADD', tag + 'short', '1-1', 'field', tag)
        say('XGROUP', 'CREATE', tag + 'stream', 'readers', 0)
        say('XREADGROUP', 'GROUP', 'readers', 'ann', 'COUNT', 3, 'STREAMS', tag + 'stream', '>')

    def read(self, say):
        """Returns the replies that resharding must not change."""
        found = {}
        for database, tag in self.places(say):
            commands = [('DBSIZE',), ('EVALSHA', self.sha, 1, tag + 'string'), ('XPENDING', tag + 'stream', 'readers')]
            commands += [('GET', tag + name) for name in ('large', 'long')]
            commands += [('XRANGE', tag + name, '-', '+') for name in ('stream', 'short')]
            for size in (2, 600):
                commands += [('HGETALL', f'{tag}hash{size}'), ('ZRANGE', f'{tag}zset{size}', 0, -1, 'WITHSCORES'),
                             ('LRANGE', f'{tag}list{size}', 0, -1), ('SORT_RO', f'{tag}set{size}')]
            found.update({(database, command): say(*command) for command in commands})
            found[database, tag] = [(held['owner'], held['token']) for held in say('LOCK.INFO', tag + 'lock')['holders']]
            cursor, keys = say('SCAN', 0, 'COUNT', 50)
            while cursor != '0':
                cursor, more = say('SCAN', cursor, 'COUNT', 50)
                keys += more
            found[database, 'keys'] = sorted(keys)
        return found

    def check(self, node, shards):
        say = speaker(node)
        found = self.read(say)
        assert not (wrong := [question for question, reply in self.expected.items() if found[question] != reply]), wrong
        assert f'keyspace_layout:sharded\r\nkeyspace_shards:{shards}\r\n' in say('INFO')
        assert len({say('CACHE.STATE', f'key{i}')['group'] for i in range(20 * shards)}) == shards
        for (_, tag), token in zip(self.places(say), self.tokens):
            assert HOUR / 2 < say('PTTL', tag + 'string') <= HOUR
            assert HOUR / 2 < say('HPTTL', tag + 'hash600', 'FIELDS', 1, 0)[0] <= HOUR
            for key in ('string', 'deleted'):
                expect_error('FENCED', say, 'SET', tag + key, 'stale', 'FENCE', tag + 'lock', token - 1)
        assert say('AUTH', 'ann', 'secret') == 'OK'

    def use_up(self, node):
        """Consumes the messages and takes over the locks."""
        say = speaker(node)
        say('SESSION.END', self.session)
        for _, tag in self.places(say):
            assert int(say('LOCK.ACQUIRE', tag + 'lock', 'EXCLUSIVE', 'WAIT', 20000)['token']) > max(self.tokens)
            for i in (7, 8):  # The first is a duplicate.
                say('QUEUE.PUBLISH', tag + 'jobs', f'job{i}', 'ID', f'id{i}')
            assert consume(say, tag + 'jobs', 9) == [f'job{i}' for i in range(9)]
            say('XADD', tag + 'stream', '9-1', 'field', 'new')
            entries = say('XREADGROUP', 'GROUP', 'readers', 'bob', 'STREAMS', tag + 'stream', '>')[tag + 'stream']
            assert [entry[0] for entry in entries] == [f'{i}-1' for i in range(4, 10)]
        for tag in TAGS:
            schedule(say, tag[1], 'tick', 'hourly', 'UTC', 2 * HOUR, '[0]', '', '', self.release, 1000, 2 * HOUR)
            assert consume(say, tag[1], 1) == ['scheduled']
            say('QUEUE.CREATE', tag + 'new')
            say('MULTI')
            for command in (('SET', tag, 1), ('QUEUE.PUBLISH', tag + 'jobs', 1), ('QUEUE.PUBLISH', tag + 'new', 1)):
                say(*command)
            assert len(say('EXEC')) == 3


def consume(say, topic, count):
    """Returns the sorted payloads of a topic, once there are at least `count`."""
    came = []

    def has_all():
        came.extend(say('QUEUE.CONSUME', topic, 'GROUP', 'workers', 'CONSUMER', 'c', 'COUNT', 100) or [])
        return len(came) >= count
    wait_for(f'the messages of {topic}', has_all)
    return sorted(message['payload'] for message in came)


@traits(tier='extended')
def test_everything_arrives_when_a_single_keyspace_is_sharded():
    needs_resharding()
    with Cluster(1, {'KEYSPACE': 'single', 'GROUPS': '3'}) as old, Cluster(1, sharded=True, start=False) as new:
        data = Data(old)
        assert '4 shards' in reshard(backup_of(old), new.nodes[0], 4)
        new.start()
        data.check(new.nodes[0], 4)
        assert new.nodes[0].metric('synaxis_active_locks') == len(data.tokens)
        data.use_up(new.nodes[0])


def test_a_sharded_cluster_is_resharded_twice_and_rescued():
    needs_resharding()
    with (Cluster(1, {'GROUPS': '2'}, sharded=True) as old, GatewayCluster(3, SECRET, start=False) as second,
          Cluster(3, start=False) as third, Cluster(1, start=False) as rescued):
        data = Data(old)
        reshard(backup_of(old), second.nodes[0], 4)
        second.start()  # Two nodes are empty, and learn the layout.
        second.wait_placed()
        second.nodes[0].kill()
        data.check(second.nodes[1], 4)
        assert data.read(speaker(second.gateway(**SECRET))) == data.expected

        path, now = backup_of(second), str(int(time.time()))
        assert inspect(path)['groups_of_cluster'] == 4
        for node in third.nodes:
            reshard(path, node, 12, '--cluster-time', now)
        third.start()
        third.wait_placed()
        data.check(third.nodes[1], 12)
        with third.nodes[0].client(3) as client:
            check_key_routes(client)

        third.nodes[2].terminate()
        assert inspect(third.nodes[2].data)['groups_of_cluster'] == 12
        rescue(third.nodes[2].data, rescued, '--yes')
        rescued.start()
        data.check(rescued.nodes[0], 12)
        data.use_up(third.nodes[0])


def test_a_planned_switch_reshards_what_the_standby_has_replayed():
    needs_resharding()
    with Cluster(1, {'KEYSPACE': 'single'}) as old, Cluster(2, start=False) as new:
        wait_raised(old)
        with Archiver(old) as archive, Standby(archive.path, new.nodes[0], '--shards', '5') as standby:
            standby.reach(archive.catch_up())
            data = Data(old)
            say = speaker(old.nodes[0])
            say('COPY', '{b}large', '{a}large', 'REPLACE')  # Two shards now share one value.
            say('RENAME', '{b}stream', 'moved')
            say('COPY', 'moved', '{b}stream')
            say('EVAL', "redis.call('MSET', 'a', 1, 'b', 2) return redis.call('SCAN', 0)", 0)
            data.expected = data.read(say)
            entries, address = say('XRANGE', 'moved', '-', '+'), f'127.0.0.1:{old.nodes[0].resp}'
            tool('switch', '--nodes', address)
            standby.promote('--force', '--nodes', address)
        new.start()
        data.check(new.nodes[1], 5)
        assert speaker(new.nodes[1])('XRANGE', 'moved', '-', '+') == entries
        data.use_up(new.nodes[1])


def test_an_unconfirmed_pop_and_a_contended_lock_follow_their_slot():
    needs_resharding()
    with behind_gateways(1, 1, {'KEYSPACE': 'single', 'REQUEST_TIMEOUT': '10000'}) as (old, gateway), Cluster(1, start=False) as new:
        say, worker, waiter = speaker(old.nodes[0]), gateway.client(), old.nodes[0].client()
        held = say('LOCK.ACQUIRE', '{a}', 'EXCLUSIVE', 'TTL', HOUR)
        waiter.send(encode('LOCK.ACQUIREALL', 'EXCLUSIVE', 2, '{a}', '{b}', 'WAIT', 60000))
        worker.send(encode('BLPOP', 'a', 0))
        wait_for('the waiters', lambda: blocked(gateway) and say('LOCK.INFO', '{a}')['waiters'])
        speaker(gateway)('DBSIZE')  # The leader has the pop by the time that it answers this.
        gateway.freeze()
        say('RPUSH', 'a', 'job')
        reshard(backup_of(old), new.nodes[0], 4)
        gateway.kill()
        new.start()
        say = speaker(new.nodes[0])
        # The pop of a gateway's client also outlasts that gateway's REQUEST_TIMEOUT.
        wait_for('the job to be put back', lambda: say('LRANGE', 'a', 0, -1) == ['job'], 60)
        assert say('KEYS', '*') == ['a']
        say('LOCK.RELEASE', '{a}', held['lock_id'])
        for name in ('{a}', '{b}'):
            assert int(say('LOCK.ACQUIRE', name, 'EXCLUSIVE')['token']) > int(held['token'])


def test_an_import_follows_into_a_resharded_cluster():
    needs_resharding()
    with Cluster(1, {'KEYSPACE': 'single'}) as old, Cluster(1, start=False) as new, Redis(*AT_ONCE) as redis:
        wait_raised(old)
        reshard(backup_of(old), new.nodes[0], 3)
        new.start()
        with Follower(redis.port, new) as follower, Client(redis.port) as source:
            source.cmd('MSET', *range(400))
            follower.cut_over()
        assert speaker(new.nodes[0])('DBSIZE') == 200


def test_what_cannot_be_resharded_is_refused():
    needs_resharding()
    with Cluster(1, start=False) as new:
        node = new.nodes[0]
        with Cluster(4, pbft=True) as old:
            wait_raised(old)
            assert 'PBFT cluster cannot be resharded' in reshard(backup_of(old), node, 2, code=2)
        with typed({'locks': 'lock_manager', 'keys': 'cache_node'}) as old:
            wait_raised(old)
            assert 'NODE_TYPE' in reshard(backup_of(old), node, 8, code=2)
        with Cluster(1, {'GROUPS': '3'}, sharded=True) as old:
            wait_raised(old)
            path = backup_of(old)
            for shards, advice in ((1, 'multiple of 3'), (4, 'multiple of 3'), (1024, 'at most 1023')):
                assert advice in reshard(path, node, shards, code=2)
            assert 'unset' in tool('restore', path, '--shards', '6', code=2, env={**node.env, 'GROUPS': '3'})
            assert not os.path.exists(node.data) or not os.listdir(node.data)
            reshard(path, node, 3)
            assert inspect(node.data)['groups_of_cluster'] == 3


def in_transaction(*commands):
    return [('MULTI',), *commands, ('EXEC',)]


# Each row has the kind under which its commands are counted, if any.
REQUESTS = [
    (None, [('EVAL', "redis.call('SET', '{a}1', 1)", 1, '{a}2'), ('EVAL', 'return 1', 0), ('SUNION', '{a}3', '{a}4')]),
    (None, in_transaction(('SET', '{a}1', 1, 'FENCE', 'other', 1), ('LOCK.ACQUIRE', '{a}', 'SHARED'), ('PUBLISH', 'b', 1))),
    (None, [('LOCK.ACQUIREALL', 'SHARED', 2, 'a', 'b'), ('SCRIPT', 'LOAD', 'return 2'), ('DBSIZE',)]),
    (None, [('SELECT', 1), ('SUNION', 'c', 'd'), ('EVAL', "redis.call('GET', 'a')", 0), *in_transaction(('DEL', 'a', 'b'))]),
    (None, [('XREAD', 'STREAMS', 'c', 'd', 0, 0)]),
    ('script', [('EVAL', "redis.call('SET', 'b', 1)", 1, 'a')]),
    ('script', [('EVAL', "redis.call('GET', 'a')", 0)]),
    ('script', [('EVAL', 'return 1', 2, 'a', 'b')]),
    ('script', [('EVAL', "redis.call('KEYS', '*')", 1, 'a')]),
    ('transaction', in_transaction(('SET', 'a', 1), ('GET', 'b'))),
    ('transaction', [('WATCH', 'b'), *in_transaction(('SET', 'a', 1))]),
    ('transaction', in_transaction(('SET', 'a', 1), ('LOCK.ACQUIRE', 'a', 'SHARED'))),
    ('transaction', [('QUEUE.CREATE', '{b}jobs'), *in_transaction(('SET', 'a', 1), ('QUEUE.PUBLISH', '{b}jobs', 1))]),
    ('command', [('SUNION', 'c', 'd')]),
    ('command', [('RPUSH', '{a}list', 1), ('BLPOP', '{a}list', '{b}list', 1)]),
    ('command', [('RPUSH', '{a}list', 1), ('SORT', '{a}list', 'GET', '{b}*')]),
    ('command', [('LOCK.ACQUIREALL', 'SHARED', 2, '{a}', '{b}')]),
    ('splittable', [('MSET', 'a', 1, 'b', 2)]),
    ('splittable', [('MGET', 'a', 'b')]),
]


@traits(tier='default')
def test_the_metric_counts_exactly_the_requests_that_shards_would_break():
    needs_resharding()
    with Cluster(1, {'KEYSPACE': 'single'}) as single, Cluster(1, {'GROUPS': '4'}, sharded=True) as sharded:
        def counts():
            text = single.nodes[0].request('GET', '/metrics')[1]
            return set(re.findall(r'^synaxis_cross_slot_total.*kind="(\w+)"} ([1-9]\d*)', text, re.MULTILINE))

        def run(cluster, commands):
            say = speaker(cluster.nodes[0])
            for command in commands:
                say(*command)

        wait_raised(single)
        wait_raised(sharded)
        for kind, commands in REQUESTS:
            before = counts()
            run(single, commands)
            assert [name for name, _ in counts() - before] == ([kind] if kind else []), commands
            if kind in (None, 'splittable'):
                run(sharded, commands)
            else:
                expect_error('CROSSGROUP ERR', run, sharded, commands)
