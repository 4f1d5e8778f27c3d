"""IDEM ids and message IDs belong to the user who sent them, and an IDEM id belongs to one request."""
import base64
import uuid

from harness import CALM, Cluster, acquire, expect_error, needs_raft, released, retry, wait_for, wait_raised
from resp import RespError, as_map
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

PUBLISH = "return redis.call('QUEUE.PUBLISH', KEYS[1], 'from a script', 'ID', ARGV[1])"


def add_users(cluster):
    with cluster.nodes[0].client() as admin:
        for name in ('ann', 'bob'):
            retry(admin.cmd, 'ACL', 'SETUSER', name, 'on', '>secret', '~*', '+@all')


def login(node, name):
    client = node.client(timeout=30)
    assert retry(client.cmd, 'AUTH', name, 'secret', words=('LOADING', 'WRONGPASS')) == 'OK'
    return client


def post(node, name, path, body, key):
    basic = base64.b64encode(f'{name}:secret'.encode()).decode()
    return node.request('POST', path, body, {'Authorization': f'Basic {basic}', 'Idempotency-Key': key}, timeout=30)


def in_transaction(client, *command):
    def once():
        client.cmd('MULTI')
        client.cmd(*command)
        return client.cmd('EXEC')[0]
    return retry(once)


def queue_length(client, resource):
    return as_map(retry(client.cmd, 'LOCK.INFO', resource))['queue_length']


def test_idem_ids_belong_to_a_user_and_a_request():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        add_users(cluster)
        first, second, third = cluster.nodes
        with login(first, 'ann') as ann, login(second, 'bob') as bob, login(third, 'ann') as ann_again:
            orders = acquire(ann, 'orders:x', 'TTL', 600000, 'IDEM', 'one')
            assert acquire(bob, 'payroll', 'TTL', 600000, 'IDEM', 'one')['resource'] == 'payroll'
            assert acquire(ann_again, 'orders:x', 'TTL', 5000, 'WAIT', 10, 'IDEM', 'one') == orders

            for command in (('LOCK.ACQUIRE', 'other', 'EXCLUSIVE'), ('LOCK.ACQUIRE', 'orders:x', 'SHARED'),
                            ('LOCK.ACQUIREALL', 'EXCLUSIVE', 2, 'orders:x', 'other'), ('SESSION.CREATE',),
                            ('LOCK.RELEASE', 'orders:x', orders['lock_id']), ('LOCK.RENEW', 'orders:x', orders['lock_id']),
                            ('LOCK.CONVERT', 'orders:x', orders['lock_id'], 'SHARED'), ('LOCK.FORCE', 'orders:x', 'REASON', 'r')):
                expect_error('IDEMREUSED', retry, ann_again.cmd, *command, 'IDEM', 'one')
            assert as_map(retry(ann.cmd, 'LOCK.INFO', 'orders:x'))['state'] == 'EXCLUSIVE'
            assert as_map(retry(ann.cmd, 'LOCK.INFO', 'other'))['state'] == 'FREE'
            assert acquire(ann, 'orders:x', 'IDEM', 'one') == orders  # The refusals did not replace the stored reply.

            assert retry(ann.cmd, 'SESSION.CREATE', 'IDEM', 's') != retry(bob.cmd, 'SESSION.CREATE', 'IDEM', 's')

            mine = as_map(in_transaction(ann, 'LOCK.ACQUIRE', 'in-multi', 'SHARED', 'IDEM', 'two'))
            assert as_map(in_transaction(bob, 'LOCK.ACQUIRE', 'in-multi', 'SHARED', 'IDEM', 'two'))['token'] > mine['token']
            assert acquire(ann_again, 'in-multi', 'IDEM', 'two', mode='SHARED') == mine
            refused = in_transaction(ann, 'LOCK.ACQUIRE', 'other', 'SHARED', 'IDEM', 'two')
            assert isinstance(refused, RespError) and refused.word == 'IDEMREUSED', refused

            status, granted = post(first, 'ann', '/lock/acquire', {'resource_id': 'web'}, 'three')
            assert status == 200, granted
            assert post(second, 'bob', '/lock/acquire', {'resource_id': 'web2'}, 'three')[1]['resource_id'] == 'web2'
            assert post(third, 'ann', '/lock/acquire', {'resource_id': 'web'}, 'three')[1]['lock_id'] == granted['lock_id']
            status, body = post(third, 'ann', '/lock/acquire', {'resource_id': 'web3'}, 'three')
            assert (status, body['code']) == (422, 'IDEMREUSED'), body


def test_a_repeat_confirms_no_lost_lock_or_session():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        add_users(cluster)
        node = cluster.nodes[0]
        with login(node, 'ann') as ann, login(cluster.nodes[1], 'ann') as again:
            grant = ('LOCK.ACQUIRE', 'l', 'SHARED', 'TTL', 600000, 'IDEM', 'grant')
            lock_id = as_map(retry(ann.cmd, *grant))['lock_id']
            renew = ('LOCK.RENEW', 'l', lock_id, 'TTL', 600000, 'IDEM', 'renew')
            commands = [grant, renew, ('LOCK.CONVERT', 'l', lock_id, 'EXCLUSIVE', 'IDEM', 'convert')]
            assert [retry(ann.cmd, *command) for command in commands] == [retry(again.cmd, *command) for command in commands]
            over_http = (node, 'ann', '/lock/renew', {'resource_id': 'l', 'lock_id': lock_id}, 'renew')
            assert post(*over_http)[0] == 200

            assert retry(ann.cmd, 'LOCK.RENEW', 'l', lock_id, 'TTL', 10) == 1
            acquire(ann, 'l', 'WAIT', 30000)
            for command in commands:
                expect_error('STALE', retry, again.cmd, *command)
            assert in_transaction(again, *renew).word == 'STALE'
            status, body = post(*over_http)
            assert (status, body['code']) == (409, 'STALE'), body

            create = ('SESSION.CREATE', 'TTL', 600000, 'IDEM', 'session')
            session = retry(ann.cmd, *create)
            assert retry(again.cmd, *create) == session
            assert retry(ann.cmd, 'SESSION.END', session) == 'OK'
            expect_error('NOSESSION', retry, again.cmd, *create)


def test_message_ids_belong_to_a_user():
    with Cluster(3, env=CALM) as cluster:
        wait_raised(cluster)
        add_users(cluster)
        node = cluster.nodes[0]
        with login(node, 'ann') as ann, login(node, 'bob') as bob:
            retry(ann.cmd, 'QUEUE.CREATE', '{t}', 'PARTITIONS', 1)
            clients = {'ann': ann, 'bob': bob}
            paths = (lambda user, key: retry(clients[user].cmd, 'QUEUE.PUBLISH', '{t}', 'plain', 'ID', key),
                     lambda user, key: in_transaction(clients[user], 'QUEUE.PUBLISH', '{t}', 'in multi', 'ID', key),
                     lambda user, key: retry(clients[user].cmd, 'EVAL', PUBLISH, 1, '{t}', key),
                     lambda user, key: in_transaction(clients[user], 'EVAL', PUBLISH, 1, '{t}', key),
                     lambda user, key: post(node, user, '/publish', {'topic': '{t}', 'payload': 'web'}, key)[1]['message_id'])
            for publish in paths:
                key = uuid.uuid4().hex
                published = {user: publish(user, key) for user in clients}
                assert published['ann'] != published['bob'], published
                for again in paths:
                    assert {user: again(user, key) for user in clients} == published


@traits(tier='full')
def test_a_retry_across_the_upgrade_is_recognised():
    needs_raft('one node is enough')
    old = released('a027c02')
    with Cluster(1, env=CALM, start=False) as cluster:
        node = cluster.nodes[0].start(old)
        cluster.wait_ready()
        wait_raised(cluster)
        add_users(cluster)
        with login(node, 'ann') as ann:
            held = acquire(ann, 'l', 'TTL', 600000, 'IDEM', 'before')
            sent = retry(ann.cmd, 'QUEUE.PUBLISH', 't', 'm', 'ID', 'before')
        replace_all(cluster)
        with login(node, 'ann') as ann, login(node, 'ann') as waiter, login(node, 'ann') as retrier:
            wait = b'LOCK.ACQUIRE l EXCLUSIVE WAIT 600000 IDEM waits\r\n'
            waiter.send(wait)
            wait_for('the waiter', lambda: queue_length(ann, 'l') == 1)
            assert retry(ann.cmd, 'CLUSTER.UPGRADE') == 'OK'
            wait_raised(cluster)
            assert acquire(ann, 'l', 'TTL', 600000, 'IDEM', 'before') == held
            assert retry(ann.cmd, 'QUEUE.PUBLISH', 't', 'm', 'ID', 'before') == sent
            retrier.send(wait)
            expect_error('UNBLOCKED', waiter.cmd_reply)
            assert retry(ann.cmd, 'LOCK.RELEASE', 'l', held['lock_id'], 'IDEM', 'after') == 1
            assert as_map(retrier.cmd_reply())['token'] > held['token']
            expect_error('IDEMREUSED', ann.cmd, 'LOCK.ACQUIRE', 'other', 'SHARED', 'IDEM', 'after')
