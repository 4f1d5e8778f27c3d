"""synaxis user, the example users of the manual with real drivers, and ACL files as people save them."""
import contextlib
import json
import os
import pty
import re
import shlex
import subprocess

from harness import BINARY, ROOT, SLOW, Cluster, expect_error, read_terminal, retry, wait_for, wait_raised
from resp import Client, as_map
from support.manual_examples import PYTHON
from support.programs import celery_worker, check_program, javascript, python
from test_cli import environment
from test_drivers import node_modules, run
from traits import traits

TRAITS = traits(tier='full')

# For each row of "Roles" in docs/users.md: a command that the user may run, and one that it may not.
COMMANDS = {
    "--role app 'shop:*'": ('HSET shop:1 f v', 'SET other x'),
    "--role app 'bull:*'": ('LPUSH bull:q x', 'KEYS *'),
    '--role app': ('PUBLISH any x', 'FLUSHALL'),
    '--role consumer mail': ('QUEUE.CONSUME mail GROUP g CONSUMER c', 'QUEUE.PUBLISH mail x'),
    '--role producer mail': ('QUEUE.PUBLISH mail x', 'QUEUE.CONSUME mail GROUP g CONSUMER c'),
    '--role caller mail': ('QUEUE.PUBLISH mail x OUTCOME 1000', 'QUEUE.CONSUME mail GROUP g CONSUMER c'),
    "--role locks 'job:*'": ('LOCK.ACQUIRE job:1 SHARED', 'LOCK.ACQUIRE other EXCLUSIVE'),
    '--role readonly': ('GET orders:1', 'SET any x'),
    '--role admin': ('SET any x', None),
}
ADMINISTRATIVE = ('CLIENT KILL ID 1', 'CLIENT PAUSE 1', 'CLIENT LIST', 'CONFIG SET maxmemory 1', 'ACL SETUSER x', 'FLUSHDB',
                  'QUEUE.PURGE mail', 'QUEUE.DELETE mail', 'LOCK.FORCE job:1 REASON x', 'CLUSTER.REMOVE n1')
REDIS_PY = """
import redis, sys
client = redis.Redis.from_url(sys.argv[1], client_name='roles', health_check_interval=1)
assert client.ping()
client.execute_command(*sys.argv[2:])
assert len(client.pipeline().execute_command(*sys.argv[2:]).execute()) == 1
"""


def user(cluster, *words, stdin='', **env):
    return subprocess.run([BINARY, 'user', *words], capture_output=True, text=True, input=stdin, timeout=30 * SLOW, check=False,
                          env={**environment(cluster), **env})


def page(name):
    with open(os.path.join(ROOT, 'docs', name), encoding='utf-8') as stream:
        return stream.read()


def examples():
    """Returns the rules of each example by the arguments of `user add`."""
    rows = dict(re.findall(r'^\| .* \| `(--role .*)` \| `(on >pw .*)` \|$', page('users.md'), re.M))
    assert rows.keys() == COMMANDS.keys(), rows
    return rows


@contextlib.contextmanager
def one_node():
    with Cluster(1) as cluster, cluster.nodes[0].client(timeout=20) as client:
        wait_raised(cluster)
        yield cluster, client


def logs_in(cluster, name, password):
    with Client(cluster.nodes[0].resp) as client:
        return client.cmd('AUTH', name, password) == 'OK'


def test_the_roles_are_the_manuals_examples():
    with one_node() as (cluster, client):
        for arguments, rules in examples().items():
            assert user(cluster, 'add', 'role', '--replace', *shlex.split(arguments), stdin='pw').returncode == 0
            client.cmd('ACL', 'SETUSER', 'typed', 'reset', *rules.replace('>pw', 'nopass').split())
            listed = {row['user']: row['rules'] for row in json.loads(user(cluster, 'list', '--json').stdout)}
            assert listed['role'] == listed['typed'], arguments
            allowed, refused = COMMANDS[arguments]
            for command in allowed, 'MULTI', 'EXEC', 'SELECT 1', 'CLIENT SETNAME x', 'INFO':
                assert client.cmd('ACL', 'DRYRUN', 'role', *command.split()) == 'OK', (arguments, command)
            for command in (refused, *ADMINISTRATIVE) if refused else ():
                assert 'no permissions' in client.cmd('ACL', 'DRYRUN', 'role', *command.split()), (arguments, command)


def test_the_manuals_users_work_with_drivers():
    folder = node_modules(os.path.join(ROOT, 'tests', 'programs'))
    python('redis')
    users = [(rules, COMMANDS[arguments][0].replace('QUEUE.CONSUME mail GROUP g CONSUMER c', 'PING'))
             for arguments, rules in examples().items()]
    typed = re.search(r'ACL SETUSER alice (.*\\\n.*)', page('users.md'))[1].replace('\\\n', '')
    users += [(' '.join(shlex.split(typed)), 'GET price:1'), (re.search(r'^user alice (.*)', page('users.md'), re.M)[1], 'GET orders:1')]
    with one_node() as (cluster, client):
        url = f'redis://u:pw@127.0.0.1:{cluster.nodes[0].resp}/1'
        for rules, command in users:
            client.cmd('ACL', 'SETUSER', 'u', 'reset', *rules.split(), 'resetpass', '>pw')
            for program in (PYTHON, '-c', REDIS_PY), ('node', 'roles.mjs'):
                done = run(*program, url, *command.split(), cwd=folder)
                assert done.returncode == 0, (rules, done.stderr[-800:])
            # node-redis probes for CLIENT MAINT_NOTIFICATIONS. No rule can name that unknown subcommand, and it ignores the error.
            assert {as_map(entry)['object'] for entry in client.cmd('ACL', 'LOG')} <= {'client'}, rules


def check_job_queue(arguments, *program, more_rules=()):
    with one_node() as (cluster, client):
        client.cmd('ACL', 'SETUSER', 'u', *examples()[arguments].split(), *more_rules)
        client.cmd('ACL', 'SETUSER', 'default', 'off')
        check_program(*program, url=f'redis://u:pw@127.0.0.1:{cluster.nodes[0].resp}')
        assert client.cmd('ACL', 'LOG') == []


def test_the_manuals_user_runs_bullmq():
    """The program calls getWorkersCount, for which the manual says to grant CLIENT LIST."""
    check_job_queue("--role app 'bull:*'", javascript('bullmq.mjs'), 'priorities, delays, retries, flows, queueEvents, schedulers, clean',
                    more_rules=['+client|list'])


def test_the_manuals_user_runs_celery():
    check_job_queue('--role app', python('celery', 'celery_tasks.py'), 'results, delays_and_retries, priorities, control, events',
                    celery_worker('celery_tasks'))


def test_the_manuals_users_can_import():
    source_rules, target_rules = re.findall(r'`(\+@read [^`]*)`', page('import.md'))
    with one_node() as (source, old), one_node() as (target, new):
        for command in 'SET s v EX 1000', 'RPUSH l a b', 'HSET h f v', 'SADD t a', 'ZADD z 1 a', 'XADD x * f v', 'XGROUP CREATE x g 0':
            old.cmd(*command.split())
        old.cmd('ACL', 'SETUSER', 'u', 'on', '>pw', '~*', *source_rules.split())
        new.cmd('ACL', 'SETUSER', 'u', 'on', '>pw', '~*', *target_rules.split())
        done = subprocess.run([BINARY, '--user', 'u', 'import', f'redis://u:pw@127.0.0.1:{source.nodes[0].resp}'], capture_output=True,
                              check=False, timeout=60 * SLOW, env={**environment(target), 'SYNAXIS_PASSWORD': 'pw'})
        assert done.returncode == 0 and new.cmd('DBSIZE') == 6, done


@traits(tier='extended')
def test_users_are_added_changed_and_removed():
    with one_node() as (cluster, client):
        path = os.path.join(cluster.base, 'secret')
        with open(path, 'wb') as stream:
            stream.write('\ufefftwo words\r\n'.encode())
        assert user(cluster, 'add', 'ann', '--role', 'admin', '--new-password-file', path).returncode == 0
        assert logs_in(cluster, 'ann', 'two words')
        for words, stdin, code, said in (
                (('add', 'ann', '--role', 'app'), 'x', 1, 'exists already'), (('add', 'bob'), 'x', 2, '--role must be'),
                (('add', 'bob', '--role', 'app'), '\n', 2, 'empty'), (('add', 'bob', '--role', 'app'), 'a\nb\n', 2, 'one line'),
                (('add', 'bob', '--role', 'app', '--new-password-file', path + 'x'), '', 74, 'No such file'),
                (('add', 'bob', 'x*', '--role', 'admin'), 'x', 2, 'cannot restrict'), (('add', 'bob', '--rules', '+gett'), 'x', 1, '+gett'),
                (('password', 'bob'), 'x', 1, 'does not exist'), (('remove', 'bob'), '', 1, 'does not exist'),
                (('remove', 'default'), '', 1, 'default off')):
            done = user(cluster, *words, stdin=stdin)
            assert done.returncode == code and said in done.stderr and not done.stdout, done
        assert client.cmd('ACL', 'USERS') == ['ann', 'default']
        assert user(cluster, 'password', 'ann', '--keep-old', stdin='next\n').returncode == 0
        assert logs_in(cluster, 'ann', 'two words') and logs_in(cluster, 'ann', 'next')
        assert user(cluster, 'list').stdout.splitlines()[1].split() == ['ann', 'yes', 'no', '2', '~*', '&*', '+@all']
        assert user(cluster, 'password', 'ann', stdin='next\n').returncode == 0
        expect_error('WRONGPASS', logs_in, cluster, 'ann', 'two words')
        login = {'SYNAXIS_USER': 'ann', 'SYNAXIS_PASSWORD': 'next'}
        assert user(cluster, 'remove', 'ann', **login).returncode == 2
        done = user(cluster, 'remove', 'ann', '--yes', **login)
        assert done.returncode == 0 and client.cmd('ACL', 'USERS') == ['default'], done


@traits(tier='default')
def test_the_option_db_confines_a_new_user():
    with one_node() as (cluster, client):
        node = cluster.nodes[0]
        for words in (('--db', '3', '--rules', 'alldbs'), ('--db', '3', '--rules', '(+get ~*)'), ('--db', '3', '--rules', 'db=4'),
                      ('--nodes', f'redis://127.0.0.1:{node.resp}/3')):
            done = user(cluster, 'add', 'shop', '--role', 'app', *words, stdin='pw')
            assert done.returncode == 2 and '--db' in done.stderr and client.cmd('ACL', 'USERS') == ['default'], done
        for database in 0, 3:
            assert user(cluster, 'add', 'shop', '--role', 'app', '--db', str(database), '--replace', stdin='pw').returncode == 0
            with node.client() as shop:
                shop.cmd('AUTH', 'shop', 'pw')
                assert shop.cmd('SELECT', database) == shop.cmd('SET', 'k', 'v') == 'OK'
                expect_error('NOPERM', shop.cmd, 'SELECT', 5)


@traits(tier='default')
def test_a_named_user_never_runs_as_default():
    with one_node() as (cluster, client):
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>pw')
        for done in user(cluster, 'list', '--user', 'ann'), user(cluster, 'list', SYNAXIS_USER='ann'):
            assert done.returncode == 1 and 'WRONGPASS' in done.stderr and not done.stdout, done


def test_a_typed_password_is_not_shown():
    with one_node() as (cluster, _):
        for repeated, code in (b'other', 2), (b'hunter2', 0):
            screen, terminal = pty.openpty()
            child = subprocess.Popen([BINARY, 'user', 'add', 'ann', '--role', 'app'], stdin=terminal, stdout=terminal, stderr=terminal,
                                     env=environment(cluster))
            os.close(terminal)
            shown = b''
            while b'ann: ' not in shown:
                shown += os.read(screen, 100)
            os.write(screen, b'hunter2\n' + repeated + b'\n')
            assert 'hunter2' not in read_terminal(screen) and child.wait(20 * SLOW) == code
            os.close(screen)
        assert logs_in(cluster, 'ann', 'hunter2')


def test_acl_files_as_people_save_them():
    text = '# Users\n\n  #user old on nopass +@all\n \nuser ann on >p#w ~a* +get   # and +set, later\n\tuser\tbob\ton\t>pw\t+ping\n'
    saved = [('\ufeff' + text.replace('\n', '\r\n')).encode(), text.encode(), text.replace('\n', '\r').encode(),
             text.replace('\n', '\r\n').encode('utf-16'), text.rstrip().encode()]
    with Cluster(1, start=False) as cluster:
        path = os.path.join(cluster.base, 'users.acl')

        def save(content):
            with open(path, 'wb') as stream:
                stream.write(content)
        for node in cluster.all:
            node.env['ACL_FILE'] = path
        save(saved[0])
        cluster.start()
        with cluster.nodes[0].client(timeout=20) as client:
            wait_for('the users', lambda: retry(client.cmd, 'ACL', 'USERS') == ['ann', 'bob', 'default'])
            assert logs_in(cluster, 'ann', 'p#w') and logs_in(cluster, 'bob', 'pw')
            users = client.cmd('ACL', 'LIST')[:2]
            assert users[0].endswith('-@all +get') and users[1].endswith('+ping'), users
            for content in saved[1:]:
                save(content)
                assert client.cmd('ACL', 'LOAD') == 'OK' and client.cmd('ACL', 'LIST')[:2] == users, content
            for line, cause in (('user a on >my hunter2', 'word 5'), ('user a on ">hunter2"', 'without quotes'), ('user', 'missing'),
                                ('user a #note', "begins with '# '"), ('user a +get\u00a0+set', 'word 3'), ('+get', 'one line'),
                                ('user a (~a +get', 'selector'), ('user a <hunter2', 'does not exist'), ('u\0s\0', 'UTF-8'),
                                ('user\u00a0a', 'no-break space')):
                save(f'\ufeff# first\r\n\r\n{line}\r\n'.encode())
                said = expect_error('ERR', client.cmd, 'ACL', 'LOAD')
                checked = subprocess.run([BINARY, 'server'], capture_output=True, text=True, check=False, timeout=20 * SLOW,
                                         env={**environment(cluster), 'ACL_FILE': path, 'DATA_DIR': os.path.join(cluster.base, 'unused')})
                for error in said, checked.stderr:
                    assert f'{path}:3' in error and cause in error and 'hunter2' not in error, error
