"""SET with FENCE refuses a lock's former holder before the new one has written."""
from harness import CALM, Cluster, acquire, expect_error, needs_one_program, retry, wait_raised
from resp import RespError, encode
from traits import traits

TRAITS = traits(pbft=True)


def transaction(client, *commands):
    client.send(b''.join(encode(*command) for command in [('MULTI',), *commands, ('EXEC',)]))
    return [client.read() for _ in range(len(commands) + 2)][-1]


def test_a_former_holder_cannot_write_once_the_lock_has_passed_on():
    needs_one_program('SET checks the lock from cluster version 13 on', since=13)
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for database in 0, 3:
            retry(client.cmd, 'SELECT', database)
            ann = acquire(client, 'guard', 'TTL', 600000)
            late = 'SET', 'counter', 'late', 'FENCE', 'guard', ann['token']
            client.cmd('LOCK.RELEASE', 'guard', ann['lock_id'])
            assert client.cmd('SET', 'counter', 1, 'FENCE', 'guard', ann['token']) == 'OK'  # No one else has had the lock.
            bob = acquire(client, 'guard', 'TTL', 600000)
            assert client.cmd('GET', 'counter') == '1'  # The node now has a cached copy.

            for options in (), ('NX',), ('XX', 'GET'), ('PX', 600000):
                assert f"{bob['token']} was seen" in expect_error('FENCED', client.cmd, *late, *options)
            expect_error('FENCED', client.cmd, 'EVAL', 'return redis.call(unpack(ARGV))', 0, *late)
            refusal = transaction(client, ('INCR', 'other'), late)
            assert isinstance(refusal, RespError) and refusal.word == 'FENCED', refusal
            assert client.cmd('MGET', 'counter', 'other') == ['1', None]

            # A transaction is checked once, before it gives up the lock.
            replies = transaction(client, ('LOCK.RELEASE', 'guard', bob['lock_id']), ('LOCK.ACQUIRE', 'guard', 'EXCLUSIVE'),
                                  ('SET', 'counter', 2, 'FENCE', 'guard', bob['token']))
            assert not any(isinstance(reply, RespError) for reply in replies), replies
            assert client.cmd('GET', 'counter') == '2'
        client.cmd('SELECT', 4)
        assert client.cmd('SET', 'counter', 1, 'FENCE', 'guard', 1) == 'OK'  # The locks of other databases do not count.
