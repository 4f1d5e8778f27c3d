"""CACHE.RESETFENCE and QUEUE.RESETFENCE recover from a write that used a huge, invented fencing token."""
from harness import CALM, Cluster, acquire, expect_error, retry, wait_for, wait_raised
from traits import traits

TRAITS = traits(pbft=True, pbft_in_ci=True)

HUGE = 2 ** 64 - 1


def lock_out_and_recover(cluster, database, name, write, reset):
    """`write` builds a command that carries a fencing token. The former holder must stay fenced after the reset."""
    with cluster.nodes[0].client() as holder, cluster.nodes[1].client() as operator:
        for client in (holder, operator):
            retry(client.cmd, 'SELECT', database)
        former = acquire(holder, 'guard')
        retry(holder.cmd, 'LOCK.RELEASE', 'guard', former['lock_id'])
        held = acquire(holder, 'guard', 'TTL', 600000)
        token = held['token']
        for spread in range(12):
            retry(holder.cmd, *write(HUGE, spread))
        expect_error('FENCED', retry, holder.cmd, *write(token, 0))

        assert retry(operator.cmd, reset, name, 'another-lock', token) == 0
        expect_error('FENCED', retry, holder.cmd, *write(token, 0))
        assert retry(operator.cmd, reset, name, 'guard', token) == 1
        assert retry(operator.cmd, reset, name, 'guard', HUGE) == 0  # A reset never raises the token.
        for spread in range(12):
            expect_error('FENCED', retry, holder.cmd, *write(former['token'], spread))
            retry(holder.cmd, *write(token, spread))
        retry(holder.cmd, 'LOCK.RELEASE', 'guard', held['lock_id'])
    wait_for('the audit line', lambda: any('done user=default' in line and reset in line for line in cluster.nodes[1].log().splitlines()))


def set_key(token, _):
    return 'SET', 'key', token, 'FENCE', 'guard', token


def publish(token, spread):
    return 'QUEUE.PUBLISH', 'topic', 'm', 'KEY', spread, 'FENCE', 'guard', token


@traits(tier='extended')
def test_an_operator_lowers_the_token_of_a_key_and_a_topic():
    with Cluster(3, env=CALM, sharded=True) as cluster:
        wait_raised(cluster)
        for database in (0, 3):
            lock_out_and_recover(cluster, database, 'key', set_key, 'CACHE.RESETFENCE')
            lock_out_and_recover(cluster, database, 'topic', publish, 'QUEUE.RESETFENCE')
        with cluster.nodes[0].client() as client:
            retry(client.cmd, 'SET', 'kept', 'value', 'EX', 3600, 'FENCE', 'external', HUGE)
            assert retry(client.cmd, 'CACHE.RESETFENCE', 'kept', 'external', 5) == 1
            assert retry(client.cmd, 'GET', 'kept') == 'value' and retry(client.cmd, 'TTL', 'kept') > 0
            retry(client.cmd, 'SET', 'gone', 'value', 'FENCE', 'external', HUGE)
            retry(client.cmd, 'DEL', 'gone')
            assert retry(client.cmd, 'CACHE.RESETFENCE', 'gone', 'external', 5) == 1
            assert retry(client.cmd, 'SET', 'gone', 'back', 'NX', 'FENCE', 'external', 5) == 'OK'
            assert retry(client.cmd, 'CACHE.RESETFENCE', 'never', 'guard', 5) == 0
            expect_error('NOTOPIC', retry, client.cmd, 'QUEUE.RESETFENCE', 'never', 'guard', 5)

            retry(client.cmd, 'ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+@all', '-@admin')
            retry(client.cmd, 'AUTH', 'app', 'secret', words=('LOADING', 'WRONGPASS'))
            for command, name in (('CACHE.RESETFENCE', 'key'), ('QUEUE.RESETFENCE', 'topic')):
                expect_error('NOPERM', client.cmd, command, name, 'guard', 0)


def test_a_reset_reaches_a_key_that_another_node_owns():
    with Cluster(3, env={**CALM, 'CACHE_WRITE_POLICY': 'back'}) as cluster:
        wait_raised(cluster)
        lock_out_and_recover(cluster, 0, 'key', set_key, 'CACHE.RESETFENCE')
