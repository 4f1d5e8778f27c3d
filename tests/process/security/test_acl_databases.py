"""Tests the access rules that confine a user to databases: db=, resetdbs and alldbs."""
import contextlib
import os
import pathlib
import subprocess
import tempfile

from harness import BINARY, PBFT, SLOW, Cluster, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from libraries.scenarios.stage import play
from resp import as_map, encode
from security.test_acl import basic
from security.test_acl_matrix import ENV, NAMELESS, NAMELESS_ROUTES, NO_LOGIN, OPEN_ROUTES, PASSWORD, among, first_word, log_in
from support.api_stories import story
from support.backups import back_up, restore
from support.command_table import all_calls
from support.console import browse
from support.events import Events
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(pbft=True)

RULES = ['on', PASSWORD, '~*', '&*', '+@all']
LOGIN = basic('app', 'pw')


@contextlib.contextmanager
def confined(rule='db=3', **env):
    """Yields a node, an administrator's connection to database 5, and a new connection of the confined user app."""
    with Cluster(1, env={**ENV, **env}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client(timeout=60) as admin, node.client(3, timeout=60) as app:
            admin.cmd('ACL', 'SETUSER', 'app', *RULES, rule)
            admin.cmd('SELECT', 5)
            app.cmd('AUTH', 'app', 'pw')
            yield node, admin, app


def run(client, commands):
    """Sends commands that are separated by semicolons, and returns the last reply."""
    return [client.cmd(*command.split()) for command in commands.split(';')][-1]


@traits(tier='extended')
def test_every_command_is_confined():
    of_one_database = set('dbsize flushdb keys randomkey scan lock.list lock.waitgraph queue.list fcall fcall_ro memory '
                          'object xgroup xinfo'.split())
    with confined() as (node, admin, _):
        calls = [call for call in all_calls(admin) if call.name not in NO_LOGIN | {'select', 'move'}]
        of_all = set(run(admin, 'ACL CAT admin')) | {'flushall', 'swapdb', 'session.end', 'session.list'}
        of_all -= {'client|list', 'config|get', 'role', 'lock.force', 'cache.resetfence', 'queue.resetfence'}
        admin.cmd('SELECT', 3)
        for call in calls:
            assert (admin.cmd('ACL', 'DRYRUN', 'app', *call.words) == 'OK') == (call.name not in of_all), call.words
            needs_none = among(call, NAMELESS | {'role'}) and not among(call, of_one_database | of_all)
            assert (first_word(node, 'app', call.words) != 'NOPERM') == needs_none, call.words


@traits(tier='extended')
def test_no_command_follows_the_prefix_of_another_database():
    with confined() as (node, admin, _):
        for call in all_calls(admin):
            if 'write' in call.flags:
                with log_in(node, 'app') as app:
                    run(app, 'SELECT 3; FLUSHDB')
                    for name, *words in (*call.before, call.words):
                        app.send(encode(name, *(f'{{db#5}}{word}' if str(word).islower() else word for word in words)))
                        app.read()
                assert not (run(admin, 'DBSIZE') or run(admin, 'QUEUE.LIST') or run(admin, 'LOCK.LIST')[1]), call.words


class InEachDatabase:
    """A client for story(). It sends each request in two forbidden databases, and then in the user's own."""

    def __init__(self, node):
        self.node = node

    def request(self, method, path, body=None, template=None):
        def send(database, login=LOGIN):
            return self.node.request(method, f"{path}{'&' if '?' in path else '?'}db={database}", body, login, timeout=60)
        route = template or path.split('?')[0]
        if route in ('/sessions', '/metrics') or (method, route) == ('DELETE', '/session/{session}'):
            assert send(3)[0] == 403
            return send(3, None)
        if route not in (OPEN_ROUTES | NAMELESS_ROUTES | {'/openapi.json', '/permissions'}) - {'/locks', '/locks/graph', '/topics'}:
            assert send(0)[0] == send(5)[0] == 403, (method, path)
        return send(3)


def test_every_route_is_confined():
    with confined() as (node, admin, _):
        story(InEachDatabase(node), InEachDatabase(node))
        run(admin, 'SET k secret; SELECT 3; SET k own')
        for path in '/txn', '/read':
            status, body = node.request('POST', path, {'commands': [['SELECT', 3], ['GETRANGE', 'k', 0, 9]]}, LOGIN)
            assert status == 200 and 'own' in str(body), body
            body = str(node.request('POST', path + '?db=3', {'commands': [['SELECT', 5], ['GETRANGE', 'k', 0, 9]]}, LOGIN))
            assert 'NOPERM' in body and 'secret' not in body


def test_transactions_and_scripts_are_confined():
    with confined('db=3,4') as (_, admin, app):
        assert as_map(run(admin, 'ACL GETUSER app'))['databases'] == 'db=3,4'
        assert 'databases' not in as_map(run(admin, 'ACL GETUSER default'))
        expect_error('NOPERM', run, app, 'MULTI; SELECT 5')
        expect_error('EXECABORT', run, app, 'EXEC')
        logged = as_map(run(admin, 'ACL LOG')[0])
        assert (logged['reason'], logged['object']) == ('database', '5')
        assert run(app, 'MULTI; SELECT 3; SET k own; EXEC') == ['OK', 'OK']

        run(app, 'MULTI; SELECT 4; SET k misplaced')
        run(admin, 'ACL SETUSER app db=0,3')
        expect_error('NOPERM', run, app, 'EXEC')
        assert app.cmd('EVAL', 'return redis.call("GET", "k")', 0) == 'own'

        app.cmd('SELECT', 0)
        for call in '"FLUSHALL"', '"GET", "{db#5}k"', '"PUBLISH", "__keyspace@5__:k", "del"':
            assert "can't access a database" in expect_error('ERR', app.cmd, 'EVAL', f'return redis.call({call})', 0)
            assert not app.cmd('EVAL', f'return redis.acl_check_cmd({call})', 0)


def test_notifications_omit_other_databases():
    with confined() as (node, admin, app), log_in(node, 'app') as subscriber:
        run(admin, 'CONFIG SET notify-keyspace-events KA')
        run(subscriber, 'PSUBSCRIBE __key*; PSUBSCRIBE new?')
        run(app, 'SELECT 3' if PBFT else 'SELECT 3; CLIENT TRACKING ON BCAST')
        run(admin, 'SET secret 1; PUBLISH news after')
        assert subscriber.cmd_reply()[2] == 'news'
        run(admin, 'SELECT 3; SET own 1')
        assert subscriber.cmd_reply()[2] == '__keyspace@3__:own'
        assert PBFT or app.read_push(60) == ['invalidate', ['own']]
        assert 'db5:' in run(admin, 'INFO') and run(app, 'INFO keyspace').split()[2:] == ['db3:keys=1,expires=0,avg_ttl=0']


def test_the_list_of_channels_omits_keys_of_other_databases():
    with confined() as (node, admin, app), log_in(node, None) as subscriber:
        run(subscriber, 'SUBSCRIBE __keyspace@3__:own; SUBSCRIBE __keyspace@5__:secret; SUBSCRIBE news')
        assert sorted(run(app, 'PUBSUB CHANNELS')) == ['__keyspace@3__:own', 'news']
        assert len(run(admin, 'PUBSUB CHANNELS')) == 3


def test_a_deadlock_names_no_lock_of_another_database():
    with confined(GROUPS='1') as (node, admin, app):  # Within one Raft group, the last request is the one that fails.
        app.cmd('SELECT', 3)
        for database in 0, 3, 5:
            ann, bob = (f'EXCLUSIVE OWNER {name}{database} TTL 600000 WAIT 600000' for name in ('ann', 'bob'))
            with log_in(node, None) as waiter:
                run(app, f'LOCK.ACQUIRE own{database} {ann}')
                run(admin, f'SELECT {database}; LOCK.ACQUIRE payroll {bob}')
                waiter.send(encode('SELECT', database) + encode('LOCK.ACQUIRE', 'payroll', *ann.split()))
                wait_for('a request to wait', lambda: run(admin, 'LOCK.WAITGRAPH'))
                error = expect_error('DEADLOCK', run, app, f'LOCK.ACQUIRE own{database} {bob}')
                assert ('payroll' in error) == (database == 3), error


@traits(tier='extended')
def test_a_restored_user_stays_confined():
    needs_raft('test_backup_pbft covers PBFT')
    with Cluster(1, env=ENV) as old, Cluster(1, env=ENV, start=False) as new, old.nodes[0].client(timeout=60) as admin:
        wait_raised(old)
        admin.cmd('ACL', 'SETUSER', 'app', *RULES, 'db=3')
        path = os.path.join(old.base, 'backup')
        back_up(old, path)
        restore(path, new)
        new.start()
        with log_in(new.nodes[0], 'app') as app:
            expect_error('NOPERM', run, app, 'GET k')
            app.cmd('SELECT', 3)
            assert retry(app.cmd, 'EVAL', 'return redis.call("INCR", "k")', 0) == 1


def test_a_revocation_reaches_waiting_clients():
    with confined('db=3,5') as (node, admin, app), log_in(node, 'app') as popper, log_in(node, 'app') as subscriber:
        run(app, 'SELECT 5; LOCK.WATCH secret; SELECT 3; LOCK.WATCH own')
        run(subscriber, 'SUBSCRIBE __keyevent@5__:set')
        popper.cmd('SELECT', 5)
        popper.send(encode('BLPOP', 'jobs', 0) + encode('SELECT', 3))
        wait_for('the pop to block', lambda: blocked(node) == 1)
        run(admin, 'ACL SETUSER app db=3; RPUSH jobs one; LOCK.ACQUIRE secret SHARED')
        assert popper.read().word == 'NOPERM' and run(admin, 'BLPOP jobs 0') == ['jobs', 'one']
        assert subscriber.closed_by_server(60)
        run(admin, 'SELECT 3; LOCK.ACQUIRE own SHARED')
        assert app.read_push(60)[1] == 'own'


def test_the_console_shows_only_the_users_databases():
    with confined('db=0,3') as (node, admin, _), log_in(node, None) as waiter:
        admin.cmd('LOCK.ACQUIRE', b'not UTF-8: \xff', 'SHARED', 'TTL', 600000)
        for database, name in (5, 'secret'), (3, 'own'):
            run(admin, f'SELECT {database}; LOCK.ACQUIRE {name} SHARED TTL 600000; QUEUE.PUBLISH {name} m; RPUSH rq:queue:{name} j')
        waiter.send(encode('LOCK.ACQUIRE', '{db#5}secret', 'EXCLUSIVE', 'WAIT', 600000))
        assert node.request('GET', '/events?views=protocol', headers=LOGIN)[0] == 403
        with Events(node, headers=LOGIN) as seen:
            locks = seen.view('locks', lambda view: view['held'] == 3 and view['waiting'] == 1)
            assert [row['resource'] for row in locks['resources']] == ['{db#3}own'] and not locks['graph']
            assert [row['db'] for row in seen.view('databases')['databases']] == [0, 3]
            for name in 'queues', 'jobs':
                assert 'secret' not in str(seen.view(name, lambda view: "own'" in str(view)))
            run(admin, 'ACL SETUSER app db=5')
            for name in 'locks', 'queues', 'jobs':
                assert "own'" not in str(seen.view(name, lambda view: 'secret' in str(view)))


@traits(tier='full')
def test_the_console_searches_the_users_databases():
    @contextlib.contextmanager
    def raised_cluster(count, **options):
        with Cluster(count, **options) as cluster:
            wait_raised(cluster)
            yield cluster

    browse('confined.mjs', raised_cluster, env={'REQUIREPASS': 'secret'})


@traits(tier='full')
def test_the_libraries_work_with_a_url():
    def scenario(stage):
        stage.raw.cmd('SELECT', 3)
        stage.connect(f'redis://app:pw@127.0.0.1:{stage.relay.port}/3', client_name=stage.name)
        stage.call('set', key=f'{stage.name}:key', value='v')
        stage.lock().granted().release()
        stage.create('job')
        stage.queue('schedule', name='yearly', cron='0 6 29 2 *')
        worker = stage.work()
        worker.handler('job', 1).end()
        worker.stop()

    with confined() as (node, admin, _):
        play(scenario, node, connect=False)
        assert run(admin, 'ACL LOG') == []


def test_the_command_line_works_with_a_url():
    with confined() as (node, _, _), tempfile.TemporaryDirectory() as folder:
        url = f'redis://{node.host}:{node.resp}'
        env = {**os.environ, 'SYNAXIS_USER': 'app', 'SYNAXIS_PASSWORD': 'pw'}

        def synaxis(words, database='/3'):
            return subprocess.run([os.path.abspath(BINARY), '--nodes', url + database, '--timeout', '60s', *words.split()], cwd=folder,
                                  env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90 * SLOW, check=False)
        for words in ('cache set k v', 'export own.rdb', 'import own.rdb --source-db 3 --delete', 'cache keys', 'lock run job -- true', 'lock list',
                      'queue publish mail hello', 'queue list'):
            done = synaxis(words)
            assert done.returncode == 0, done
        for words in 'export all.rdb', 'backup all', 'cache get k':
            done = synaxis(words, '')
            assert done.returncode != 0 and 'No permissions to access database' in done.stdout + done.stderr, done


def test_a_gateway_confines_a_user_from_the_acl_file():
    needs_raft('PBFT has no gateways')
    secret = {'GATEWAY_SECRET': 'the-secret-of-gateways'}
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, 'users.acl')
        path.write_text(' '.join(['user app', *RULES, 'db=3']), encoding='utf-8')
        with behind_gateways(0, members=1, env={'ACL_FILE': str(path), **secret}) as (cluster,), log_in(cluster.gateway(**secret), 'app') as app:
            expect_error('NOPERM', run, app, 'GET k')
            expect_error('NOPERM', run, app, 'SELECT 5')
            assert run(app, 'SELECT 3; INCR k') == 1
            assert "can't access a database" in expect_error('ERR', app.cmd, 'EVAL', 'return redis.call("FLUSHALL")', 0)
