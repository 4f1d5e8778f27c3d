"""MULTI, EXEC and WATCH: commands on keys, locks and queues are applied in one log entry, or not at all."""
import random
import re
import threading
import time

from harness import MEMORY_SLACK, PBFT, SLOW, Cluster, acquire, cluster_version, expect_error, needs_one_program, retry, wait_for, wait_raised
from resp import ProtocolError, RespError, as_map, encode, text
from support.locks import hang_up, no_majority
from support.transactions import pipeline, together
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True, beside=True)

POLICIES = ('through',) if PBFT else ('through', 'back')


def test_all_commands_are_answered_in_their_order():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        for proto in (2, 3):
            for node in cluster.nodes:
                client = node.client(proto)
                got = together(client, ('SET', '{a}1', 'x'), ('GET', '{a}1'), ('PING',), ('INCR', '{a}n'), ('MSET', '{a}2', 'y', '{a}3', 'z'),
                               ('MGET', '{a}1', '{a}2', '{a}none'), ('DEL', '{a}1', '{a}2', '{a}n'), ('GET', '{a}1'))
                assert got == ['OK', 'x', 'PONG', 1, 'OK', ['x', 'y', None], 3, None], got
                assert client.cmd('GET', '{a}3') == 'z' and client.cmd('PING') == 'PONG'
                with node.client(proto) as fresh:  # A new connection has no estimate of its reply sizes yet.
                    got = together(fresh, *(('SET', '{a}old', i, 'GET') for i in range(3)), ('GETSET', '{a}old', 3), ('GETDEL', '{a}old'))
                    assert got == [None, '0', '1', '2', '3'], got


def test_client_list_shows_how_much_is_queued():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client() as other:
        wait_raised(cluster)
        for command, queued in ((None, -1), (('MULTI',), 0), (('PING',), 1), (('EXEC',), -1)):
            if command:
                client.cmd(*command)
            # A connection that wait_raised() closed may still be listed for a moment.
            wait_for(f'{queued} after {command}', lambda queued=queued:
                     sorted(re.findall(r' multi=(\S+) ', other.cmd('CLIENT', 'LIST'))) == sorted(['-1', str(queued)]))


def test_monitor_shows_the_commands_of_a_transaction():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client() as watcher:
        wait_raised(cluster)
        assert watcher.cmd('MONITOR') == 'OK'
        together(client, ('SET', 'a', 1), ('PING',))
        cluster.nodes[0].request('POST', '/txn', {'commands': [['GET', 'a']]})
        seen = [watcher.read(10 * SLOW).split(b'] ')[1] for _ in range(5)]
        assert seen == [b'"MULTI"', b'"SET" "a" "1"', b'"PING"', b'"exec"', b'"GET" "a"'], seen


def test_an_error_of_one_command_does_not_abort_the_others():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        client.cmd('SET', '{a}text', 'x')
        got = together(client, ('INCR', '{a}text'), ('INCR', '{a}n'), ('SET', '{a}n', '1', 'NOSUCH'), ('INCR', '{a}n'))
        assert [type(one) for one in got] == [RespError, int, RespError, int] and got[3] == 2, got


def test_missing_streams_are_looked_up_once():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        for node in cluster.nodes:
            client = node.client()
            client.cmd('SELECT', 1)
            got = together(client, ('XACK', 'none', 'g', '1-1'), ('XACK', 'nothing', 'g', '1-1'), ('XACK', 'none', 'g', '1-1'), ('SET', 'a', 'x'))
            assert got == [0, 0, 0, 'OK'], got
            status, said = node.request('POST', '/txn?db=1', {'commands': [['XACK', 'none', 'g', '1-1'], ['XACK', 'nothing', 'g', '1-1']]})
            assert (status, said) == (200, {'results': [0, 0]}), said


def test_a_stream_deleted_by_another_client_is_recreated():
    """A node's cached topic metadata may be stale, but that must be invisible to clients."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        one, two = (node.client() for node in cluster.nodes[:2])
        for client in (one, two):
            client.cmd('SELECT', 1)

        def add_by_http():
            return cluster.nodes[0].request('POST', '/txn?db=1', {'commands': [['XADD', 's', '1-1', 'n', '1'], ['GET', 'a']]})[1]['results']

        for end in (('DEL', 's'), ('FLUSHDB',), ('FLUSHALL',), ('RENAME', 's', 't')):
            for ends in (one, two):
                retry(one.cmd, 'XADD', 's', '5-1', 'n', 1)
                ends.cmd(*end)
                assert together(one, ('XADD', 's', '1-1', 'n', 1), ('XACK', 's', 'g', '1-1'), ('SET', 'a', 'x')) == ['1-1', 0, 'OK'], end
                ends.cmd(*end)
                one.cmd('SET', 'a', 'x')
                assert add_by_http() == ['1-1', 'x'], end
                ends.cmd('DEL', 's')


def test_a_stream_that_was_only_waited_for_does_not_exist():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        client.cmd('SELECT', 1)
        assert client.cmd('XREAD', 'BLOCK', 1, 'STREAMS', 's', '$') is None
        assert together(client, ('EXISTS', 's'), ('TYPE', 's'), ('DEL', 's'), ('TTL', 's')) == [0, 'none', 0, -2]
        assert together(client, ('XADD', 's', '1-1', 'n', 1), ('EXISTS', 's')) == ['1-1', 1]


def test_an_invalid_transaction_is_refused_and_changes_nothing():
    """This covers the known difference from Redis that test_cache.py labels "crossgroup"."""
    with Cluster(1, env={'GROUPS': '4'}, sharded=True) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        for bad in (('NOSUCH', 'x'), ('GET',), ('SHUTDOWN',) if PBFT else ('KEYS', '*'), ('SUBSCRIBE', 'x'), ('MULTI',), ('WATCH', '{a}1')):
            assert client.cmd('MULTI') == 'OK' and client.cmd('SET', '{a}1', 'x') == 'QUEUED'
            expect_error('ERR', client.cmd, *bad)
            if bad[0] in ('MULTI', 'WATCH'):
                assert client.cmd('DISCARD') == 'OK'
            else:
                expect_error('EXECABORT', client.cmd, 'EXEC')
            assert client.cmd('GET', '{a}1') is None
        if not PBFT:  # PBFT has only one group.
            names = [f'key{i}' for i in range(20)]
            answer = together(client, *[('SET', name, 'x') for name in names])
            assert isinstance(answer, RespError) and answer.word == 'CROSSGROUP', answer
            assert client.cmd('MGET', *names) == [None] * 20
        expect_error('ERR', client.cmd, 'EXEC')
        expect_error('ERR', client.cmd, 'DISCARD')
        assert together(client) == [] and client.cmd('PING') == 'PONG'


@traits(tier='extended')
def test_replies_may_exceed_a_frame():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        retry(cluster.nodes[0].client().cmd, 'SET', '{a}large', 'x' * 1000000)
        for node in cluster.nodes:
            client = node.client()
            for commands in ([('GET', '{a}large')] * 6, [('COPY', '{a}large', '{a}new')] + [('GETRANGE', '{a}new', 0, -1)] * 6):
                assert together(client, ('INCR', '{a}n'), *commands)[-6:] == ['x' * 1000000] * 6
            acquire(client, f'{{a}}{node.name}', 'OWNER', 'a', 'META', 'x' * 4000)
            shown = together(client, ('INCR', '{a}seen'), *[('LOCK.INFO', f'{{a}}{node.name}')] * 5000)
            assert shown[0] > 0 and as_map(shown[1])['state'] != 'FREE' and shown[-1] == shown[1], (shown[0], shown[1], shown[-1])
            short = [('GETRANGE', '{a}large', 0, 9)] * 1000 + [('APPEND', '{a}short', 'x'), ('GET', '{a}short')] * 100
            assert len(together(client, *[('GET', '{a}large')] * 3, *short)) == 1203


def test_the_ceiling_fails_only_the_command_that_is_too_long():
    needs_one_program('earlier releases skip the remaining commands', since=13)
    with Cluster(1, env={'WORK_CEILING': '10ms'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'EVAL', 'return 1', 0)  # A script waits until the setting is replicated.
        client.cmd('SET', '{a}1', 'x' * 1000000)
        reads = [('BITCOUNT', '{a}1')] * 3000
        got = together(client, *reads, ('DEL', '{a}1'))
        assert isinstance(got, RespError) and got.word == 'LIMIT' and 'nothing was done' in got.text, got
        got = together(client, ('INCR', '{a}n'), *reads, ('DEL', '{a}1'))
        failed = [reply for reply in got if isinstance(reply, RespError)]
        assert got[0] == got[-1] == 1 and failed and all(reply.word == 'LIMIT' for reply in failed), got[-3:]
        assert client.cmd('EXISTS', '{a}n', '{a}1') == 1

        # Runaway scripts leave every later command its share.
        client.cmd('MSET', '{a}ann', 100, '{a}bob', 0)
        loop, credit = 'while true do end', "return redis.call('INCRBY', KEYS[1], 25)"
        got = together(client, ('DECRBY', '{a}ann', 50), ('EVAL', loop, 1, '{a}'), ('INCRBY', '{a}bob', 25),
                       ('EVAL', loop + ' ', 1, '{a}'), ('EVAL', credit, 1, '{a}bob'), ('QUEUE.PUBLISH', '{a}events', 'paid'))
        assert [isinstance(reply, RespError) for reply in got] == [False, True, False, True, False, False], got
        assert client.cmd('MGET', '{a}ann', '{a}bob') == ['50', '50']


def test_runaway_scripts_of_one_transaction_share_one_further_ceiling():
    needs_one_program('earlier releases skip the remaining commands', since=13)
    count = "while true do redis.call('INCR', KEYS[1]) for i = 1, 100 do end end"
    with Cluster(1, env={'WORK_CEILING': '10ms'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'EVAL', 'return 1', 0)  # A script waits until the setting is replicated.
        expect_error('ERR', client.cmd, 'EVAL', count + ' ', 1, '{a}alone')
        got = together(client, *[('EVAL', count, 1, '{a}together')] * 20, ('SET', '{a}last', 1))
        assert got[-1] == 'OK' and all(isinstance(reply, RespError) for reply in got[:-1]), got
        alone, in_all = map(int, client.cmd('MGET', '{a}alone', '{a}together'))
        assert alone < in_all <= 2 * alone, (alone, in_all)


@traits(tier='extended')
def test_a_transaction_with_too_many_replies_runs_to_its_end_and_pops_nothing_unseen():
    needs_one_program('earlier releases skip the remaining commands', since=13)
    with Cluster(1, env={'SCRIPT_MEMORY': '16mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'EVAL', 'return 1', 0)  # A script waits until the setting is replicated.
        value = 'x' * 1000000
        for command in (('SET', '{a}s', value), ('RPUSH', '{a}l', value), ('SADD', '{a}e', value), ('ZADD', '{a}z', 1, value),
                        ('XADD', '{a}x', '*', 'f', value[:400000]), ('XGROUP', 'CREATE', '{a}x', 'g', 0)):
            client.cmd(*command)
        takes = [('GETDEL', '{a}s'), ('GETSET', '{a}s', ''), ('LPOP', '{a}l'), ('SPOP', '{a}e'), ('ZPOPMIN', '{a}z'),
                 ('LMPOP', 1, '{a}l', 'LEFT'), ('BLPOP', '{a}l', 1), ('EVAL', "return redis.call('LPOP', KEYS[1])", 1, '{a}l'),
                 ('XREADGROUP', 'GROUP', 'g', 'c', 'NOACK', 'STREAMS', '{a}x', '>')]
        reads = [('GET', '{a}s')] * 40 + [('GETRANGE', '{a}s', 0, 99999)] * 10
        got = together(client, ('INCR', '{a}n'), *reads, *takes, ('INCR', '{a}n'))
        assert got[1] == value and got[-1] == 2
        refused = [isinstance(reply, RespError) for reply in got[-1 - len(takes):-1]]
        assert all(refused), [str(reply)[:80] for reply in got[-1 - len(takes):]]
        assert client.cmd('EXISTS', '{a}l', '{a}e', '{a}z') == 3 and client.cmd('GET', '{a}s') == value
        assert client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', '{a}x', '>')


def test_a_script_that_exhausts_the_memory_leaves_room_for_later_commands():
    needs_one_program('earlier releases skip the remaining commands', since=13)
    with Cluster(1, env={'SCRIPT_MEMORY': '16mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        retry(client.cmd, 'EVAL', 'return 1', 0)  # A script waits until the setting is replicated.
        hog = "while true do redis.call('INCR', KEYS[1]) end"
        credit = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
        got = together(client, ('INCR', '{a}n'), ('EVAL', hog, 1, '{a}' + 'k' * 1000), ('EVAL', credit, 2, '{a}n', '{a}m'))
        assert 'SCRIPT_MEMORY' in got[1].text and got[2] == 1, got


def test_a_long_bitmap_needs_its_room_once():
    with Cluster(1, env={'GROUPS': '1', 'CACHE_MEMORY': '4mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for key in ('{a}new', '{a}new', '{a}other'):
            assert len(together(client, *[('SETBIT', key, 8000000 - i, 1) for i in range(200)])) == 200
        # As in Redis, a transaction that begins below the limit runs to its end, and the next one is refused.
        assert together(client, *[('SETBIT', f'{{a}}{i}', 8000000, 1) for i in range(3)]) == [0, 0, 0]
        full = pipeline(client, [('MULTI',), ('DEL', '{a}none'), ('SETBIT', '{a}3', 8000000, 1), ('EXEC',)])
        assert full[-1].word == 'EXECABORT' and any('OOM ' in str(reply) for reply in full), full
        assert client.cmd('EXISTS', '{a}3') == 0 and client.cmd('BITCOUNT', '{a}new') == 200


@traits(tier='extended')
def test_numbers_of_thousands_of_digits_do_not_hold_up_the_cluster():
    with Cluster(1, env={'WORK_CEILING': '30ms'}) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        retry(client.cmd, 'EVAL', 'return 1', 0)
        client.cmd('SET', '{a}long', '1e4900')
        for commands in ([('INCRBYFLOAT', '{a}long', '1')] * 9000, [('SET', '{a}new', '1e4900')] + [('INCRBYFLOAT', '{a}new', '1')] * 9000,
                         [('INCRBYFLOAT', '{a}none', '1e4000')] * 9000):
            refused = together(client, *commands)
            refused = refused[-1] if isinstance(refused, list) else refused  # At cluster version 12, EXEC itself fails.
            assert isinstance(refused, RespError) and refused.word == 'LIMIT', refused
            assert len(together(client, *commands[:9])) == 9
        assert together(client, *[('INCRBYFLOAT', '{a}small', '0.5')] * 9000)[-1] == '4500'


@traits(pbft_in_ci=True)
def test_a_changed_watched_key_aborts_the_transaction():
    for policy in POLICIES:
        with Cluster(3, env={'CACHE_WRITE_POLICY': policy}) as cluster:
            wait_raised(cluster)
            mine, other = cluster.nodes[0].client(), cluster.nodes[1].client()
            retry(mine.cmd, 'SET', '{a}1', '1')
            changes = {'written': ('SET', '{a}1', '9'), 'the same value': ('SET', '{a}1', '1'), 'deleted': ('DEL', '{a}1'), 'expired': ('PEXPIRE', '{a}1', '1'),
                       'all deleted': ('FLUSHALL',)}
            for what, words in changes.items():
                retry(mine.cmd, 'SET', '{a}1', '1')
                assert mine.cmd('WATCH', '{a}1', '{a}other') == 'OK'
                assert mine.cmd('GET', '{a}1') == '1'
                other.cmd(*words)
                wait_for('the end of the key', lambda what=what: what != 'expired' or other.cmd('EXISTS', '{a}1') == 0)
                assert together(mine, ('SET', '{a}1', 'mine')) is None, (policy, what)
                assert mine.cmd('GET', '{a}1') != 'mine'
            mine.cmd('SET', '{a}1', '1')
            for forget in ((), ('UNWATCH',), ('DISCARD',)):
                assert mine.cmd('WATCH', '{a}1', '{a}none') == 'OK'
                if forget:
                    other.cmd('SET', '{a}1', '2')
                    if forget[0] == 'DISCARD':
                        mine.cmd('MULTI')
                    assert mine.cmd(*forget) == 'OK'
                assert together(mine, ('SET', '{a}1', 'mine'), ('GET', '{a}1')) == ['OK', 'mine'], (policy, forget)


def test_an_absent_key_is_watched_past_flushall():
    """As in Redis, FLUSHALL does not abort a transaction that watches an absent key.

    With write-back it does, because the key may have had an unflushed value in between.
    """
    for policy in POLICIES:
        with Cluster(3, env={'CACHE_WRITE_POLICY': policy}) as cluster:
            wait_raised(cluster)
            mine, other = cluster.nodes[0].client(), cluster.nodes[1].client()
            made = ('SET', '{a}none', 1)
            for between, done in (([('FLUSHALL',)], ['OK']), ([made, ('FLUSHALL',)], None), ([made, ('DEL', '{a}none')], None),
                                  ([('SET', '{a}other', 1), ('FLUSHALL',)], ['OK'])):
                assert mine.cmd('WATCH', '{a}none') == 'OK'
                for words in between:
                    assert other.cmd(*words) in ('OK', 1)
                expected = done if policy == 'through' else None
                assert together(mine, ('SET', '{a}mine', 'x')) == expected, (policy, between)


def test_what_a_connection_watches_is_bounded():
    with Cluster(1, env={'CLIENT_MEMORY': '8mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        many = ['{a}' + 'x' * 900] * 300
        for _ in range(28):
            assert client.cmd('WATCH', *many) == 'OK'
        expect_error('LIMIT', client.cmd, 'WATCH', *many)
        assert together(client, ('PING',)) == ['PONG'] and client.cmd('WATCH', '{a}1') == 'OK'


def test_a_worker_that_lost_its_lock_changes_nothing():
    with Cluster(3, env={'GROUPS': '3'}) as cluster:
        wait_raised(cluster)
        client, other = cluster.nodes[0].client(), cluster.nodes[1].client()
        held = acquire(client, '{job}7', 'OWNER', 'a', 'TTL', 60000)
        done = together(client, ('LOCK.CHECK', '{job}7', held['token']), ('SET', '{job}result', 'paid'), ('LOCK.RELEASE', '{job}7', held['lock_id']))
        assert done == [1, 'OK', 1], done
        later = acquire(other, '{job}7', 'OWNER', 'b', 'TTL', 60000)
        late = together(client, ('LOCK.CHECK', '{job}7', held['token']), ('SET', '{job}result', 'paid twice'))
        assert isinstance(late, RespError) and late.word == 'FENCED' and str(later['token']) in late.text, late
        assert client.cmd('GET', '{job}result') == 'paid'


def test_a_stale_fencing_token_aborts_the_transaction():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        client.cmd('SET', '{q}k', 'new', 'FENCE', '{q}lock', 7)
        late = together(client, ('INCR', '{q}n'), ('SET', '{q}k', 'old', 'FENCE', '{q}lock', 6))
        assert isinstance(late, RespError) and late.word == 'FENCED' and client.cmd('GET', '{q}n') is None, late
        assert together(client, ('SET', '{q}k', 'newer', 'FENCE', '{q}lock', 8), ('INCR', '{q}n')) == ['OK', 1]


def test_a_released_lock_goes_to_its_waiter():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        client, waiter = cluster.nodes[0].client(), cluster.nodes[1].client()
        held = acquire(client, '{q}lock', 'OWNER', 'a', 'TTL', 60000)
        waiter.send(encode('LOCK.ACQUIRE', '{q}lock', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 30000))
        wait_for('b to queue', lambda: 'b' in str(client.cmd('LOCK.WAITGRAPH')))
        got = together(client, ('LOCK.RELEASE', '{q}lock', held['lock_id']),
                       ('LOCK.ACQUIRE', '{q}lock', 'EXCLUSIVE', 'OWNER', 'a', 'WAIT', 9000),
                       ('LOCK.ACQUIRE', '{q}new', 'SHARED', 'OWNER', 'a'))
        assert got[0] == 1 and isinstance(got[1], RespError) and got[1].word == 'LOCKED' and as_map(got[2])['owner'] == 'a', got
        granted = as_map(waiter.cmd_reply(10 * SLOW))
        assert granted['owner'] == 'b' and int(granted['token']) > int(held['token'])


def test_released_locks_can_be_reacquired_in_the_same_transaction():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        held = {name: acquire(client, name, 'OWNER', 'a', 'TTL', 60000) for name in ('{q}1', '{q}2', '{q}3')}
        again = [words for name in ('{q}1', '{q}2')
                 for words in (('LOCK.RELEASE', name, held[name]['lock_id']), ('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', 'b', 'TTL', 60000))]
        got = together(client, *again, ('LOCK.RELEASE', '{q}3', held['{q}3']['lock_id']))
        assert got[::2] == [1, 1, 1] and [as_map(grant)['owner'] for grant in got[1::2]] == ['b', 'b'], got
        assert [as_map(client.cmd('LOCK.INFO', name))['state'] for name in held] == ['EXCLUSIVE', 'EXCLUSIVE', 'FREE']


def test_a_lock_whose_client_has_gone_is_released():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        client, gone = leader.client(timeout=60), leader.client()
        with no_majority(cluster, leader):
            gone.send(b''.join(encode(*words) for words in (('MULTI',), ('LOCK.ACQUIRE', 'one', 'EXCLUSIVE', 'OWNER', 'job', 'TTL', 600000), ('EXEC',))))
            wait_for('the transaction to be on its way', lambda: leader.metric('synaxis_requests_in_flight') > 0)
            hang_up(leader, gone)
        held = acquire(client, 'one', 'OWNER', 'other', 'TTL', 600000, 'WAIT', 60000)
        assert client.cmd('LOCK.RELEASE', 'one', held['lock_id']) == 1


def test_a_new_session_is_attached_to_the_group():
    with Cluster(3, env={'GROUPS': '6'}, sharded=True) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        for i in range(8):
            session = client.cmd('SESSION.CREATE', 'TTL', 60000)
            got = together(client, ('LOCK.ACQUIRE', f'{{{i}}}lock', 'EXCLUSIVE', 'SESSION', session),
                           ('LOCK.ACQUIRE', f'{{{i}}}two', 'EXCLUSIVE', 'CONNECTION'), ('SET', f'{{{i}}}key', i))
            assert as_map(got[0])['resource'] == f'{{{i}}}lock' and as_map(got[1])['resource'] == f'{{{i}}}two' and got[2] == 'OK', got
            client.cmd('SESSION.END', session)
            wait_for('the lock to end', lambda i=i: as_map(client.cmd('LOCK.INFO', f'{{{i}}}lock'))['state'] == 'FREE')


@traits(tier='extended')
def test_a_session_with_many_locks_is_attached_once():
    with Cluster(3, env={'GROUPS': '6'}, sharded=True) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        for i in range(8):
            session = client.cmd('SESSION.CREATE', 'TTL', 60000)
            got = together(client, *[('LOCK.ACQUIRE', f'{{{i}}}lock{k}', 'EXCLUSIVE', 'SESSION', session) for k in range(2000)])
            assert isinstance(got, list) and as_map(got[-1])['resource'] == f'{{{i}}}lock1999', got
        sent = sum(node.metric('synaxis_peer_bytes_out_total') for node in cluster.nodes)
        assert sent < 64 << 20, sent


@traits(pbft_in_ci=True)
def test_a_job_leaves_its_result_and_the_next_message_once():
    with Cluster(3, env={'GROUPS': '3'}) as cluster:
        wait_raised(cluster)
        worker, other = cluster.nodes[0].client(3), cluster.nodes[1].client(3)
        for topic in ('orders', 'mails'):
            worker.cmd('QUEUE.CREATE', f'{{shop}}{topic}', 'PARTITIONS', 1)
        first = together(worker, ('QUEUE.PUBLISH', '{shop}orders', 'one'), ('XADD', '{shop}log', '1-1', 'a', 'b'), ('QUEUE.PUBLISH', '{shop}orders', 'two'))
        assert first == ['{shop}orders:0:0', '1-1', '{shop}orders:0:1'], first
        take = ('QUEUE.CONSUME', '{shop}orders', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 5000, 'VISIBILITY', 60000)
        message = text(worker.cmd(*take))[0]
        lock = acquire(worker, '{shop}lock', 'OWNER', 'a', 'TTL', 60000)
        job = (('LOCK.CHECK', '{shop}lock', lock['token']), ('SET', '{shop}one', 'done'), ('QUEUE.PUBLISHBATCH', '{shop}mails', 2, 'x', 'y'),
               ('QUEUE.ACK', '{shop}orders', 'GROUP', 'g', message['receipt']), ('LOCK.RELEASE', '{shop}lock', lock['lock_id']))
        done = together(worker, *job)
        assert done == [1, 'OK', ['{shop}mails:0:0', '{shop}mails:0:1'], 1, 1], done
        again = together(other, *job[1:4])
        assert isinstance(again, RespError) and again.word == 'STALERECEIPT', again
        assert as_map(other.cmd('QUEUE.INFO', '{shop}mails'))['messages'] == 2
        late = together(worker, *job)
        assert isinstance(late, RespError) and late.word in ('FENCED', 'STALERECEIPT'), late
        assert text(other.cmd(*take))[0]['payload'] == 'two'


def test_a_fenced_publish_commits_with_the_release_of_its_lock():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client, waiter = cluster.nodes[0].client(), cluster.nodes[0].client()
        client.cmd('QUEUE.CREATE', '{q}t', 'PARTITIONS', 1)
        held = acquire(client, '{q}lock', 'OWNER', 'a', 'TTL', 60000)
        waiter.send(encode('LOCK.ACQUIRE', '{q}lock', 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 30000))
        wait_for('b to queue', lambda: 'b' in str(client.cmd('LOCK.WAITGRAPH')))
        job = (('QUEUE.PUBLISH', '{q}t', 'x', 'FENCE', '{q}lock', held['token']), ('LOCK.RELEASE', '{q}lock', held['lock_id']))
        assert together(client, *job) == ['{q}t:0:0', 1]
        assert as_map(waiter.cmd_reply(10 * SLOW))['owner'] == 'b'
        late = together(client, *job)
        assert isinstance(late, RespError) and late.word == 'FENCED', late


@traits(tier='full')
def test_a_full_partition_aborts_the_transaction():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        client.cmd('QUEUE.CREATE', '{q}t', 'PARTITIONS', 1)
        for size in [1000] * 1999 + [999]:
            client.cmd('QUEUE.PUBLISHBATCH', '{q}t', size, *['x'] * size, 'DELAY', 3600000)
        one = ('QUEUE.PUBLISH', '{q}t', 'x', 'DELAY', 3600000)
        full = together(client, ('SET', '{q}k', 1), one, one)
        assert isinstance(full, RespError) and full.word == 'BUSY' and client.cmd('GET', '{q}k') is None, full
        assert together(client, ('SET', '{q}k', 1), one)[0] == 'OK'


def test_a_topic_that_was_made_again_is_found():
    with Cluster(3, env={'GROUPS': '3'}) as cluster:
        wait_raised(cluster)
        one, other = cluster.nodes[0].client(), cluster.nodes[1].client()
        made = together(one, ('QUEUE.PUBLISH', '{t}t', 'x', 'KEY', 'k'))
        assert made[0].startswith('{t}t:') and made[0].endswith(':0'), made
        none = together(one, ('QUEUE.ACK', '{t}none', 'GROUP', 'g', '0-1-0-1'), ('SET', '{t}k', 1))
        assert isinstance(none[0], RespError) and none[0].word == 'NOTOPIC' and none[1] == 'OK', none
        other.cmd('QUEUE.DELETE', '{t}t')
        other.cmd('QUEUE.PUBLISH', '{t}t', 'y', 'KEY', 'k')

        def published():
            got = together(one, ('QUEUE.PUBLISH', '{t}t', 'z', 'KEY', 'k'))
            return got if isinstance(got, list) else None
        # From version 13 on, the new topic continues the offsets of the deleted one.
        assert wait_for('the new topic to be known', published)[0].endswith(':2' if cluster_version(cluster.nodes[0]) >= 13 else ':1')


def test_a_transaction_waiting_for_a_topic_stores_its_arguments_once():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        node = cluster.leader()
        with no_majority(cluster, node):
            answer = node.request('POST', '/txn', {'commands': [['QUEUE.PUBLISH', 'new', 'x' * 900_000]]}, timeout=30)
        with open(f'/proc/{node.proc.pid}/status', encoding='ascii') as status:
            peak = next(int(line.split()[1]) for line in status if line.startswith('VmHWM'))
        assert answer[1].get('code') in ('LOADING', 'NOQUORUM') and peak < 150_000 * MEMORY_SLACK, (answer, peak)


def test_transactions_by_http():
    with Cluster(3, env={'GROUPS': '3'}, sharded=True) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        job = [['SET', '{a}k', 'v'], ['INCR', '{a}n'], ['INCR', '{a}k'], ['QUEUE.PUBLISH', '{a}new', {'encoding': 'base64', 'data': 'AAE='}, 'KEY', 1],
               ['MGET', '{a}k', '{a}none']]
        status, done = node.request('POST', '/txn', {'commands': job})
        assert status == 200 and done['results'][:2] == ['OK', 1] and done['results'][4] == ['v', None], done
        assert done['results'][2]['code'] == 'ERR' and done['results'][3].startswith('{a}new:'), done
        apart = [['SET', name, 1] for name in 'abcd']
        fenced = [['SET', '{a}k', 'x'], ['LOCK.CHECK', '{a}lock', 7]]
        crosses = [] if PBFT else [(apart, 422, 'CROSSGROUP')]
        for commands, code, word in (*crosses, ([['INFO'] if PBFT else ['KEYS', '*']], 400, 'ERR'), ([['GET']], 400, 'ERR'), ([['NOSUCH']], 400, 'ERR'),
                                     (fenced, 412, 'FENCED'), ([[]], 400, 'ERR'), ([], 400, 'ERR')):
            status, refused = node.request('POST', '/txn', {'commands': commands})
            assert status == code and refused['code'] == word, (commands, status, refused)
        assert node.client().cmd('GET', '{a}k') == 'v'


class Transfers:
    """Clients that transfer money, with WATCH or with DECRBY and INCRBY, while others check the total."""
    ACCOUNTS, EACH = 8, 1000

    def __init__(self, nodes):
        self.nodes = nodes
        self.names = [f'{{bank}}{i}' for i in range(self.ACCOUNTS)]
        self.over, self.moved, self.wrong = threading.Event(), [0] * 6, []
        self.threads = [threading.Thread(target=self.work, args=(i,), daemon=True) for i in range(len(self.moved))]

    def one(self, client, dice, at):
        a, b = dice.sample(self.names, 2)
        much = dice.randint(1, 20)
        if at % 3 == 0:
            seen = together(client, *[('GET', name) for name in self.names])
            if isinstance(seen, RespError):
                raise seen
            if sum(int(value) for value in seen) != self.ACCOUNTS * self.EACH:
                self.wrong.append(seen)
        elif at % 3 == 1:
            together(client, ('DECRBY', a, much), ('INCRBY', b, much))
        else:
            client.cmd('WATCH', a, b)
            left, has = (int(client.cmd('GET', name)) for name in (a, b))
            together(client, ('SET', a, left - much), ('SET', b, has + much))

    def work(self, at):
        dice, client = random.Random(at), None
        while not self.over.is_set():
            try:
                client = client or dice.choice(self.nodes).client()
                self.one(client, dice, at)
                self.moved[at] += 1
            except (OSError, RespError, ProtocolError):
                client = None
                time.sleep(0.01)

    def goes_on(self, what):
        before = list(self.moved)
        wait_for(f'clients to go on after {what}', lambda: all(now > then + 20 for now, then in zip(self.moved, before)), 30)


@traits(tier='extended')
def test_money_is_neither_made_nor_lost_while_leaders_die():
    for policy in POLICIES:
        with Cluster(3, env={'CACHE_WRITE_POLICY': policy}) as cluster:
            wait_raised(cluster)
            load = Transfers(cluster.nodes)
            retry(cluster.nodes[0].client().cmd, 'MSET', *[word for name in load.names for word in (name, load.EACH)])
            for thread in load.threads:
                thread.start()
            for turn in range(3):
                load.goes_on(f'start {turn}')
                victim = cluster.nodes[turn]
                victim.kill()
                load.goes_on(f'kill {turn}')
                victim.start()
                cluster.wait_ready([victim])
            load.over.set()
            for thread in load.threads:
                thread.join(30 * SLOW)
            seen = retry(cluster.nodes[0].client().cmd, 'MGET', *load.names)
            assert not load.wrong and sum(int(value) for value in seen) == load.ACCOUNTS * load.EACH, (policy, load.wrong[:3], seen)
