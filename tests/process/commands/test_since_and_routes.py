"""The options that the client libraries rely on: SINCE of SET and DELEX, and ROUTES of HELLO."""
from binascii import crc_hqx

from harness import CALM, PBFT, Cluster, expect_error, needs_one_program, needs_raft, wait_for, wait_raised
from support.layouts import CALL, pipelined, started
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

LATER_WRITES = [[('SET', 'k', 'later')], [('DEL', 'k')], [('FLUSHDB',)], [('FLUSHALL',)], [('PEXPIRE', 'k', 10 ** 9)],
                [('APPEND', 'k', 'x')], [('RENAME', 'k', 'moved')], [('DEL', 'k'), ('SET', 'k', 'first')]]


def write(client, *command):
    """Repeats a write until its mark is recent enough, and returns the mark after it."""
    done, mark = 0, 0
    while not done:
        done, mark = client.cmd(*command, 'SINCE', mark)
    return mark


def check_later_writes(client, other):
    for commands in LATER_WRITES:
        mark = write(client, 'SET', 'k', 'first')
        assert client.cmd('GET', 'k') == other.cmd('GET', 'k') == 'first'
        for command in commands:
            other.cmd(*command)
        value = other.cmd('GET', 'k')
        for late in ('SET', 'k', 'late'), ('DELEX', 'k'):
            assert client.cmd(*late, 'SINCE', mark)[0] == 0, commands
        assert client.cmd('GET', 'k') == value


def test_since_refuses_a_write_only_if_its_key_has_changed():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client(3) as client:
        wait_raised(cluster)
        check_later_writes(client, client)
        mark = write(client, 'SET', 'k', 'v')
        for value in 'small', 'x' * (2 << 20), None, None, 'last':
            client.cmd('SET', 'unrelated', 1)
            command = ('SET', 'k', value, 'PX', 10 ** 9, 'FENCE', 'lock', 2) if value else ('DELEX', 'k')
            assert client.cmd(*command, 'SINCE', 0)[0] == 0
            done, mark = client.cmd(*command, 'SINCE', mark)
            assert done and client.cmd('GET', 'k') == value
        expect_error('FENCED', client.cmd, 'SET', 'k', 'v', 'FENCE', 'lock', 1, 'SINCE', mark)
        for foreign in f'{mark[:-1]}1', f'9{mark}':
            assert client.cmd('SET', 'k', 'v', 'SINCE', foreign)[0] == 0
        for options in [], [''], ['5'], ['5@'], ['@0'], ['-1@0'], ['9' * 30 + '@0'], [mark, 'NX'], [mark, 'GET']:
            expect_error('ERR', client.cmd, 'SET', 'k', 'v', 'SINCE', *options)
        assert client.cmd('GET', 'k') == 'last'
        assert (client.cmd('HELLO', 3, 'ROUTES')['leads'] is None) == bool(PBFT)


def test_a_numbered_write_is_recognised_in_its_database():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client(3) as client:
        wait_raised(cluster)
        for database in 0, 1:
            client.cmd('SELECT', database)
            mark = write(client, 'SET', 'k', 'old')
            assert client.cmd('SET', 'k', 'new', 'SINCE', '0/2/me')[::2] == [0, 60_000]
            assert client.cmd('SET', 'k', 'new', 'SINCE', f'{mark}/2/me')[0] == 1 and client.cmd('GETDEL', 'k') == 'new'
            done, mark = client.cmd('SET', 'k', 'new', 'SINCE', f'{mark}/2/me')
            for other in ('SET', 'k', 'other'), ('SET', 'j', 'new'), ('SET', 'k', 'new', 'PX', 5000), ('DELEX', 'k'):
                assert client.cmd(*other, 'SINCE', f'{mark}/2/me')[::2] == [0, 0]
            assert done and client.cmd('SET', 'k', 'late', 'SINCE', f'{mark}/1/me')[::2] == [0, 0]
        for suffix in '/', '/3', '/3/', '//me', '/0/me', '/-3/me', '/3me', f'/{2 ** 64}/me', '/3/' + 'x' * 33:
            expect_error('ERR', client.cmd, 'SET', 'k', 'v', 'SINCE', mark + suffix)
        assert not client.cmd('EXISTS', 'k')


def test_since_sees_the_unflushed_writes_of_another_node():
    needs_raft('PBFT has no write-back')
    with Cluster(3, env={**CALM, 'CACHE_WRITE_POLICY': 'back'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
            check_later_writes(client, other)


def test_a_user_who_may_delete_a_key_may_do_so_with_since():
    needs_one_program('the rule for scripts needs cluster version 13', since=13)
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as admin, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        admin.cmd('ACL', 'SETUSER', 'ann', 'on', 'nopass', '~k', '+del', '+eval')
        client.cmd('AUTH', 'ann', '')
        for prefix in (), ('EVAL', CALL, 1, 'k'):
            admin.cmd('SET', 'k', 'v')
            for denied in ('k',), ('k', 'IFEQ', 'v'), ('k', 'IFNE', 'SINCE'), ('other', 'SINCE', 0):
                expect_error('ERR' if prefix else 'NOPERM', client.cmd, *prefix, 'DELEX', *denied)
            write(client, *prefix, 'DELEX', 'k')
            assert not admin.cmd('EXISTS', 'k')
        assert admin.cmd('ACL', 'DRYRUN', 'ann', 'DELEX', 'k', 'SINCE', 0) == 'OK'
        for rule, denied in ('-delex', "'delex|since'"), ('-del', "'del'"):
            admin.cmd('ACL', 'SETUSER', 'ann', rule)
            assert denied in expect_error('NOPERM', client.cmd, 'DELEX', 'k', 'SINCE', 0)


def test_since_guards_deletions_where_streams_are_stored_apart():
    needs_one_program('it needs cluster version 13', since=13)
    for policy in 'through', 'back':
        with started(env={**CALM, 'CACHE_WRITE_POLICY': policy}) as (cluster, client):
            client.cmd('XADD', 'k', '1-1', 'f', 'v')
            late = write(client, 'SET', 'k', 'hides the stream')
            mark = write(client, 'DELEX', 'k')
            assert 'DEL' in expect_error('WRONGTYPE', client.cmd, 'DELEX', 'k', 'SINCE', mark)
            assert client.cmd('XLEN', 'k') == 1
            replies = pipelined(client, [('DEL', 'k'), ('DELEX', 'k', 'SINCE', mark), ('XADD', 'k', '2-1', 'f', 'v'), ('DEL', 'k')])
            assert [replies[0], replies[1][0], *replies[2:]] == [1, 1, '2-1', 1]
            client.cmd('SET', 'k', 'later')
            assert client.cmd('DELEX', 'k', 'SINCE', late)[0] == 0 and client.cmd('GET', 'k') == 'later'


def check_key_routes(client):
    """Checks that ROUTES gives the group in which each of some keys is stored. The client uses RESP3."""
    groups = client.cmd('HELLO', 3, 'ROUTES')['keys']
    for key in (f'key-{number}' for number in range(40)):
        slot = crc_hqx(key.encode(), 0) % 16384
        assert groups[slot * len(groups) // 16384] == client.cmd('CACHE.STATE', key)['group']


def test_routes_name_the_groups_and_their_leaders():
    needs_raft('PBFT has one group')
    with Cluster(3, env={'KEYSPACE': 'sharded'}) as cluster, cluster.nodes[0].client(3) as client:
        wait_raised(cluster)
        for database in 0, 3:
            client.cmd('SELECT', database)
            wait_for('the routes', lambda: check_key_routes(client) or True)

        def claims_its_groups():
            led = [group['group'] for group in client.cmd('CLUSTER.GROUPS') if group['leader'] == cluster.nodes[0].name]
            return led and led == client.cmd('HELLO', 3, 'ROUTES')['leads']

        cluster.settle_leaders()
        wait_for('the node to claim its groups', claims_its_groups)
        for node in cluster.nodes[1:]:
            node.kill()
        wait_for('the node to claim nothing', lambda: client.cmd('HELLO', 3, 'ROUTES')['leads'] == [])
