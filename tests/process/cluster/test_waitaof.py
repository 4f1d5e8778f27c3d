"""WAITAOF counts the nodes that really have a write on disk."""
from harness import CALM, RETRY_WORDS, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import RespError, encode
from support.keyspace import check_redissons_probe
from traits import traits

TRAITS = traits(pbft=True)


def test_waitaof_waits_for_a_node_that_is_down():
    with Cluster(3, env=CALM) as cluster, cluster.nodes[0].client(timeout=60) as client:
        wait_raised(cluster)
        others = len(cluster.all) - 1
        assert retry(client.cmd, 'WAITAOF', 1, others, 0) == [1, others]
        cluster.nodes[2].kill()
        retry(client.cmd, 'SET', 'k', 'v', words=(*RETRY_WORDS, 'UNCERTAIN'))
        assert retry(client.cmd, 'WAITAOF', 1, others - 1, 0) == [1, others - 1]

        def times_out_with_the_live_nodes():
            local, replicas = client.cmd('WAITAOF', 1, others, 50)
            assert replicas < others, 'the dead node was counted'
            return [local, replicas] == [1, others - 1]
        wait_for('the live nodes to report the newest entry', times_out_with_the_live_nodes)
        client.send(encode('WAITAOF', 1, others, 0))
        cluster.start()
        reply = client.read()
        if isinstance(reply, RespError) and reply.word in RETRY_WORDS:
            reply = retry(client.cmd, 'WAITAOF', 1, others, 0)
        assert reply == [1, others]


def test_waitaof_checks_its_arguments_and_never_blocks_a_transaction():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for line, text in {'2 0 0': 'between 0 and 1', 'x 0 0': 'not an integer', '0 -1 0': 'positive', '0 0 -1': 'negative'}.items():
            assert text in expect_error('ERR', client.cmd, 'WAITAOF', *line.split())
        replies = [client.cmd(*line.split()) for line in ('MULTI', 'SET k v', 'WAITAOF 1 99 0', 'EXEC')]
        assert replies[-1][0] == 'OK' and len(cluster.all) // 2 <= replies[-1][1][1] < len(cluster.all)


def test_a_waiting_client_is_blocked_and_not_slow():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client() as admin:
        wait_raised(cluster)
        retry(client.cmd, 'WAITAOF', 1, 99, 50)
        assert 'WAITAOF' not in str(admin.cmd('SLOWLOG', 'GET', -1))
        client.send(encode('WAITAOF', 1, 99, 0) * 10)
        wait_for('a blocked client', lambda: 'blocked_clients:1\r' in admin.cmd('INFO', 'clients'))


def test_waitaof_is_unknown_with_write_back():
    needs_raft('PBFT has no write-back')
    with Cluster(1, env={'CACHE_WRITE_POLICY': 'back'}) as cluster:
        wait_raised(cluster)
        check_redissons_probe(cluster.nodes[0])
