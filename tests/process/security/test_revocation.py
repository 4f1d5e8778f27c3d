"""What an operator revokes stops working, or the attempt fails visibly."""
import concurrent.futures
import pathlib
import subprocess

from backups.test_replay import address
from harness import BINARY, Cluster, expect_error, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from security.test_acl import as_user, basic, set_user
from security.test_exposure import checked
from security.test_user_commands import user
from support.backups import rescue, restore, tool
from support.events import Events
from support.gateways import GatewayCluster, behind_gateways
from traits import traits

TRAITS = traits(tier='extended')
SECRET = {'GATEWAY_SECRET': 'sixteen bytes and more'}
ROOT = 'user default off\nuser root on >secret ~* &* +@all\n'
INTERN = 'user intern on >leaked ~* &* +@all\n'


@traits(pbft=True)
def test_no_rule_pretends_to_revoke_requirepass():
    needs_one_program('it accepts these rules', since=13)
    with Cluster(1, env={'REQUIREPASS': 'leaked'}) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with as_user(node, 'default', 'leaked') as client:
            client.cmd('ACL', 'SETUSER', 'default', '>leaked', '>other')
            for rules in 'resetpass >fresh', 'reset on >fresh +@all', '<leaked', '!' + '0' * 64:
                assert 'REQUIREPASS' in expect_error('ERR', client.cmd, 'ACL', 'SETUSER', 'default', *rules.split())
            client.cmd('ACL', 'SETUSER', 'default', '<other')
        for password in 'fresh', 'other':
            expect_error('WRONGPASS', as_user, node, 'default', password)
        done = user(cluster, 'password', 'default', stdin='fresh\n', SYNAXIS_PASSWORD='leaked')
        assert done.returncode == 1 and 'REQUIREPASS' in done.stderr, done


def test_streams_and_waiting_requests_end_with_their_password():
    needs_one_program('it leaves them open', since=13)
    with behind_gateways(0, members=1, env=SECRET) as (cluster,), concurrent.futures.ThreadPoolExecutor() as pool:
        member, gateway, login = cluster.nodes[0], cluster.gateway(**SECRET), basic('ann', 'pw')
        for number, rules in enumerate(('resetpass >next', '>next <pw', 'off')):
            set_user(member, 'ann', 'reset', 'on', '>pw', '~*', '+@all')
            with member.client() as admin, Events(member, 'nodes', login) as stream:
                admin.cmd('LOCK.ACQUIRE', f'lock{number}', 'EXCLUSIVE', 'TTL', 600000)
                # Until the gateway knows the user, it would serve her HTTP requests as the open user default.
                wait_for('the user', lambda: as_user(gateway, 'ann', 'pw')).close()
                wanted = {'resource_id': f'lock{number}', 'lock_type': 'exclusive', 'timeout': 60}
                waiting = [pool.submit(node.request, 'POST', '/lock/acquire', wanted, login, 60) for node in (member, gateway)]
                wait_for('the waiters', lambda: member.metric('synaxis_lock_waiters') == 2)
                set_user(member, 'ann', '>added')
                stream.views.clear()
                set_user(member, 'ann', '-flushall')
                wait_for('the stream to go on', lambda stream=stream: stream.views)
                set_user(member, 'ann', *rules.split())
                wait_for('the stream to end', stream.ended.is_set)
                assert all(isinstance(request.exception(), ConnectionError) for request in waiting), rules
                wait_for('the waiters to leave', lambda: member.metric('synaxis_lock_waiters') == 0)


def test_a_gateway_ends_a_waiting_request_when_requirepass_changes():
    needs_one_program('it leaves it open', since=13)
    with behind_gateways(0, members=1, env={'REQUIREPASS': 'leaked', **SECRET}) as (cluster,), \
            concurrent.futures.ThreadPoolExecutor() as pool:
        member, gateway = cluster.nodes[0], cluster.gateway(**SECRET)
        member.client().cmd('LOCK.ACQUIRE', 'lock', 'EXCLUSIVE', 'TTL', 600000)
        wanted = {'resource_id': 'lock', 'lock_type': 'exclusive', 'timeout': 60}
        waiting = pool.submit(gateway.request, 'POST', '/lock/acquire', wanted, basic('default', 'leaked'), 60)
        wait_for('the waiter', lambda: member.metric('synaxis_lock_waiters') == 1)
        restart(member, REQUIREPASS='fresh')
        assert isinstance(waiting.exception(), ConnectionError), waiting.result()


def restart(node, **env):
    node.kill()
    node.env.update(env)
    node.start()


def give_files(cluster, text):
    """Gives each node an ACL_FILE of its own, and returns their paths."""
    paths = [pathlib.Path(cluster.base, f'{node.name}.acl') for node in cluster.all]
    for node, path in zip(cluster.all, paths):
        path.write_text(text)
        node.env['ACL_FILE'] = str(path)
    return paths


def check_refuses_clients(node):
    wait_for('the reason', lambda: 'send ACL LOAD' in node.request('GET', '/readyz?verbose')[1])
    with retry(as_user, node, 'root', 'secret') as client:
        wait_for('the refusal', lambda: 'send ACL LOAD' in expect_error('LOADING', client.cmd, 'SET', 'k', 'v'))
    assert node.request('GET', '/cache/k', headers=basic('root', 'secret'))[0] == 503 and not node.ready()
    wait_for('the log line', lambda: 'send ACL LOAD' in node.log())


def as_root(node, *words):
    with retry(as_user, node, 'root', 'secret') as client:
        return retry(client.cmd, *words)


@traits(pbft=True)
def test_requirepass_does_not_let_a_new_cluster_save_over_its_acl_file():
    needs_one_program('it serves before it has loaded the file', since=13)
    with Cluster(1, env={'REQUIREPASS': 'shared'}, start=False) as cluster:
        # The passwords take long to hash, so the command arrives while the file is being loaded.
        node, paths = cluster.nodes[0], give_files(cluster, ''.join(f'user u{i} on >pw{i}\n' for i in range(8)))
        for member in cluster.all:
            member.start()
        with wait_for('the login', lambda: as_user(node, 'default', 'shared')) as client:
            assert retry(client.cmd, 'ACL', 'SAVE') == 'OK'
        assert 'user u7 on' in paths[0].read_text()


def test_a_gateway_serves_nobody_before_a_new_cluster_has_loaded_its_acl_file():
    needs_one_program('it serves before it has loaded the file', since=13)
    with GatewayCluster(1, {'REQUIREPASS': 'shared', **SECRET}, start=False) as cluster:
        give_files(cluster, ROOT + ''.join(f'user u{i} on >pw{i}\n' for i in range(16)))
        cluster.nodes[0].start()
        expect_error('WRONGPASS', retry, as_user, cluster.gateway(**SECRET), 'default', 'shared')


@traits(pbft=True)
def test_a_follower_loads_the_first_acl_file_before_it_is_ready():
    needs_one_program('only its leader loads the file', since=13)
    with Cluster(3, env={'REQUIREPASS': 'shared'}) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        node, path = next(node for node in cluster.nodes if node is not leader), pathlib.Path(cluster.base, 'users.acl')
        path.write_text(ROOT + INTERN)
        restart(node, ACL_FILE=str(path))
        wait_for('the node', node.ready)
        assert as_root(node, 'ACL', 'SAVE') == 'OK' and 'user intern on' in path.read_text()
        expect_error('WRONGPASS', retry, as_user, node, 'default', 'shared')


@traits(pbft=True)
def test_a_node_with_an_edited_acl_file_refuses_clients_until_it_is_loaded():
    needs_one_program('it ignores the edit', since=13)
    with Cluster(1, env={'REQUEST_TIMEOUT': '200ms'}, start=False) as cluster:
        node, paths = cluster.nodes[0], give_files(cluster, ROOT + INTERN)
        cluster.start()
        as_root(node, 'ACL', 'SETUSER', 'app', 'on')
        paths[0].write_text(f'# Comments and spaces are no edit.\n{ROOT}\n  {INTERN}')
        restart(node)
        cluster.wait_ready()
        assert as_root(node, 'ACL', 'USERS') == ['app', 'default', 'intern', 'root']
        for edited in ROOT + INTERN.replace('leaked', 'fresh'), ROOT:
            paths[0].write_text(edited)
            restart(node)
            check_refuses_clients(node)
            assert as_root(node, 'ACL', 'LOAD') == 'OK' and node.ready()
            expect_error('WRONGPASS', retry, as_user, node, 'intern', 'leaked')
        as_root(node, 'ACL', 'SETUSER', 'intern', 'on', '>leaked')
        assert as_root(node, 'ACL', 'SAVE') == 'OK' and paths[0].read_text().count('\n') == 3
        restart(node)
        cluster.wait_ready()
        paths[0].write_text(ROOT)  # This file was once loaded, but it now deletes a saved user.
        restart(node)
        check_refuses_clients(node)
        assert as_root(node, 'ACL', 'SAVE') == 'OK' and node.ready()


@traits(pbft=True)
def test_one_load_serves_the_nodes_that_have_the_same_file():
    needs_one_program('it ignores the edit', since=13)
    with Cluster(3, env={'REQUEST_TIMEOUT': '500ms'}, start=False) as cluster:
        paths = give_files(cluster, ROOT + INTERN)
        cluster.start()
        first, second, absent = cluster.nodes[:3]
        as_root(first, 'SET', 'k', 'v')
        absent.kill()
        for path in paths[:2]:
            path.write_text(ROOT)
        assert as_root(first, 'ACL', 'LOAD') == 'OK'
        absent.start()
        check_refuses_clients(absent)
        paths[2].write_text(ROOT)
        for node in absent, second:
            restart(node)
            cluster.wait_ready([node])
            expect_error('WRONGPASS', retry, as_user, node, 'intern', 'leaked')


def test_an_upgrade_takes_the_acl_file_as_it_is():
    with Cluster(1, env={'REQUEST_TIMEOUT': '200ms'}, start=False) as cluster:
        node, paths = cluster.nodes[0], give_files(cluster, ROOT + INTERN)
        start_at_version_12(cluster)
        as_root(node, 'CLUSTER.UPGRADE')
        wait_for('the record', lambda: 'recorded ACL_FILE' in node.log())
        restart(node)
        cluster.wait_ready()
        assert as_root(node, 'ACL', 'USERS') == ['app', 'default', 'intern', 'root']
        paths[0].write_text(ROOT)
        restart(node)
        check_refuses_clients(node)


def start_at_version_12(cluster):
    node = cluster.nodes[0]
    node.start(released('d033241'))
    cluster.wait_ready()
    as_root(node, 'ACL', 'SETUSER', 'app', 'on')
    node.kill()
    node.start(BINARY)
    cluster.wait_ready()
    return node


def test_an_upgrade_records_the_file_that_was_loaded_or_saved_since_the_start():
    for command in 'LOAD', 'SAVE':
        with Cluster(1, start=False) as cluster:
            paths = give_files(cluster, ROOT + INTERN)
            node = start_at_version_12(cluster)
            paths[0].write_text(ROOT)
            as_root(node, 'ACL', command)
            as_root(node, 'ACL', 'SETUSER', 'later', 'on')
            as_root(node, 'CLUSTER.UPGRADE')
            wait_for('the record', lambda node=node: 'recorded ACL_FILE' in node.log())
            restart(node)
            cluster.wait_ready()


def test_a_failed_record_is_logged_and_retried():
    with Cluster(1, start=False) as cluster:
        paths = give_files(cluster, ROOT)
        node = start_at_version_12(cluster)
        paths[0].unlink()
        as_root(node, 'CLUSTER.UPGRADE')
        wait_for('the warning', lambda: 'could not be recorded, which will be retried: No such file' in node.log())
        paths[0].with_suffix('.new').write_text(ROOT)
        paths[0].with_suffix('.new').rename(paths[0])
        wait_for('the record', lambda: 'recorded ACL_FILE' in node.log(), timeout=60)


def back_up_users(cluster):
    path = str(pathlib.Path(cluster.base, 'backup'))
    tool('backup', path, *address(cluster), env={'SYNAXIS_USER': 'root', 'SYNAXIS_PASSWORD': 'secret'})
    return path


def check_restore(backup, text, users):
    """Restores with `text` as ACL_FILE. If `users` is None, the file revokes the user intern."""
    with Cluster(1, env={'REQUEST_TIMEOUT': '200ms'}, start=False) as new:
        node = new.nodes[0]
        give_files(new, text)
        restore(backup, new)
        node.start()
        if users is None:
            wait_for('the log line', lambda: 'send ACL LOAD' in node.log())
            check_refuses_clients(node)
            as_root(node, 'ACL', 'LOAD')
            expect_error('WRONGPASS', retry, as_user, node, 'intern', 'leaked')
        else:
            new.wait_ready()
            assert as_root(node, 'ACL', 'USERS') == users and 'send ACL LOAD' not in node.log()
            as_root(node, 'ACL', 'SETUSER', 'later', 'on')
            restart(node)
            new.wait_ready()


def test_a_restore_accepts_the_files_of_the_old_cluster_but_no_edit():
    needs_raft('its restore needs other options')
    needs_one_program('it ignores the edit', since=13)
    with Cluster(1, start=False) as old:
        node, paths = old.nodes[0], give_files(old, ROOT + INTERN)
        old.start()
        as_root(node, 'ACL', 'SAVE')
        as_root(node, 'ACL', 'SETUSER', 'app', 'on')
        backup = back_up_users(old)
        for text in ROOT + INTERN, paths[0].read_text():
            check_restore(backup, text, ['app', 'default', 'intern', 'root'])
        check_restore(backup, ROOT, None)


def test_a_restore_of_version_12_accepts_a_file_with_the_same_users():
    needs_raft('its restore needs other options')
    with Cluster(1, start=False) as old:
        text = ROOT.replace('user default off\n', '') + INTERN
        give_files(old, text)
        old.nodes[0].start(released('d033241'))
        old.wait_ready()
        backup = back_up_users(old)
        check_restore(backup, text, ['default', 'intern', 'root'])
        for edited in text.replace(INTERN, ''), text.replace('leaked', 'fresh'):
            check_restore(backup, edited, None)


def test_a_rescue_of_version_12_accepts_a_file_with_the_same_users():
    needs_raft('PBFT has no rescue')
    with Cluster(1, start=False) as old, Cluster(3, start=False) as new:
        give_files(old, ROOT + INTERN)
        give_files(new, ROOT + INTERN)
        old.nodes[0].start(released('d033241'))
        old.wait_ready()
        old.nodes[0].kill()
        rescue(old.nodes[0].data, new, '--yes')
        new.start()
        assert as_root(new.nodes[2], 'ACL', 'USERS') == ['default', 'intern', 'root']


def test_no_acl_file_pretends_to_revoke_requirepass():
    needs_one_program('it accepts these files', since=13)
    with Cluster(1, env={'REQUIREPASS': 'leaked'}, start=False) as cluster:
        node, path = cluster.nodes[0], give_files(cluster, 'user default on >other ~* &* +@all\n')[0]
        cluster.start()
        with wait_for('the file to be loaded', lambda: as_user(node, 'default', 'other')) as client:
            for rules in 'reset on >fresh', 'on RESETPASS >fresh', 'on >leaked >fresh <leaked':
                path.write_text(f'user default {rules} +@all\n')
                assert 'REQUIREPASS would remain' in expect_error('ERR', retry, client.cmd, 'ACL', 'LOAD')
                code, said = checked({'ACL_FILE': str(path), 'REQUIREPASS': 'leaked'})
                assert code == 2 and 'REQUIREPASS would remain' in said and checked({'ACL_FILE': str(path)})[0] == 0, said
            assert retry(client.cmd, 'ACL', 'SAVE') == retry(client.cmd, 'ACL', 'LOAD') == 'OK'
        path.write_text('user default reset\nuser root reset on >secret +@all\n')
        assert checked({'ACL_FILE': str(path), 'REQUIREPASS': 'leaked'})[0] == 0
        path.write_text('user default reset on >fresh\n')
        restart(node)
        assert node.wait(20) == 2 and 'REQUIREPASS would remain' in node.log()


def test_status_names_an_edited_acl_file():
    needs_one_program('it ignores the edit', since=13)
    with Cluster(3, env={'REQUEST_TIMEOUT': '10min'}, start=False) as cluster:
        paths = give_files(cluster, ROOT + INTERN)
        cluster.start()
        as_root(cluster.nodes[0], 'ACL', 'USERS')
        paths[2].write_text(ROOT)
        restart(cluster.nodes[2])
        command = [BINARY, 'status', '--nodes', ','.join(f'redis://root:secret@127.0.0.1:{node.resp}' for node in cluster.nodes)]
        wait_for('the reason', lambda: 'n3 refuses clients, because its ACL_FILE' in subprocess.run(
            command, capture_output=True, text=True, check=False).stdout)
