"""Lists, sets, SORT, BITOP and BITFIELD together with the rest of the server: limits, groups, databases, access rules,
CLIENT TRACKING and write-back. test_random_commands.py compares their replies with those of Redis."""
import collections
import contextlib

from harness import CALM, SLOW, Cluster, expect_error, needs_raft, wait_raised
from resp import RespError, as_map, text
from test_cache_coherence import BACK
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)

CALL = 'return redis.call(unpack(ARGV))'


@contextlib.contextmanager
def started(count, env=None, **options):
    """Yields a cluster at the newest version, and a client of its first node."""
    with Cluster(count, env=env or CALM, **options) as cluster, cluster.nodes[0].client(timeout=30 * SLOW) as client:
        wait_raised(cluster)
        yield cluster, client


@traits(tier='extended')
def test_a_job_moves_between_lists_at_any_node():
    with started(3) as (cluster, first):
        second, third = (node.client() for node in cluster.nodes[1:3])
        assert first.cmd('LPUSH', 'wait', 'a', 'b', 'c') == 3
        assert second.cmd('LMOVE', 'wait', 'active', 'RIGHT', 'LEFT') == 'a'
        for words in (['MULTI'], ['LREM', 'active', 1, 'a'], ['SADD', 'done', 'a'], ['RPOPLPUSH', 'wait', 'active']):
            third.cmd(*words)
        assert third.cmd('EXEC') == [1, 1, 'b']
        assert first.cmd('EVAL', "return redis.call('SADD', 'done', redis.call('LPOP', 'active'))", 0) == 1
        assert second.cmd('SORT_RO', 'done', 'ALPHA') == ['a', 'b'] and third.cmd('EXISTS', 'active') == 0


def test_lmpop_names_its_key_without_the_database():
    with started(1) as (_, client):
        client.cmd('SELECT', 3)
        client.cmd('RPUSH', 'q', '{db#3}x', 'y')
        assert client.cmd('LMPOP', 2, 'none', 'q', 'LEFT') == ['q', ['{db#3}x']]
        assert client.cmd('EVAL', CALL, 0, 'LMPOP', 1, 'q', 'LEFT') == ['q', ['y']]


@traits(tier='extended')
def test_random_members_are_uniform_and_distinct():
    with started(1) as (_, client):
        for size in (10, 300):
            members = {f'm{i}' for i in range(size)}
            client.cmd('SADD', 's', *members)
            # The chance that a fair draw misses a member, or meets one twice as often as expected, is below 1e-20.
            for drawn in (client.cmd('SRANDMEMBER', 's', -200 * size),
                          [member for _ in range(400) for member in client.cmd('SRANDMEMBER', 's', size // 2)]):
                counts = collections.Counter(drawn)
                assert set(counts) == members and max(counts.values()) < 400, counts
            assert len(set(client.cmd('SRANDMEMBER', 's', size - 1))) == size - 1
            popped = [client.cmd('SPOP', 's'), *client.cmd('SPOP', 's', size // 2)]
            assert sorted(popped + client.cmd('SMEMBERS', 's')) == sorted(members)
            assert len(client.cmd('SPOP', 's', size)) == size - len(popped) and client.cmd('EXISTS', 's') == 0


def scan_all(client, name, *options, between=lambda: None):
    cursor, pages = '0', []
    while not pages or cursor != '0':
        cursor, page = client.cmd('SSCAN', name, cursor, *options)
        pages.append(page)
        between()
    return pages


def test_sscan_returns_each_lasting_member_once():
    with started(1) as (_, client):
        lasting, others = [f'm{i}' for i in range(2000)], iter(range(10 ** 6))
        client.cmd('SADD', 's', *lasting)
        pages = scan_all(client, 's', 'MATCH', 'm*', 'COUNT', 100,
                         between=lambda: client.cmd('SADD', 's', *(next(others) for _ in range(40))))
        assert len(pages) > 10 and sorted(sum(pages, [])) == sorted(lasting)


def test_replies_may_exceed_a_frame():
    with started(1) as (_, client):
        items = [f'{i:03}' + 'x' * 25000 for i in range(200)]
        client.cmd('RPUSH', 'l', *items)
        client.cmd('SADD', 's', *items)
        assert client.cmd('LRANGE', 'l', 0, -1) == client.cmd('SORT', 'l', 'ALPHA') == items
        assert sorted(client.cmd('SMEMBERS', 's')) == sorted(client.cmd('SUNION', 's', 's')) == items
        assert sorted(sum(scan_all(client, 's', 'COUNT', 10 ** 9), [])) == items
        assert client.cmd('LPOP', 'l', 10 ** 9) == sorted(client.cmd('SPOP', 's', 10 ** 9)) == items


@traits(tier='extended')
def test_huge_counts_and_offsets_are_bounded():
    with started(1, {**CALM, 'WORK_CEILING': '20ms'}) as (_, client):
        client.cmd('EVAL', 'return 1', 0)  # A script waits until the ceiling is in force.
        client.cmd('SADD', 's', '')
        assert 'out of range' in expect_error('ERR', client.cmd, 'SRANDMEMBER', 's', -2 ** 63)
        expect_error('LIMIT', client.cmd, 'SRANDMEMBER', 's', 1 - 2 ** 63)
        expect_error('LIMIT', client.cmd, 'SRANDMEMBER', 's', -2 ** 32)
        for offset in (2 ** 29, 2 ** 29 - 1, 2 ** 63 - 1, f'#{2 ** 61}'):
            expect_error('ERR', client.cmd, 'BITFIELD', 'b', 'SET', 'u8', 0, 1, 'SET', 'u8', offset, 1)
        expect_error('LIMIT', client.cmd, 'BITFIELD', 'b', *['GET', 'u1', 0] * 150000)
        assert client.cmd('EXISTS', 'b') == 0
        assert client.cmd('BITFIELD', 'b', 'SET', 'u8', 2 ** 23 - 8, 1) == [0]
        expect_error('LIMIT', client.cmd, 'BITOP', 'OR', 'c', *['b'] * 1000)
        assert client.cmd('RPUSH', 'l', *range(20000)) == 20000
        expect_error('LIMIT', client.cmd, 'SORT', 'l', *['GET', 'x'] * 500)
        client.cmd('SADD', 'long', 'a' * 500000)
        expect_error('LIMIT', client.cmd, 'SSCAN', 'long', 0, 'MATCH', '*' + 'a' * 100000 + 'b*')


def test_a_full_memory_refuses_pushes_and_loses_nothing():
    with started(1, {**CALM, 'CACHE_MEMORY': str(4 << 20)}) as (_, client):
        pushed = 0
        with contextlib.suppress(RespError):
            while pushed < 1000:
                pushed = client.cmd('RPUSH', 'l', 'x' * 50000)
        for words in (['LPUSH', 'l', 'x' * 50000], ['SADD', 's', 'x' * 100000], ['SORT', 'l', 'BY', 'none', 'LIMIT', 0, 9, 'STORE', 'm']):
            expect_error('OOM', client.cmd, *words)
        with contextlib.suppress(RespError):
            client.cmd('LMOVE', 'l', 'm', 'LEFT', 'LEFT')
        assert client.cmd('LLEN', 'l') + client.cmd('LLEN', 'm') == pushed
        assert len(client.cmd('LPOP', 'l', 5)) == 5 and client.cmd('SADD', 's', 'x' * 100000) == 1


def test_keys_of_several_groups_are_refused():
    needs_raft('there is only one group')
    with started(3, sharded=True) as (_, client):
        def group(name):
            return as_map(client.cmd('CACHE.STATE', name))['group']

        far = next(name for name in (f'k{i}' for i in range(100)) if group(name) != group('{a}l'))
        client.cmd('RPUSH', '{a}l', far)
        client.cmd('SADD', '{a}s', 1)
        for line in ('LMOVE {a}l FAR LEFT LEFT', 'RPOPLPUSH {a}l FAR', 'LMPOP 2 {a}l FAR LEFT', 'SMOVE {a}s FAR 1', 'SUNION {a}s FAR',
                     'SINTERCARD 2 {a}s FAR', 'SDIFFSTORE FAR {a}s', 'BITOP NOT FAR {a}b', 'SORT {a}s STORE FAR', 'SORT {a}l BY *',
                     'SORT_RO {a}l ALPHA GET *->f'):
            words = line.replace('FAR', far).split()
            expect_error('CROSSGROUP', client.cmd, *words)
            expect_error('CROSSGROUP', client.cmd, 'EVAL', CALL, 1, '{a}l', *words)
        client.cmd('SET', '{a}' + far, 'near')
        assert client.cmd('SORT', '{a}l', 'ALPHA', 'GET', '{a}*') == ['near'] and client.cmd('EXISTS', far) == 0


def test_sort_patterns_stay_in_their_database():
    with started(1) as (_, client):
        for database in (3, 0):
            client.cmd('SELECT', database)
            client.cmd('SET', 'v', f'in {database}')
            client.cmd('RPUSH', 'l', 'v', '{db#3}v')
            assert client.cmd('SORT', 'l', 'BY', 'none', 'LIMIT', 0, 1, 'GET', '*') == [f'in {database}']
        assert 'another database' in expect_error('ERR', client.cmd, 'SORT', 'l', 'ALPHA', 'GET', '*')
        client.cmd('SELECT', 3)
        assert client.cmd('SORT', 'l', 'ALPHA', 'GET', '*', 'STORE', 'm') == 2 and client.cmd('LRANGE', 'm', 0, -1) == ['in 3', '']
        # The last STORE counts, even if an earlier destination is named like an option.
        assert client.cmd('SORT', 'l', 'ALPHA', 'STORE', 'GET', 'STORE', 'n') == 2 and client.cmd('LLEN', 'n') == 2


def test_access_rules_cover_every_key():
    with started(1) as (cluster, root):
        root.cmd('ACL', 'SETUSER', 'ann', 'on', '>pw', '+@all', '~own*', '~by', '%R~read*', '%W~write*')
        root.cmd('MSET', 'secret1', 'x', 'read1', 'y')
        root.cmd('RPUSH', 'own', 1)
        ann = cluster.nodes[0].client()
        ann.cmd('AUTH', 'ann', 'pw')
        for line in ('SORT own BY none GET # STORE write1', 'LMOVE own write1 LEFT LEFT', 'SUNIONSTORE write2 read2', 'LLEN write1',
                     'BITOP NOT write3 read1', 'BITFIELD read1 OVERFLOW SAT GET u8 0', 'SORT read2 GET STORE', 'RPUSH own 1'):
            ann.cmd(*line.split())
        for line in ('SORT own GET secret*', 'SORT_RO own BY secret*', 'SORT own STORE read1', 'SORT own STORE read1 STORE own2',
                     'SORT own LIMIT 0 1 STORE secret1', 'LMOVE write1 own LEFT LEFT', 'LPOP write1', 'LMPOP 2 own read2 LEFT',
                     'SINTERSTORE own2 write2', 'SINTERCARD 2 own2 secret2', 'SMOVE own2 read2 x', 'BITOP NOT own2 secret1',
                     'BITOP NOT read1 own2', 'BITFIELD read1 GET u8 0 SET u8 0 1', 'BITFIELD write3 INCRBY u8 0 1',
                     'SORT own STORE by STORE secret1'):
            expect_error('NOPERM', ann.cmd, *line.split())
            assert "can't access" in expect_error('ERR', ann.cmd, 'EVAL', CALL, 0, *line.split())
        root.cmd('ACL', 'SETUSER', 'ann', '%R~*')
        assert ann.cmd('SORT', 'own', 'GET', 'secret*') == ['x']


def test_tracked_reads_are_invalidated():
    needs_raft('CLIENT TRACKING is refused')
    with started(3) as (cluster, writer):
        reader = cluster.nodes[1].client(proto=3)
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        for read, write, name in (('LLEN l', 'RPUSH l 1 2', 'l'), ('LRANGE l 0 -1', 'LSET l 0 3', 'l'), ('LINDEX m 0', 'RPOPLPUSH l m', 'm'),
                                  ('SINTER s t', 'SADD t 1', 't'), ('SSCAN t 0', 'SPOP t', 't'), ('SORT_RO l GET w*', 'SET w3 x', 'w3'),
                                  ('BITFIELD_RO b GET u8 0', 'BITOP NOT b w3', 'b'), ('GET b', 'SORT m STORE b', 'b')):
            reader.cmd(*read.split())
            writer.cmd(*write.split())
            push = text(reader.read_push(10 * SLOW))
            assert push == ['invalidate', [name]], (read, write, push)


def test_write_back_sees_the_strings_that_a_node_owns():
    needs_raft('there is no write-back')
    with started(3, BACK) as (cluster, owner):
        other, third = (node.client() for node in cluster.nodes[1:])

        def own(name):
            """Leaves a string that only its owner knows, because the store has no such key."""
            owner.cmd('DEL', name)
            owner.cmd('SET', name, 'x')
            assert as_map(owner.cmd('CACHE.STATE', name))['owner'] == cluster.nodes[0].name

        other.cmd('RPUSH', 'l', 1)
        other.cmd('SADD', 's', 1)
        for line in ('LPUSH k 1', 'LLEN k', 'LMOVE l k LEFT LEFT', 'LMPOP 2 none k LEFT', 'SMOVE s k 1', 'SUNION s k', 'SORT_RO k'):
            own('k')
            expect_error('WRONGTYPE', other.cmd, *line.split())
        for line, kind in (('SORT l STORE k', 'list'), ('SUNIONSTORE k s', 'set')):
            own('k')
            assert other.cmd(*line.split()) == 1
            for client in (owner, other, third):
                assert client.cmd('TYPE', 'k') == kind
                expect_error('WRONGTYPE', client.cmd, 'GET', 'k')
                expect_error('WRONGTYPE', client.cmd, 'BITFIELD', 'k', 'SET', 'u8', 0, 1)
        own('k')
        assert owner.cmd('BITFIELD', 'k', 'INCRBY', 'u8', 0, 1) == [ord('y')]
        assert other.cmd('BITOP', 'OR', 'copy', 'k') == 1 and third.cmd('GET', 'copy') == 'y'
        assert 'CACHE_WRITE_POLICY=back' in expect_error('ERR', other.cmd, 'SORT', 'l', 'GET', 'w*')
        assert other.cmd('SORT', 'l', 'GET', '#', 'GET', 'w*->f') == ['1', None]
