"""ACL users and their permissions on keys, topics and locks: over RESP and HTTP, on every node, and after faults."""
import base64
import os
import re
import subprocess

from harness import BINARY, CALM, PBFT, Cluster, expect_error, needs_raft, retry, wait_for, wait_raised
from openapi import Checked
from resp import Client, RespError, as_map, text
from support.api_stories import story
from support.backups import back_up, restore
from support.compat_data import make_snapshots
from support.events import Events
from traits import traits

TRAITS = traits(pbft=True)

RULES = ('on', '>secret', '~orders:*', '%R~price:*', '+@read', '+lock.acquire', '+queue.publish')
# These routes need no permission: they serve probes or static content. /health omits its details.
OPEN = ('/livez', '/readyz', '/servez', '/openapi.json', '/health', '/', '/docs', '/docs/{page}', '/console/{file}',
        '/permissions')  # The last only tells a user about its own rights.
WRONG = 'WRONGPASS invalid username-password pair or user is disabled.'


def set_user(node, *words):
    with node.client(timeout=20) as client:
        assert retry(client.cmd, 'ACL', 'SETUSER', *words) == 'OK'


def as_user(node, name, password):
    client = Client(node.resp, host=node.host, timeout=20)
    client.cmd('AUTH', name, password)
    return client


def basic(name, password):
    return {'Authorization': 'Basic ' + base64.b64encode(f'{name}:{password}'.encode()).decode()}


def check_alice(node):
    """Checks that alice can do what RULES allow, and nothing else."""
    with as_user(node, 'alice', 'secret') as client:
        for allowed in (('GET', 'orders:1'), ('GET', 'price:1'), ('LOCK.ACQUIRE', 'orders:lock', 'SHARED'), ('LOCK.INFO', 'price:1')):
            retry(client.cmd, *allowed)
        for refused in (('GET', 'other'), ('SET', 'orders:1', 'x'), ('LOCK.ACQUIRE', 'price:1', 'SHARED'), ('LOCK.ACQUIRE', 'other', 'SHARED'),
                        ('LOCK.INFO', 'other'), ('QUEUE.PUBLISH', 'price:1', 'x'), ('QUEUE.INFO', 'other'), ('LOCK.FORCE', 'orders:lock', 'REASON', 'x'),
                        ('ACL', 'LIST'), ('CONFIG', 'GET', '*')):
            assert expect_error('NOPERM', client.cmd, *refused).startswith('NOPERM this user has no permissions to '), refused


def may(client, *words):
    try:
        client.cmd(*words)
        return True
    except RespError as error:
        assert error.word == 'NOPERM', error
        return False


@traits(tier='extended')
def test_rights_hold_over_keys_topics_and_locks_on_all_nodes():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        set_user(cluster.nodes[0], 'alice', *RULES)
        for node in cluster.nodes:  # A new user can log in on every node immediately.
            check_alice(node)


@traits(tier='extended')
def test_a_wrong_password_lets_nobody_in():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', *RULES)
        set_user(node, 'off', '>secret')
        set_user(node, 'hashed', 'on', '#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b')
        with Client(node.resp, timeout=20) as client:
            for name, password in (('alice', 'Secret'), ('alice', ''), ('off', 'secret'), ('nobody', 'secret'), ('hashed', 'secret ')):
                assert expect_error('WRONGPASS', client.cmd, 'AUTH', name, password) == WRONG
            client.cmd('AUTH', 'hashed', 'secret')
            assert expect_error('WRONGPASS', client.cmd, 'HELLO', '3', 'AUTH', 'alice', 'x') == WRONG
            assert client.cmd('HELLO', '3', 'AUTH', 'alice', 'secret')['proto'] == 3
        assert 'secret' not in node.log()
        with node.client() as client:
            assert 'secret' not in str(client.cmd('ACL', 'LIST')) and 'argon2id' in str(client.cmd('ACL', 'LIST'))


@traits(tier='extended')
def test_commands_pipelined_after_auth_run_as_the_new_user():
    """Hashing the password is slow, so commands pipelined after AUTH must wait for it."""
    with Cluster(1) as cluster:
        wait_raised(cluster)
        set_user(cluster.nodes[0], 'alice', *RULES, '+client|list', '+acl|whoami')
        with cluster.nodes[0].client() as client:
            client.send(b'AUTH alice secret\r\nACL WHOAMI\r\nSET a b\r\nAUTH alice wrong\r\nACL WHOAMI\r\n')
            replies = [str(text(client.read(20))).split(' ')[0] for _ in range(5)]
            assert replies == ['OK', 'alice', 'NOPERM', 'WRONGPASS', 'alice'], replies
            assert ' user=alice ' in client.cmd('CLIENT', 'LIST')


def test_http_asks_for_the_same_rights():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', *RULES)
        set_user(node, 'nothing', 'on', '>secret')
        set_user(node, 'default', 'off')
        alice = basic('alice', 'secret')
        token = {'Authorization': 'Bearer ' + base64.b64encode(b'alice:secret').decode()}
        for who in (alice, token):
            assert node.request('POST', '/lock/acquire', {'resource_id': 'orders:1', 'lock_type': 'shared', 'client_id': 'a'}, who)[0] == 200
            status, body = node.request('POST', '/lock/acquire', {'resource_id': 'other', 'lock_type': 'shared', 'client_id': 'a'}, who)
            assert status == 403 and body['code'] == 'NOPERM', body
            assert node.request('GET', '/cache/orders:1', headers=who)[0] == 404
            assert node.request('GET', '/cache/other', headers=who)[0] == 403
            assert node.request('POST', '/cache', {'key': 'orders:1', 'value': 'x'}, who)[0] == 403
        assert node.request('GET', '/cache/orders:1')[0] == 401
        assert node.request('GET', '/cache/orders:1', headers=basic('alice', 'wrong'))[0] == 401
        assert node.request('GET', '/cache/orders:1', headers={'Authorization': 'Bearer secret'})[0] == 401


class Twice:
    """Sends each request first as a user without permissions, who must be refused, and then as the default user."""

    def __init__(self, node):
        self.node, self.door = node, Checked(node)

    def request(self, method, path, body=None, template=None):
        status, answer = self.door.request(method, path, body, template=template, headers=basic('nothing', 'secret'))
        if (template or path) not in OPEN:
            assert status == 403 and answer['code'] == 'NOPERM', (method, path, status, answer)
        return self.node.request(method, path, body)


def test_every_http_route_requires_a_permission():
    """Only the routes in OPEN are exempt. test_openapi.py checks that story() covers every route."""
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'nothing', 'on', '>secret', '~*', '&*')
        story(Twice(node), Twice(node))
        status, body = node.request('GET', '/health', headers=basic('nothing', 'secret'))
        assert status == 200 and body['node_id'] == '', body
        status, body = node.request('GET', '/', headers=basic('nothing', 'secret'))
        assert status == 200 and node.name not in body, body


def test_watchers_see_what_they_may_read():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', 'on', '>secret', '~orders:*', '+@read', '+info', '-queue.list')
        alice = basic('alice', 'secret')
        for views, word in (('queues', 'QUEUE.LIST'), ('protocol', 'read all names'), ('locks,queues', 'QUEUE.LIST')):
            status, body = node.request('GET', f'/events?views={views}', headers=alice)
            assert status == 403 and word in body['error'], (views, status, body)
        with Events(node, headers=alice) as seen, node.client() as client:
            seen.view('locks')
            client.cmd('LOCK.ACQUIRE', 'other', 'EXCLUSIVE')
            seen.view('locks', lambda view: view['held'] == 1)
            assert not seen.events and 'queues' not in seen.views, (seen.events, seen.views)
            set_user(node, 'alice', '-lock.list')
            wait_for('the stream to end', seen.ended.is_set)
        with Events(node, headers=alice) as seen:
            seen.view('nodes')
            assert 'locks' not in seen.views and 'metrics' not in seen.views


def pushes_of(client):
    """Returns and clears the pushes received so far. They all arrive before the reply to a PING."""
    assert client.cmd('PING') == 'PONG'
    out, client.pushes[:] = list(client.pushes), []
    return out


def test_pushes_leave_out_what_a_user_may_not_read():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', 'on', '>secret', '%R~a:*', '+@all')
        with node.client(timeout=20) as writer, node.client(proto=3, timeout=20) as client:
            client.cmd('AUTH', 'alice', 'secret')
            expect_error('NOPERM', client.cmd, 'LOCK.WATCH', 'b:1')
            expect_error('NOPERM', client.cmd, 'MONITOR')
            client.cmd('LOCK.WATCH', 'a:1')
            if not PBFT:
                client.cmd('CLIENT', 'TRACKING', 'ON', 'BCAST')
                writer.cmd('MSET', 'b:1', 'x', 'a:1', 'y')
                assert pushes_of(client) == [['invalidate', ['a:1']]]
            held = as_map(writer.cmd('LOCK.ACQUIRE', 'a:1', 'EXCLUSIVE'))
            assert pushes_of(client)[0][:3] == ['lock', 'a:1', 'granted']
            set_user(node, 'alice', 'resetkeys')
            writer.cmd('SET', 'a:1', 'z')
            writer.cmd('LOCK.RELEASE', 'a:1', held['lock_id'])
            assert pushes_of(client) == []
            set_user(node, 'alice', '~*')
            assert client.cmd('MONITOR') == 'OK'
            writer.cmd('LOCK.CHECK', 'a:1', 7)
            assert b'"LOCK.CHECK" "a:1" "7"' in client.read(20)
            set_user(node, 'alice', 'resetkeys')
            writer.cmd('LOCK.CHECK', 'a:1', 8)
            assert client.cmd('PING') == 'PONG'


def test_a_permission_revoked_after_multi_fails_only_its_command():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'bob', 'on', '>pw', '~*', '+@all')
        with as_user(node, 'bob', 'pw') as client:
            assert client.cmd('MULTI') == 'OK' and client.cmd('SET', '{a}1', 'x') == 'QUEUED'
            # EXEC must look up this new topic first, and is then run again.
            assert client.cmd('QUEUE.PUBLISH', '{a}new', 'x') == 'QUEUED'
            set_user(node, 'bob', '-set')
            refused, published = client.cmd('EXEC')
            assert refused.word == 'NOPERM' and published.startswith('{a}new:'), (refused, published)


@traits(tier='full')
def test_users_outlive_restarts_snapshots_and_leaders():
    with Cluster(3, env={**CALM, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        set_user(cluster.nodes[0], 'alice', *RULES)
        leader = cluster.leader()
        leader.kill()
        rest = [node for node in cluster.nodes if node is not leader]
        if not PBFT:  # Under PBFT, a dead primary is noticed only when a request is pending.
            wait_for('another leader', lambda: cluster.leader(rest))
        for node in rest:
            check_alice(node)
        set_user(rest[0], 'bob', 'on', '>b', '+ping')
        leader.start()
        cluster.wait_ready()
        with as_user(leader, 'bob', 'b') as client:
            assert client.cmd('PING') == 'PONG'
        with cluster.nodes[0].client(timeout=60) as client:
            make_snapshots(lambda *words: retry(client.cmd, *words), cluster.nodes, ['{a}'])
        for node in cluster.all:
            node.kill()
        cluster.start()
        for node in cluster.nodes:
            check_alice(node)


@traits(tier='full')
def test_nodes_without_a_replica_of_the_users_know_them():
    with Cluster(5, env=CALM) as cluster:
        wait_raised(cluster)
        set_user(cluster.nodes[0], 'alice', *RULES, '+ping')
        for node in cluster.nodes:
            check_alice(node)
        open_ones = [as_user(node, 'alice', 'secret') for node in cluster.nodes]
        with cluster.nodes[1].client() as client:
            assert client.cmd('ACL', 'DELUSER', 'alice', 'nobody') == 1

        def is_closed(client):
            try:
                client.cmd('PING')
                return False
            except (OSError, AssertionError, RespError):
                return True
        for client in open_ones:
            wait_for('the connection of a deleted user to end', lambda client=client: is_closed(client))
        for node in cluster.nodes:
            wait_for(f'{node.name} to know', lambda node=node: expect_error('WRONGPASS', as_user, node, 'alice', 'secret'))


def test_a_change_holds_for_open_connections():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', *RULES)
        with as_user(node, 'alice', 'secret') as client:
            assert not may(client, 'SET', 'orders:1', 'x')
            set_user(node, 'alice', '+set')
            assert may(client, 'SET', 'orders:1', 'x')
            set_user(node, 'alice', 'off', 'resetkeys')
            assert not may(client, 'GET', 'orders:1')  # As in Redis, disabling a user leaves its connections open.
            assert expect_error('WRONGPASS', as_user, node, 'alice', 'secret')


def test_a_transaction_uses_the_permissions_at_exec():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', 'on', '>secret', '~{a}*', '+@all')
        with as_user(node, 'alice', 'secret') as client:
            client.cmd('MULTI')
            expect_error('NOPERM', client.cmd, 'SET', 'other', 'x')
            expect_error('EXECABORT', client.cmd, 'EXEC')
            client.cmd('MULTI')
            assert client.cmd('SET', '{a}1', 'x') == client.cmd('GET', '{a}1') == 'QUEUED'
            set_user(node, 'alice', '-set')
            client.send(b'EXEC\r\n')
            replies = client.read(20)
            assert isinstance(replies[0], RespError) and replies[0].word == 'NOPERM' and replies[1] is None, replies
        status, refused = node.request('POST', '/txn', {'commands': [['GET', '{a}1'], ['SET', '{a}1', 'x']]}, basic('alice', 'secret'))
        assert status == 403 and refused['code'] == 'NOPERM', refused


def test_requirepass_is_a_password_of_user_default():
    with Cluster(1, env={'REQUIREPASS': 'first'}) as cluster:
        node = cluster.nodes[0]
        wait_raised(cluster)
        with Client(node.resp) as client:
            expect_error('NOAUTH', client.cmd, 'GET', 'a')
            client.cmd('AUTH', 'first')
            client.cmd('ACL', 'SETUSER', 'default', 'nopass')
            assert 'nopass' not in client.cmd('ACL', 'LIST')[0]
        with Client(node.resp) as client:  # REQUIREPASS overrides the stored `nopass`.
            expect_error('NOAUTH', client.cmd, 'GET', 'a')
            expect_error('WRONGPASS', client.cmd, 'AUTH', 'other')
            client.cmd('AUTH', 'default', 'first')
            client.cmd('ACL', 'SETUSER', 'default', '>second', '-flushall')
            expect_error('NOPERM', client.cmd, 'FLUSHALL')
        for password in ('first', 'second'):
            with Client(node.resp, timeout=20) as client:
                client.cmd('AUTH', password)


@traits(tier='full')
def test_acl_file_is_loaded_automatically_only_into_a_new_cluster():
    with Cluster(3, start=False) as cluster:
        path = os.path.join(cluster.base, 'users.acl')
        with open(path, 'w', encoding='utf-8') as stream:
            stream.write('user default off\nuser admin on >root ~* &* +@all\nuser alice ' + ' '.join(RULES) + '\n')
        for node in cluster.all:
            node.env['ACL_FILE'] = path
        cluster.start()
        for node in cluster.nodes:
            wait_for('the file to be taken', lambda node=node: as_user(node, 'admin', 'root').close() or True)
            check_alice(node)
            with Client(node.resp) as client:
                expect_error('NOAUTH', client.cmd, 'GET', 'orders:1')
        with open(path, 'w', encoding='utf-8') as stream:
            stream.write('user admin on >root ~* &* +@all\nuser bob on >b +ping\n')
        check_alice(cluster.nodes[0])
        with as_user(cluster.nodes[1], 'admin', 'root') as client:
            assert retry(client.cmd, 'ACL', 'LOAD') == 'OK'
            assert client.cmd('ACL', 'USERS') == ['admin', 'bob', 'default']
            client.cmd('ACL', 'SETUSER', 'carol', 'on', '>c', '~c*')
            assert client.cmd('ACL', 'SAVE') == 'OK'
            with open(path, encoding='utf-8') as stream:
                saved = stream.read()
            assert re.search(r'^user carol on #\S+ ~c\* resetchannels -@all$', saved, re.M) and os.stat(path).st_mode & 0o77 == 0, saved
            with open(path, 'w', encoding='utf-8') as stream:
                stream.write('user admin on >root ~* &* +@all\nuser bob on +nothing\nbad\n')
            said = expect_error('ERR', client.cmd, 'ACL', 'LOAD')
            for words in (f'{path}:2: Unknown command or category name in ACL, in word 4', f'{path}:3 should start with user keyword', 'no change'):
                assert words in said, said
            assert 'carol' in client.cmd('ACL', 'USERS')
            os.unlink(path)
            assert 'No such file' in expect_error('ERR', client.cmd, 'ACL', 'LOAD')


def test_a_new_node_does_not_begin_with_a_bad_file():
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        path = node.env['ACL_FILE'] = os.path.join(cluster.base, 'users.acl')
        for users, words in ((None, 'No such file'), ('user a +nothing\n', 'Unknown command'), ('alice on\n', 'should start with user keyword')):
            if users:
                with open(path, 'w', encoding='utf-8') as stream:
                    stream.write(users)
            node.start()
            assert node.wait(20) == 2 and words in node.log().splitlines()[-1], node.log()


def test_refusals_and_acl_changes_are_logged():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', *RULES)
        with as_user(node, 'alice', 'secret') as client:
            for _ in range(3):
                expect_error('NOPERM', client.cmd, 'GET', 'other')
            expect_error('NOPERM', client.cmd, 'FLUSHALL')
            expect_error('WRONGPASS', client.cmd, 'AUTH', 'alice', 'guess')
        with node.client() as client:
            rows = [as_map(row) for row in client.cmd('ACL', 'LOG')]
            assert [(row['reason'], row['object'], row['count'], row['username']) for row in rows] == [
                ('auth', 'AUTH', 1, 'alice'), ('command', 'flushall', 1, 'alice'), ('key', 'other', 3, 'alice')], rows
            assert client.cmd('ACL', 'LOG', 'RESET') == 'OK' and client.cmd('ACL', 'LOG') == []
        changes = [line for line in node.log().splitlines() if '"audit"' in line or 'ACL SETUSER alice' in line]
        assert changes and 'done user=default addr=127.0.0.1:' in changes[0] and '~orders:*' in changes[0], changes
        assert 'secret' not in node.log() and 'guess' not in node.log()


def test_the_command_line_logs_in_as_a_user():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        set_user(node, 'alice', 'on', '>secret', '+@cluster', '+info')
        set_user(node, 'default', 'off')

        def status(*words, **env):
            asked = [BINARY, 'status', '--nodes', f'{node.host}:{node.resp}', *words]
            return subprocess.run(asked, capture_output=True, text=True, check=False, env={**os.environ, **env})
        for done in (status('--user', 'alice', '--password', 'secret'), status(SYNAXIS_USER='alice', SYNAXIS_PASSWORD='secret')):
            assert done.returncode == 0 and node.name in done.stdout, done
        for done, word in ((status('--password', 'secret'), 'WRONGPASS'), (status('--user', 'alice', '--password', 'x'), 'WRONGPASS'), (status(), 'NOAUTH')):
            assert done.returncode != 0 and word in done.stderr, done


@traits(tier='full')
def test_a_restored_cluster_has_the_users():
    needs_raft('there is no restore')
    with Cluster(1) as old, Cluster(3, start=False) as new:
        wait_raised(old)
        set_user(old.nodes[0], 'alice', *RULES)
        path = os.path.join(old.base, 'file.backup')
        back_up(old, path)
        restore(path, new)
        new.start()
        for node in new.nodes:
            check_alice(node)
        set_user(new.nodes[1], 'bob', 'on', '>b', '+ping')
        for node in new.nodes:
            with as_user(node, 'bob', 'b') as client:
                assert client.cmd('PING') == 'PONG'


def test_a_user_can_be_deleted_from_a_full_table():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        name, rule = 'n' * 100, '~' + 'k' * 60000
        retry(client.cmd, 'ACL', 'SETUSER', name, rule)
        users, size = 0, len(rule)
        while size > 1:
            try:
                client.cmd('ACL', 'SETUSER', f'user{users}', rule[:size])
                users += 1
            except RespError as error:
                assert error.word == 'LIMIT', error.text
                size //= 2
        assert client.cmd('ACL', 'DELUSER', name) == 1
        assert client.cmd('ACL', 'SETUSER', name, rule) == 'OK'
