"""Tests libsynaxis against real nodes. test_c_worker.py tests its queue worker."""
import os
import pathlib
import re
import signal
import subprocess
import time

from harness import BINARY, ROOT, acquire, blocked, retry, tls_settings, wait_for
from libraries.delaying_relay import DelayingRelay
from queue_help import nothing, take
from support.c_client import Driver, addresses, build_shop, fault, faulty_cluster, freeze, install_library, leader_first, output, single_node, waiters
from support.pausing_relay import PausingRelay
from traits import traits

TRAITS = traits(pbft=True)


def test_values_commands_and_wrong_arguments():
    with single_node() as (node, client), Driver(node) as app:
        app.expect('NOT_FOUND', 'get k')
        app.ok('set k v ttl=600000')
        assert app.ok('get k') == 'v' and client.cmd('TTL', 'k') > 0
        app.ok('delete k')
        app.expect('NOT_FOUND', 'get k')
        app.ok('set large - size=1500000')
        assert app.ok('get large') == app.ok('fill large') == 'size=1500000'
        assert app.ok('once HSET h a 1') == ':1'
        assert app.ok('idempotent HGETALL h') == '{a 1}' and app.ok('once HMGET h a b') == '[1 nil]'
        app.expect('REFUSED [WRONGTYPE]', 'get h')
        assert app.ok('misuse') == '0'
        app.ok(f'connect redis://{addresses(node)}/3')
        app.expect('NOT_FOUND', 'get large')


def test_one_caller_fills_a_missing_key():
    with single_node() as (node, client), Driver(node) as first, Driver(node, options='timeout=100000') as second:
        def begin_fill(key):
            gate = pathlib.Path(node.data).with_name(key)
            first.send(f'fill {key} value=first ttl=600000 until={gate}')
            assert first.event() == f'load {key}'
            return gate

        gate = begin_fill('price')
        # If the lease passes to the second caller, its loader waits too, and returns the same value.
        second.send(f'fill price value=first ttl=600000 until={gate}')
        wait_for('the second caller', lambda: 'blocked_clients:1' in client.cmd('INFO', 'clients') or not second.events.empty())
        gate.touch()
        assert first.result() == second.result() == second.ok('fill price value=other') == 'first'
        assert client.cmd('TTL', 'price') > 0

        gate = begin_fill('outdated')
        second.ok('delete outdated')
        gate.touch()
        assert first.result() == 'first' and client.cmd('GET', 'outdated') is None

        first.expect('LOAD_FAILED', 'fill broken')
        assert client.cmd('CACHE.LEASE', 'broken')['result'] == 'fill'


def test_locks_are_shared_or_granted_in_order():
    with single_node() as (node, client), Driver(node) as a, Driver(node) as b, Driver(node) as c:
        a.ok('lock job shared=1')
        token = int(b.ok('lock job shared=1 try=1'))
        c.expect('LOCKED', 'lock job try=1')
        c.expect('LOCKED', 'lock job wait=20')
        c.send('lock job')
        wait_for('the waiter', lambda: waiters(client, 'job') == 1)
        c.stop()
        c.result('STOPPED')
        wait_for('the waiter to leave', lambda: waiters(client, 'job') == 0)
        b.ok('release')
        for count, app in enumerate((c, b), 1):
            app.send('lock job')
            wait_for('the waiter', lambda count=count: waiters(client, 'job') == count)
        a.ok('release')
        assert int(c.result()) > token and waiters(client, 'job') == 1
        c.ok('release')
        b.result()


def test_an_owner_cannot_shorten_its_own_lock_or_deadlock():
    with single_node() as (node, client), Driver(node) as ann, Driver(node) as bob, Driver(node) as ann_again:
        ann.ok('lock stock owner=ann ttl=600000')
        ann_again.expect('LOCKED', 'lock stock owner=ann ttl=1000')
        bob.ok('lock bill owner=bob')
        ann_again.send('lock bill owner=ann')
        wait_for('the waiter', lambda: waiters(client, 'bill') == 1)
        bob.expect('REFUSED [DEADLOCK]', 'lock stock owner=bob')
        bob.ok('release')
        ann_again.result()


def test_threads_share_a_client_but_a_forked_child_does_not():
    with single_node() as (node, _), Driver(node) as app:
        assert app.ok('threads counter times=10') == '80'
        app.ok('lock job')
        assert app.ok('fork') == 'INVALID 1 INVALID 0'
        app.ok('release')


def test_a_program_may_exit_while_its_schedule_runs():
    def exit_during_schedule(tls):
        with single_node(tls=tls) as (node, client), Driver(node, options=f"ca={node.env['TLS_CA']}" if tls else '') as app:
            def wait_for_two_more_messages():
                goal = client.cmd('XLEN', 'ticks') + 2
                wait_for('the schedule to publish', lambda: app.process.poll() is not None or client.cmd('XLEN', 'ticks') >= goal)
                assert app.process.poll() is None, f'the program ended with {app.process.returncode}'

            after, until = (pathlib.Path(node.data).with_name(name) for name in ('after', 'until'))
            client.cmd('QUEUE.CREATE', 'ticks', 'PARTITIONS', 1)
            app.ok(f'exit ticks every=100 after={after} until={until}')
            wait_for_two_more_messages()
            after.touch()
            assert app.result() == 'exiting'
            client.cmd('CLIENT', 'KILL', 'TYPE', 'normal')
            wait_for_two_more_messages()
            until.touch()

    exit_during_schedule(tls=False)
    exit_during_schedule(tls=True)


def test_a_later_holder_fences_writes():
    with single_node() as (node, client), Driver(node) as old, Driver(node) as new:
        old.ok('lock job ttl=3600000')
        client.cmd('LOCK.FORCE', 'job', 'REASON', 'a test')
        new.ok('lock job')
        for write in 'set report text fence=1', 'publish mail text key=k fence=1':
            new.ok(write)
            old.expect('LOCK_LOST [FENCED]', write)
        old.expect('LOCK_LOST [STALE]', 'release')


def test_a_lock_is_renewed_until_it_is_lost():
    with single_node() as (node, client), PausingRelay(node.resp, [b'lock.renew'] * 6) as relay, Driver(relay) as app:
        ttl = 400
        while not relay.paused.is_set():  # A busy machine may lose the lock sooner, and then gets a longer TTL.
            token = app.ok(f'lock job ttl={ttl}')
            assert app.event().startswith(f'lost lock {token} ') and app.ok('lost') == '1 1'
            app.expect('LOCK_LOST []', 'set report late fence=1')
            app.expect('LOCK_LOST', 'release')
            ttl *= 2
        assert client.cmd('GET', 'report') is None


def test_a_holder_is_told_before_its_ttl_can_have_run_out():
    """The TTL counts from when the request was sent. A busy machine can delay the notice, so the TTL grows until it does not."""
    def is_told_in_time(ttl):
        with Driver(node) as app:
            sent = time.monotonic()
            app.ok(f'lock job{ttl} ttl={ttl * 1000}')
            freeze(node.proc)
            told = float(app.event().split()[-1])
            node.signal(signal.SIGCONT)
            return told < sent + ttl

    with single_node() as (node, _):
        assert any(is_told_in_time(ttl) for ttl in (1, 4, 16, 48))


def test_a_holder_that_was_frozen_knows_of_its_loss():
    with single_node() as (node, client), Driver(node) as app:
        app.ok('lock job ttl=1000')
        freeze(app.process)
        acquire(client, 'job', 'WAIT', 'FOREVER')
        app.send('set report late fence=1')
        app.process.send_signal(signal.SIGCONT)
        app.result('LOCK_LOST')


def test_a_grant_that_has_expired_before_it_is_read_is_not_returned():
    with single_node() as (node, client), Driver(node) as app:
        held = acquire(client, 'job', 'TTL', 3600000)
        app.send('lock job ttl=2000')
        wait_for('the waiter', lambda: waiters(client, 'job'))
        freeze(app.process)
        client.cmd('LOCK.RELEASE', 'job', held['lock_id'])
        held = acquire(client, 'job', 'TTL', 3600000, 'WAIT', 'FOREVER')
        app.process.send_signal(signal.SIGCONT)
        wait_for('a new request, or a result', lambda: waiters(client, 'job') or not app.results.empty())
        assert app.results.empty(), 'the library returned a lock that another client holds'
        client.cmd('LOCK.RELEASE', 'job', held['lock_id'])
        app.result()


def lose_reply(node, command, calls, was_executed, status='OK'):
    """Makes the calls. The reply to `command` is withheld, and the library reaches the node again once was_executed()."""
    with PausingRelay(node.resp, [command]) as first, PausingRelay(node.resp, [b'hello']) as second, Driver(first, second) as app:
        for call in calls[:-1]:
            app.ok(call)
        app.send(calls[-1])
        wait_for('the first attempt', was_executed)
        second.resumed.set()
        app.result(status)


@traits(tier='extended')
def test_a_request_whose_reply_is_lost_takes_effect_once():
    with single_node() as (node, client):
        def is_held():
            return client.cmd('LOCK.INFO', 'job')['holders']

        lose_reply(node, b'lock.acquire', ['lock job owner=ann try=1 ttl=600000'], is_held)
        assert not is_held()  # The driver has released it once.
        lose_reply(node, b'lock.release', ['lock job ttl=600000', 'release'], lambda: not is_held())
        lose_reply(node, b'queue.publish', ['publish mail hello'], lambda: take(client, 'mail', 1))
        nothing(client, 'mail', wait=None)
        lose_reply(node, b'incr', ['once INCR n'], lambda: client.cmd('GET', 'n'), 'UNKNOWN')
        assert client.cmd('GET', 'n') == '1'


def test_a_grant_that_is_lost_before_its_reply_is_requested_again():
    with single_node() as (node, client):
        lose_reply(node, b'lock.acquire', ['lock job'],
                   lambda: client.cmd('LOCK.INFO', 'job')['holders'] and client.cmd('LOCK.FORCE', 'job', 'REASON', 'a test'))


def test_an_unknown_outcome_differs_from_a_request_that_was_not_sent():
    def time_out(call, command, status):
        """A busy machine may use up the timeout before the command is sent, and then gets a longer one."""
        for timeout in 200, 2000, 20000:
            with PausingRelay(node.resp, [command]) as relay:
                app.status(f'connect {addresses(relay)} timeout={timeout}')
                result = app.status(call)
                if relay.paused.is_set():
                    break
        assert result == status, (call, result)

    writes = {'set k v': b'set', 'publish mail hello': b'queue.publish', 'lock job try=1': b'lock.acquire', 'once INCR n': b'incr'}
    with single_node() as (node, _), Driver() as app:
        for call, command in writes.items():
            time_out(call, command, 'UNKNOWN')
        time_out('get k', b'get', 'UNAVAILABLE')
        for call in writes:  # Nothing listens at the relay's address any more.
            app.expect('UNAVAILABLE', call)


def check_failover(kind):
    """The clients' node, which is also the leader, fails while one holds a lock and another waits for it."""
    with faulty_cluster() as cluster:
        nodes = leader_first(cluster)
        with nodes[1].client(3) as client, Driver(*nodes) as holder, Driver(*nodes) as waiter:
            token = int(holder.ok('lock job'))
            holder.ok('publish mail before key=k')
            waiter.send('lock job owner=waiter')
            wait_for('the waiter', lambda: waiters(client, 'job') == 1)
            with fault(cluster, nodes[0], kind), Driver(*nodes) as newcomer:
                holder.ok('publish mail during key=k')
                wait_for('a write with a known outcome', lambda: holder.status('set report text fence=1') != 'UNKNOWN')
                assert newcomer.ok('get report') == 'text' and waiter.results.empty()
                holder.ok('release')
                assert int(waiter.result()) > token
            waiter.ok('publish mail after key=k')
            waiter.ok('release')
            assert [message['payload'] for message in take(client, 'mail', 3)] == ['before', 'during', 'after']


@traits(tier='extended')
def test_failover_after_a_kill():
    check_failover('kill')


def test_failover_after_a_freeze():
    check_failover('freeze')


@traits(tier='extended')
def test_failover_after_a_partition():
    check_failover('partition')


@traits(tier='extended')
def test_renewals_leave_a_frozen_node():
    with faulty_cluster() as cluster:
        first, second, *_ = leader_first(cluster)
        with PausingRelay(second.resp, [b'lock.renew'] * 2) as relay, Driver(first, relay) as app:
            relay.resumed.set()
            app.ok('lock job ttl=20000')
            with fault(cluster, first, 'freeze'):
                wait_for('renewals at another node', relay.paused.is_set, 60)
                app.ok('release')


@traits(tier='extended')
def test_a_frozen_node_drops_the_request_of_a_client_that_has_left():
    with faulty_cluster() as cluster:
        nodes = leader_first(cluster)[::-1]
        with Driver(*nodes) as app:
            with fault(cluster, nodes[0], 'freeze'):
                app.expect('UNKNOWN', 'once SET k late')
            wait_for('the node to finish its requests', lambda: blocked(nodes[0]) == 0)
            with nodes[0].client() as client:
                retry(client.cmd, 'SET', 'later', 1)
            app.expect('NOT_FOUND', 'get k')


def test_an_abandoned_attempt_does_not_undo_a_later_write():
    with single_node() as (node, client):
        for command, call in (b'SET', 'set k old'), (b'DELEX', 'delete k'):
            with DelayingRelay(node.resp, command) as relay, Driver(relay, node) as app:
                assert app.status(call) in ('OK', 'UNKNOWN')
                app.ok('set k new')
                relay.deliver()
                assert client.cmd('GET', 'k') == 'new'


def test_users():
    with single_node(env={'REQUIREPASS': 'of the default user'}) as (node, client), Driver() as app:
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>secret', '~ann:*', '+get', '+set')
        for login in '', 'password=wrong', 'user=ann', 'user=ann password=wrong':
            app.expect('DENIED', f'connect {addresses(node)} {login}')
        # This user may not send the usual health check, and must fail over all the same.
        with PausingRelay(node.resp, [b'ann:k']) as relay:
            app.ok(f'connect {addresses(relay, node)} user=ann password=secret')
            app.expect('NOT_FOUND', 'get ann:k')
            app.ok('set ann:k v')
        assert client.cmd('GET', 'ann:k') == 'v'
        for call in 'get bob:k', 'set bob:k v', 'lock ann:job', 'work ann:mail':
            app.expect('DENIED [NOPERM]', call)


def test_tls():
    with single_node(tls=True) as (node, _), Driver() as app:
        keys = pathlib.Path(node.env['TLS_CA']).parent
        connect = f'connect {addresses(node)} ca={keys}/ca.crt'
        app.expect('DENIED', f"connect {addresses(node)} ca={tls_settings(keys, ['other'])['other']['TLS_CA']}")
        app.expect('DENIED', f'connect rediss://{addresses(node)}')
        app.ok(connect)
        app.ok('set large - size=1500000')
        node.kill()
        node.env['TLS_AUTH_CLIENTS'] = 'yes'
        node.start()
        app.ok(f'{connect} cert={keys}/client.crt key={keys}/client.key')
        assert app.ok('get large') == 'size=1500000' and app.ok('threads counter times=2') == '16'
        app.expect('DENIED', connect)


def test_the_command_line_takes_a_server_name_and_a_password_in_the_url():
    with single_node(tls=True, env={'REQUIREPASS': 'p@ss'}) as (node, _):
        def run(*options, **env):
            command = [BINARY, 'cache', 'del', 'k', '--nodes', f'rediss://:p%40ss@{addresses(node)}', '--timeout', '60s', *options]
            return subprocess.run(command, env={**os.environ, 'SSL_CERT_FILE': node.env['TLS_CA'], **env}, capture_output=True, text=True, check=False)

        assert run('--tls-server-name', node.name, SYNAXIS_TLS_SERVER_NAME='other').returncode == 0
        for refused in run(SYNAXIS_TLS_SERVER_NAME='other'), run('--cacert', node.env['TLS_CA'], '--tls-server-name', 'other'):
            assert 'not trusted' in refused.stderr and 'p%40ss' not in refused.stderr, refused


@traits(tier='extended')
def test_the_installed_library_links_shared_and_static():
    declared = set(re.findall(r'(?m)^(?!typedef)\w.*\b(synaxis_\w+)\(', pathlib.Path(ROOT, 'src/client/synaxis.h').read_text('utf-8')))
    assert set(re.findall(r'synaxis_\w+', pathlib.Path(ROOT, 'debian/libsynaxis0.symbols').read_text('utf-8'))) == declared
    with single_node() as (node, client):
        folder = pathlib.Path(node.data).parent
        env = install_library(folder)
        manual = pathlib.Path(ROOT, 'docs/c-client.md').read_text('utf-8')
        (folder / 'app.c').write_text(re.sub(r'localhost:[^"]*', addresses(node), re.search(r'(?s)```c\n(.*?)```', manual)[1]))
        for command in re.findall(r'(?m)^cc .*', manual):
            output('sh', '-c', f'{command} && ./a.out', cwd=folder, env=env)
            assert client.cmd('GETDEL', 'report') == 'done'
        for static, name, table in (False, 'libsynaxis.so', '--dynamic'), (True, 'libsynaxis.a', '--extern-only'):
            symbols = output('nm', table, '--defined-only', f"{env['LD_LIBRARY_PATH']}/{name}")
            assert set(re.findall(r' [B-Z] (\w+)', symbols)) == declared, symbols
            program = build_shop(folder, env, static)
            assert ('libsynaxis.so.0' in output('readelf', '--dynamic', program)) != static
            with subprocess.Popen([program, addresses(node), '600'], stdout=subprocess.PIPE, text=True, env=env) as shop:
                line = shop.stdout.readline()
                shop.kill()
            client.cmd('LOCK.FORCE', 'nightly', 'REASON', 'its holder was killed')
            assert line.startswith('report started'), line
