"""A fill whose lease has passed to other clients is accepted, unless the key has been written since the lease began."""
from harness import Cluster, retry, wait_raised
from test_cache_coherence import settled
from test_cache_lease import ENDS, LONG, POLICIES, home_of, late, lease
from traits import traits

TRAITS = traits(tier='extended', pbft=True, redis_store=True)


def expiring_lease(client, key='k'):
    """Waits until the previous lease has expired, and takes one of a millisecond."""
    return lease(client, key, 'WAIT', LONG, 'FILL', 1)['token']


def test_the_first_of_overlapping_fills_is_stored():
    for env in POLICIES:
        with Cluster(3, env=env) as cluster:
            wait_raised(cluster)
            a, b, c = settled(cluster)
            slow, second = expiring_lease(a), expiring_lease(b)
            abandoned = lease(c, 'k', 'WAIT', LONG, 'FILL', 600000)['token']
            assert [c.cmd('CACHE.LEASE', 'k', 'ABANDON', abandoned) for _ in range(2)] == [1, 0]
            late(c, 'k', abandoned)
            newest = lease(c, 'k', 'FILL', 600000)['token']
            assert a.cmd('SET', 'k', 'slow', 'FILL', slow) == 'OK'
            late(b, 'k', second)
            late(c, 'k', newest)
            assert [lease(client, 'k')['value'] for client in (a, b, c)] == ['slow'] * 3


def test_a_write_ends_all_earlier_leases_for_good():
    writes = [command for command, _ in ENDS.values() if 'ABANDON' not in command and 'COPY' not in command]
    for env in POLICIES:
        with Cluster(3, env=env) as cluster:
            wait_raised(cluster)
            a, b, c = settled(cluster)
            for database in 0, 1:
                for client in a, b, c:
                    client.cmd('SELECT', database)
                for command in [*writes, ('FLUSHDB',)]:
                    a.cmd('DEL', 'k')
                    slow, second = expiring_lease(a), expiring_lease(b)
                    c.cmd(*command)
                    if c.cmd('EXISTS', 'k'):
                        c.cmd('PEXPIRE', 'k', 0)
                    newest = expiring_lease(c)
                    late(a, 'k', slow)
                    late(b, 'k', second)
                    assert c.cmd('SET', 'k', 'new', 'FILL', newest) == 'OK', (database, command)


def test_a_slow_fill_survives_a_change_of_leader():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        home = home_of(cluster, 'k')
        client = next(node for node in cluster.nodes if node is not home).client()
        slow, second = retry(expiring_lease, client), retry(expiring_lease, client)
        home.kill()
        assert retry(expiring_lease, client, timeout=30) > second
        assert retry(client.cmd, 'SET', 'k', 'slow', 'FILL', slow, timeout=30) == 'OK'
