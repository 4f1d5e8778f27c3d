"""The limits of transactions while a node of an earlier release takes part. They stay as that release has them."""
from harness import BESIDE_LEGACY, Cluster, Skip, acquire, expect_error, retry, wait_raised
from resp import RespError, as_map
from support.transactions import together
from traits import traits

TRAITS = traits(beside=True)


def needs_earlier_release():
    if not BESIDE_LEGACY:
        raise Skip('this test needs --beside with a release before cluster version 8')


def test_oversized_replies_abort_the_transaction():
    needs_earlier_release()
    with Cluster(3) as cluster:
        wait_raised(cluster)
        retry(cluster.nodes[0].client().cmd, 'SET', '{a}large', 'x' * 1000000)
        for node in cluster.nodes:
            client = node.client()
            for commands in ([('GET', '{a}large')] * 6, [('MGET', *['{a}large'] * 6)], [('SET', '{a}new', 'x' * 1000000)] + [('GET', '{a}new')] * 6,
                             [('COPY', '{a}large', '{a}new')] + [('GETRANGE', '{a}new', 0, -1)] * 6):
                got = together(client, ('INCR', '{a}n'), *commands)
                assert isinstance(got, RespError) and got.word == 'LIMIT', got
            assert client.cmd('EXISTS', '{a}n', '{a}new') == 0
            acquire(client, f'{{a}}{node.name}', 'OWNER', 'a', 'META', 'x' * 4000)
            shown = together(client, ('INCR', '{a}seen'), *[('LOCK.INFO', f'{{a}}{node.name}')] * 5000)
            assert shown[0] > 0 and as_map(shown[1])['state'] != 'FREE' and shown[-1].word == 'LIMIT', (shown[0], shown[1], shown[-1])
            short = [('GETRANGE', '{a}large', 0, 9)] * 1000 + [('APPEND', '{a}short', 'x'), ('GET', '{a}short')] * 100
            assert len(together(client, *[('GET', '{a}large')] * 3, *short)) == 1203


def test_a_transaction_above_the_work_limit_is_refused():
    needs_earlier_release()
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('SET', '{a}1', 'x' * 1000000)
        for commands in ([('BITCOUNT', '{a}1')], [('APPEND', '{a}1', 'x')], [('SETBIT', '{a}1', 7, 1), ('SETBIT', '{a}1', 7, 0)],
                         [('COPY', '{a}1', '{a}2', 'REPLACE')]):
            before = client.cmd('MGET', '{a}1', '{a}2')
            got = together(client, *commands * 300)
            assert isinstance(got, RespError) and got.word == 'LIMIT', got
            assert client.cmd('MGET', '{a}1', '{a}2') == before
            assert len(together(client, *commands * 10)) == 10 * len(commands)


def test_a_long_bitmap_needs_its_room_once():
    needs_earlier_release()
    with Cluster(1, env={'GROUPS': '1', 'CACHE_MEMORY': '4mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for key in ('{a}new', '{a}new', '{a}other'):
            assert len(together(client, *[('SETBIT', key, 8000000 - i, 1) for i in range(200)])) == 200
        full = together(client, *[('SETBIT', f'{{a}}{i}', 8000000, 1) for i in range(3)])
        assert isinstance(full, RespError) and 'OOM ' in full.text, full
        assert client.cmd('EXISTS', '{a}0', '{a}1', '{a}2') == 0 and client.cmd('BITCOUNT', '{a}new') == 200


def test_what_a_connection_watches_is_bounded():
    needs_earlier_release()
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        expect_error('LIMIT', client.cmd, 'WATCH', *['{a}1'] * 1024)
        assert client.cmd('WATCH', *['{a}1'] * 1023) == 'OK'
        many = ['{a}' + 'x' * 900] * 1000
        assert client.cmd('WATCH', *many) == 'OK' and client.cmd('WATCH', *many) == 'OK'
        expect_error('LIMIT', client.cmd, 'WATCH', '{a}1')
        assert together(client, ('PING',)) == ['PONG'] and client.cmd('WATCH', '{a}1') == 'OK'
