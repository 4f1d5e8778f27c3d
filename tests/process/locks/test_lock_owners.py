"""Lock ownership: shared owner names, locks with a secret key, and clients that disconnect or are cut off."""
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness import BINARY, SLOW, Cluster, acquire, expect_error, wait_for
from resp import as_map, encode
from support.locks import hang_up, no_majority
from traits import traits

TRAITS = traits(pbft=True, tls=True)


def test_once_refuses_an_owner_that_has_the_lock():
    with Cluster(3) as cluster:
        one, two = cluster.nodes[0].client(), cluster.nodes[1].client()
        held = acquire(one, 'job', 'OWNER', 'worker', 'ONCE', 'TTL', 60000)
        assert 'ONCE' in expect_error('LOCKED', two.cmd, 'LOCK.ACQUIRE', 'job', 'EXCLUSIVE', 'OWNER', 'worker', 'ONCE')
        expect_error('LOCKED', two.cmd, 'LOCK.ACQUIREALL', 'EXCLUSIVE', 2, 'other', 'job', 'OWNER', 'worker', 'ONCE', 'WAIT', 1000)
        node = cluster.nodes[2]
        body = {'resource_id': 'job', 'client_id': 'worker', 'once': True}
        assert node.request('POST', '/lock/acquire', body)[0] == 409
        assert node.request('POST', '/lock/acquire', {**body, 'once': 'yes'})[0] == 400
        done = subprocess.run([BINARY, 'lock', 'acquire', 'job', '--owner', 'worker', '--once', '--nodes', f'{node.host}:{node.resp}',
                               *node.tls_options()], capture_output=True, text=True, timeout=30 * SLOW, check=False)
        assert done.returncode == 4 and 'ONCE' in done.stderr, done
        assert acquire(two, 'job', 'OWNER', 'worker')['lock_id'] == held['lock_id'], 'without ONCE locks are re-entrant'
        one.cmd('LOCK.RELEASE', 'job', held['lock_id'])
        one.cmd('LOCK.RELEASE', 'job', held['lock_id'])
        acquire(two, 'job', 'OWNER', 'worker', 'ONCE')


def test_a_lock_with_a_key_is_its_holders_alone():
    with Cluster(3) as cluster:
        one, two = cluster.nodes[0].client(), cluster.nodes[1].client()
        key = ('KEY', 'open sesame, please')
        held = acquire(one, 'vault', 'OWNER', 'ann', 'TTL', 60000, *key)['lock_id']
        for command in (('RELEASE', 'vault', held), ('RENEW', 'vault', held, 'TTL', 9), ('CONVERT', 'vault', held, 'SHARED'),
                        ('FORCE', 'vault', 'REASON', 'x'), ('RELEASE', 'vault', held, 'KEY', 'open sesame, or else')):
            expect_error('NOPERM', two.cmd, 'LOCK.' + command[0], *command[1:])
        expect_error('LOCKED', two.cmd, 'LOCK.ACQUIRE', 'vault', 'EXCLUSIVE', 'OWNER', 'ann')
        expect_error('ERR', two.cmd, 'LOCK.ACQUIRE', 'other', 'EXCLUSIVE', 'KEY', 'short')
        expect_error('ERR', two.cmd, 'LOCK.ACQUIRE', 'other', 'EXCLUSIVE', 'CONNECTION', *key)
        assert two.cmd('LOCK.RENEW', 'vault', held, 'TTL', 50000, *key) == 1
        node, body = cluster.nodes[2], {'lock_id': f'{held}@vault'}
        assert node.request('POST', '/lock/renew', {**body, 'ttl': 60})[0] == 403
        assert node.request('POST', '/lock/renew', {**body, 'ttl': 60, 'key': key[1]})[0] == 200
        assert node.request('POST', '/lock/convert', {**body, 'lock_type': 'shared', 'key': key[1]})[0] == 200
        assert node.request('POST', '/lock/release', {**body, 'key': key[1]})[0] == 200
        assert node.request('POST', '/lock/acquire', {'resource_id': 'vault', 'key': key[1]})[0] == 200
        token = str(as_map(one.cmd('LOCK.INFO', 'vault'))['token'])
        for words, code in ((('release', 'vault', token), 1), (('release', 'vault', token, '--lock-key', key[1]), 0),
                            (('run', 'vault', '--ttl', '1s', '--lock-key', key[1], '--', 'sleep', '2'), 0)):
            command = [BINARY, 'lock', words[0], '--nodes', f'{node.host}:{node.resp}', *node.tls_options(), *words[1:]]
            done = subprocess.run(command, capture_output=True, text=True, timeout=30 * SLOW, check=False)
            assert done.returncode == code, done
        assert free(one, 'vault')


def free(client, name):
    return as_map(client.cmd('LOCK.INFO', name))['state'] == 'FREE'


def test_a_grant_to_a_disconnected_client_is_released():
    with Cluster(3) as cluster:
        leader = cluster.leader()
        client = leader.client(timeout=60)
        for command in (('LOCK.ACQUIRE', 'one', 'EXCLUSIVE'), ('LOCK.ACQUIREALL', 'EXCLUSIVE', 2, 'one', 'two')):
            for options in ((), ('WAIT', 60000)):
                gone = leader.client()
                with no_majority(cluster, leader):
                    gone.send(encode(*command, 'OWNER', 'job', 'TTL', 600000, *options))
                    wait_for('the request to be on its way', lambda: leader.metric('synaxis_requests_in_flight') > 0)
                    hang_up(leader, gone)
                held = acquire(client, 'one', 'OWNER', 'job', 'TTL', 600000, 'WAIT', 60000)
                assert client.cmd('LOCK.RELEASE', 'one', held['lock_id']) == 1
                wait_for('both to be free', lambda: free(client, 'one') and free(client, 'two'))


def test_a_waiter_that_disconnects_during_its_grant_holds_nothing():
    """The cancellation of the wait reaches the log after the release that grants the lock to that waiter."""
    with Cluster(3) as cluster:
        leader = cluster.leader()
        client, waiting = leader.client(timeout=60), leader.client()
        held = acquire(client, 'race', 'OWNER', 'first', 'TTL', 600000)
        waiting.send(encode('LOCK.ACQUIRE', 'race', 'EXCLUSIVE', 'OWNER', 'second', 'TTL', 600000, 'WAIT', 600000))
        wait_for('the second to wait', lambda: as_map(client.cmd('LOCK.INFO', 'race'))['queue_length'] == 1)
        with no_majority(cluster, leader):
            client.send(encode('LOCK.RELEASE', 'race', held['lock_id']))
            wait_for('the release to be on its way', lambda: leader.metric('synaxis_requests_in_flight') > 1)
            hang_up(leader, waiting)
        assert client.cmd_reply(60 * SLOW) == 1
        wait_for('it to be free', lambda: free(client, 'race'))


def test_an_idem_id_keeps_its_grant():
    with Cluster(3) as cluster:
        gone, client = cluster.nodes[1].client(), cluster.nodes[0].client()
        request = ('LOCK.ACQUIRE', 'kept', 'EXCLUSIVE', 'OWNER', 'job', 'TTL', 600000, 'IDEM', 'one')
        gone.send(encode(*request))
        gone.close()
        wait_for('the grant', lambda: not free(client, 'kept'))
        held = as_map(client.cmd(*request))
        assert client.cmd('LOCK.RELEASE', 'kept', held['lock_id']) == 1
        assert free(client, 'kept')


@traits(tier='extended')
def test_a_connection_that_was_cut_off_learns_that_its_locks_are_gone():
    with Cluster(3) as cluster:
        leader = cluster.leader()
        cut = next(node for node in cluster.nodes if node is not leader)
        holder = cut.client(timeout=60)
        acquire(holder, 'mine', 'OWNER', 'a', 'CONNECTION')
        with no_majority(cluster, cut):
            reply = holder.read(30 * SLOW)
        assert getattr(reply, 'word', '') == 'NOSESSION', reply
        assert holder.closed_by_server(10 * SLOW)
        fresh = cut.client(timeout=60)
        acquire(fresh, 'mine', 'OWNER', 'b', 'CONNECTION', 'WAIT', 60000)


def test_connections_of_one_owner_exclude_each_other_and_their_deadlock_is_refused():
    with Cluster(3, sharded=True) as cluster:
        ring, options = ['{one}r', '{two}r', '{three}r', '{four}r', '{five}r'], ('OWNER', 'host', 'CONNECTION')
        clients = [cluster.nodes[i % 3].client() for i in range(len(ring))]
        for client, name in zip(clients, ring):
            acquire(client, name, *options)
        expect_error('LOCKED', clients[1].cmd, 'LOCK.ACQUIRE', ring[0], 'EXCLUSIVE', *options)

        def take_next(i):
            clients[i].send(encode('LOCK.ACQUIRE', ring[i - 1], 'EXCLUSIVE', *options, 'WAIT', 600000))
            reply = clients[i].read(60 * SLOW)
            clients[i].close()
            return getattr(reply, 'word', 'granted')

        with ThreadPoolExecutor(len(ring)) as pool:
            assert set(pool.map(take_next, range(len(ring)))) == {'DEADLOCK', 'granted'}
