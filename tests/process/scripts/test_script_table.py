"""Tests the replicated table of scripts: who knows a script, for how long, and what the log holds."""
import os

from harness import Cluster, expect_error, needs_raft, retry, wait_raised
from resp import RespError
from support.backups import back_up, restore
from support.transactions import pipeline, sha_of, transaction
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)

SET = "return redis.call('SET', KEYS[1], ARGV[1])"


def padded(script, size):
    return f'{script} --'.ljust(size, 'x')


def run_everywhere(cluster, sha):
    """Calls SET by its SHA on every node, in several databases, and on keys of every group."""
    for node in cluster.nodes:
        with node.client() as client:
            for database in (0, 1, 2, 3):
                retry(client.cmd, 'SELECT', database)
                for i in range(12 if database == 0 else 1):
                    assert retry(client.cmd, 'EVALSHA', sha, 1, f'k{i}', node.name) == 'OK'
                    assert client.cmd('GET', f'k{i}') == node.name


def test_a_script_is_known_everywhere_until_it_is_flushed():
    loaded, evaluated = SET, padded(SET, 1000)
    with Cluster(3, sharded=True) as cluster, cluster.nodes[0].client() as one, cluster.nodes[1].client() as two:
        wait_raised(cluster)
        shas = sha_of(loaded), sha_of(evaluated)
        expect_error('NOSCRIPT', one.cmd, 'EVALSHA', shas[0], 1, 'k', 'v')
        assert one.cmd('SCRIPT', 'LOAD', loaded) == shas[0] and one.cmd('EVAL', evaluated, 1, 'k', 'v') == 'OK'
        assert two.cmd('SCRIPT', 'EXISTS', *shas, 'f' * 40, 'short') == [1, 1, 0, 0]
        run_everywhere(cluster, shas[0].upper())
        run_everywhere(cluster, shas[1])
        assert two.cmd('SCRIPT', 'FLUSH') == 'OK' and one.cmd('SCRIPT', 'EXISTS', *shas) == [0, 0]
        calls = [('EVALSHA', sha, 1, f'k{i}', 'v') for sha in shas for i in range(12)]
        assert all(reply.text.startswith('NOSCRIPT') for reply in pipeline(one, calls))


def test_script_commands_keep_their_order_in_a_transaction():
    sha = sha_of(SET)
    with Cluster(3, sharded=True) as cluster, cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
        wait_raised(cluster)
        for key in 'abcd':
            call = ('EVALSHA', sha, 1, key, 'v')
            assert transaction(client, ('SCRIPT', 'EXISTS', sha), ('SCRIPT', 'LOAD', SET), call) == [[0], sha, 'OK']
            assert other.cmd('EVALSHA', sha, 1, 'elsewhere', 'v') == 'OK'
            assert transaction(client, ('SCRIPT', 'FLUSH'), ('EVAL', SET, 1, key, 'v'), call) == ['OK'] * 3
            assert other.cmd('EVALSHA', sha, 1, 'elsewhere', 'v') == 'OK'
            ran, flushed, exists, missing = transaction(client, call, ('SCRIPT', 'FLUSH'), ('SCRIPT', 'EXISTS', sha), call)
            assert (ran, flushed, exists) == ('OK', 'OK', [0]) and missing.text.startswith('NOSCRIPT')
            assert other.cmd('SCRIPT', 'EXISTS', sha) == [0]
        client.cmd('SCRIPT', 'LOAD', SET)
        client.cmd('WATCH', 'a')
        other.cmd('SET', 'a', 'changed')
        assert transaction(client, ('SCRIPT', 'FLUSH')) is None and other.cmd('SCRIPT', 'EXISTS', sha) == [1]


@traits(tier='full')
def test_eval_resends_a_text_that_the_group_has_lost():
    """The node believes that the group has the script, which others have evicted. The pipeline keeps its order."""
    add = "return redis.call('INCR', KEYS[1])"
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        kept = client.cmd('SCRIPT', 'LOAD', 'return 7')
        for expected in ([1, 2, 3, [4, 5], 6], [7, 8, 9, [10, 11], 12]):
            call = ('EVAL', add, 1, 'n')
            replies = pipeline(client, [('INCR', 'n'), call, ('INCR', 'n'), ('MULTI',), call, call, ('EXEC',), call])
            assert replies[:3] + replies[6:] == expected
            assert pipeline(client, [('EVAL', f'return {i + 10}', 0) for i in range(2000)]) == list(range(10, 2010))
            assert client.cmd('SCRIPT', 'EXISTS', sha_of(add), sha_of('return 10'), kept) == [0, 1, 1]
        for _ in range(2):
            replies = transaction(client, *[('EVAL', 'if then', 0)] * 2)
            assert all(isinstance(reply, RespError) and 'Error compiling' in reply.text for reply in replies), replies
        expect_error('ERR', client.cmd, 'SCRIPT', 'LOAD', 'if then')
        assert client.cmd('SCRIPT', 'EXISTS', sha_of('if then')) == [0]


def test_the_log_holds_a_text_once():
    needs_raft('the metric counts the bytes of its log')
    script = padded(SET, 50_000)
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        before = cluster.nodes[0].metric('synaxis_wal_bytes_total')
        assert pipeline(client, [('EVAL', script, 1, 'k', i) for i in range(20)]) == ['OK'] * 20
        for i in range(10):
            assert client.cmd('EVAL', script, 1, 'k', i) == client.cmd('EVALSHA', sha_of(script), 1, 'k', i) == 'OK'
        assert len(script) < cluster.nodes[0].metric('synaxis_wal_bytes_total') - before < 4 * len(script)


@traits(tier='full')
def test_scripts_survive_a_restart_and_a_backup():
    needs_raft('it restores one node only; test_backup_pbft covers PBFT')
    with Cluster(3) as old, Cluster(1, start=False) as new:
        wait_raised(old)
        with old.nodes[0].client() as client:
            sha = client.cmd('SCRIPT', 'LOAD', padded(SET, 1000))
        for node in old.nodes:
            node.kill()
        old.start()
        run_everywhere(old, sha)
        path = os.path.join(old.base, 'backup')
        back_up(old, path)
        restore(path, new)
        new.start()
        run_everywhere(new, sha)
