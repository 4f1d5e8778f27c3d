"""Tests the Python library's connections, retries and cache."""
import gc
import os
import signal
import socket
import ssl
import threading
from datetime import timedelta
from pathlib import Path
from queue import SimpleQueue
from unittest import mock

from harness import Cluster, blocked, cluster_version, free_port, wait_for, wait_raised
from proxy import ProxiedCluster
from support.pki import Pki
from support.python_client_help import LONG, PATIENCE, Relay, addresses, ask, in_background, one_node, raises, synaxis, wait_for_waiters, working
from traits import traits


def test_wrong_arguments_are_refused():
    with one_node() as (node, client):
        here = addresses(node)
        for nodes in ('', f'{here},', '127.0.0.1:0', '127.0.0.1:65536', '127.0.0.1:x', f'http://{here}', f'redis://{here}/16', f'{here}/1,{here}/2'):
            with raises(ValueError):
                synaxis.connect(nodes)
        for nodes in (f'redis://ann:secret,1@{here}', f'ann:secret@{here}', f'redis://:secret@{here},redis://:other@{here}'):
            with raises(ValueError, 'password') as caught:
                synaxis.connect(nodes)
            assert 'secret' not in str(caught.exception)
        for options in ({'timeout': 101}, {'client_name': 'a b'}, {'tls_key': 'key.pem'}, {'tls_ca': f'{node.data}/missing.pem'}):
            with raises(ValueError):
                synaxis.connect(here, **options)
        for ttl in (0, -1, float('nan'), float('inf'), timedelta(0)):
            with raises(ValueError, 'ttl must be .* seconds'):
                client.cache.set('key', 'value', ttl=ttl)
        for options in ({'value': None}, {'value': True}, {'value': {}}, {'value': 1, 'ttl': '5'}, {'value': 1, 'fence': 7}):
            with raises(TypeError):
                client.cache.set('key', **options)
        for options in ({'id': ''}, {'priority': 4}, {'delay': -1}):
            with raises(ValueError):
                client.queue('mail').publish('text', **options)
        for command in (['select', 1], ['MULTI'], ['CLIENT', b'reply', 'off'], ['CLIENT REPLY OFF'], ['']):
            with raises(ValueError):
                client.command(*command)
        assert client.command('DBSIZE') == 0
        client.close()
        with raises(ValueError, 'closed'):
            client.cache.get('key')


def test_values_durations_and_databases():
    with one_node() as (node, client):
        large = os.urandom(8 << 20)
        for value, stored in (('größe', 'größe'.encode()), (b'', b''), (7, b'7'), (1.5, b'1.5'), (large, large)):
            client.cache.set('key', value)
            assert client.cache.get('key') == client.cache.get_or_fill('key', lambda key: 'unused') == stored
        for ttl in (LONG, timedelta(seconds=LONG)):
            client.cache.set('key', 'value', ttl=ttl)
            assert LONG / 2 < client.command('TTL', 'key') <= LONG
        assert synaxis.connect([f'redis://localhost:{node.resp}/3']).cache.get('key') is None
        with raises(synaxis.RefusedError) as caught:
            client.command('INCR', 'key')
        assert caught.exception.code == 'ERR'
        client.cache.delete('key')
        assert client.cache.get('key') is None


def test_a_fill_is_stored_unless_it_fails_or_is_outdated():
    with one_node() as (node, client):
        assert client.cache.get_or_fill('price', str.upper, ttl=LONG) == client.cache.get('price') == b'PRICE'
        assert client.command('TTL', 'price') > 0
        assert client.cache.get_or_fill('outdated', lambda key: client.cache.delete(key) or 'old') == b'old'
        assert client.cache.get('outdated') is None
        assert client.cache.get_or_fill('large', lambda key: bytes(2 << 20)) == bytes(2 << 20)
        with raises(ZeroDivisionError):
            client.cache.get_or_fill('failing', lambda key: 1 / 0)
        lease = ask(node, 'CACHE.LEASE', 'failing', 'FILL', 60000, 'WAIT', 3000)
        assert lease['result'] == 'fill', 'the lease was not abandoned'
        with raises(StopIteration):
            client.cache.get_or_fill('empty', lambda key: next(iter([])))
        waiter = in_background(client.cache.get_or_fill, 'failing', lambda key: 'loaded twice')
        wait_for('the second caller to wait', lambda: b'blocked_clients:1' in client.command('INFO', 'clients'))
        client.command('SET', 'failing', 'loaded once', 'FILL', lease['token'])
        assert waiter.result(PATIENCE) == b'loaded once'


def test_unknown_outcomes_are_told_apart_from_failures():
    with one_node() as (node, _):
        relay = Relay(node)
        client = synaxis.connect(addresses(relay))
        for count, reply in enumerate((b'', b'-UNCERTAIN no reply\r\n', b'HTTP/1.1 400\r\n', b':x\r\n'), 1):
            relay.hold('INCR').deliver(reply)
            with raises(synaxis.UnknownOutcomeError):
                client.command('INCR', 'count')
            relay.hold('GET').deliver(reply)
            assert client.cache.get('count') == b'%d' % count
        for code in (b'LOADING', b'NOQUORUM', b'NOREPLICAS', b'BUSY'):
            relay.hold('ECHO').deliver(b'-%s not now\r\n' % code)
        assert client.command('ECHO', 'retried') == b'retried'
        relay.hold('QUEUE.PUBLISH').lose()
        relay.hold('QUEUE.PUBLISH').deliver(b'-OOM the retry is refused\r\n')
        with raises(synaxis.UnknownOutcomeError, 'OOM'):
            client.queue('mail').publish('text')
        with raises(synaxis.UnavailableError, '127.0.0.1'):
            synaxis.connect(f'127.0.0.1:{free_port()}', timeout=0.2)


def test_other_writers_cannot_starve_a_write():
    with one_node() as (node, admin):
        relay = Relay(node)
        admin.cache.set('key', 'a conflict')
        first = relay.hold('SET')
        write = in_background(synaxis.connect(addresses(relay)).cache.set, 'key', 'mine')
        first.wait()
        admin.cache.set('key', 'another conflict')
        first.deliver()
        write.result(PATIENCE)
        assert admin.cache.get('key') == b'mine'
        if cluster_version(node) >= 13:  # The last attempt has an overriding mark.
            assert [b':t' in command[-1] for command in relay.commands if command[0] == b'SET'] == [False, False, True]


@traits(tier='extended')
def test_a_connection_that_was_closed_while_idle_is_replaced():
    with one_node() as (node, client):
        node.kill()
        node.start()
        wait_for('the node to be ready', node.ready)
        assert client.command('INCR', 'count') == 1


def test_an_interrupted_request_leaves_no_reply_behind():
    with one_node() as (node, client):
        signal.signal(signal.SIGUSR1, signal.default_int_handler)
        in_background(lambda: wait_for('BLPOP to block', lambda: blocked(node)) and os.kill(os.getpid(), signal.SIGUSR1))
        with raises(KeyboardInterrupt):
            client.command('BLPOP', 'list', 0, wait=LONG)
        assert client.command('ECHO', 'next') == b'next'


@traits(tier='extended')
def test_a_name_server_that_hangs_does_not_prevent_failover():
    def look_up(host, *arguments, real=socket.getaddrinfo, **options):
        return threading.Event().wait() if host == 'localhost' else real(host, *arguments, **options)
    with one_node() as (node, _), mock.patch('socket.getaddrinfo', look_up):
        in_background(synaxis.connect, f'localhost:{node.resp},{addresses(node)}').result(PATIENCE)


def test_the_child_of_a_fork_has_its_own_connections_and_no_locks():
    with one_node() as (_, client), client.lock('nightly', ttl=LONG) as lock:
        connection = client.command('CLIENT', 'ID')
        if (child := os.fork()) == 0:
            passed = False
            try:
                was_lost = lock.lost
                lock.release()
                passed = was_lost and client.command('CLIENT', 'ID') != connection
                client.close()
            finally:
                os._exit(0 if passed else 1)
        assert os.waitpid(child, 0)[1] == 0
        assert client.command('CLIENT', 'ID') == connection


def test_the_child_of_a_fork_keeps_no_connection_that_is_in_use():
    def sockets():
        return sum(path.is_socket() for path in Path('/proc/self/fd').iterdir())

    with one_node() as (node, other):
        other.close()
        gc.collect()
        before = sockets()
        client = synaxis.connect(addresses(node))
        popped = in_background(client.command, 'BLPOP', 'list', 0, wait=LONG)
        wait_for('BLPOP to block', lambda: b'blocked_clients:1' in client.command('INFO', 'clients'))
        if (child := os.fork()) == 0:
            os._exit(sockets() > before)
        assert os.waitpid(child, 0)[1] == 0
        client.command('RPUSH', 'list', 'item')
        assert popped.result(PATIENCE) == [b'list', b'item']


def test_close_leaves_no_socket_or_thread():
    with one_node() as (node, _):
        def resources():
            return len(os.listdir('/proc/self/fd')), threading.active_count()
        gc.disable()  # The collector would close what the library forgets.
        before = resources()
        with synaxis.connect(addresses(node)) as client:
            lock = client.lock('nightly', ttl=LONG, on_lost=print)
            client.cache.get('key')
        lock.release()
        wait_for('the resources to be freed', lambda: resources() == before)


def test_users():
    with one_node() as (node, admin):
        admin.command('ACL', 'SETUSER', 'ann', 'on', '>secret', '~ann:*', '+get')
        with mock.patch.dict(os.environ, SYNAXIS_NODES=addresses(node), SYNAXIS_USER='ann', SYNAXIS_PASSWORD='secret\n'):
            client = synaxis.connect()
        assert client.cache.get('ann:key') is None
        with raises(synaxis.DeniedError, 'NOPERM'):
            client.cache.get('bob:key')
        for password in ('wrong', None):
            with raises(synaxis.DeniedError, 'WRONGPASS'):
                synaxis.connect(addresses(node), user='ann', password=password)


@traits(tier='extended')
def test_tls():
    with Cluster(1, start=False) as cluster:
        node, pki = cluster.nodes[0], Pki(cluster.base)
        for name in ('ca', 'stranger'):
            pki.authority(name)
        for name in ('n1', 'app'):
            pki.leaf(name, 'ca', names=f'DNS:{name}')
        node.env.update(TLS_CERT=pki.crt('n1'), TLS_KEY=pki.key('n1'), TLS_CA=pki.crt('ca'), TLS_AUTH_CLIENTS='yes')
        node.start()
        options = {'tls_ca': pki.crt('ca'), 'tls_cert': pki.crt('app'), 'tls_key': pki.key('app')}
        client = synaxis.connect(addresses(node), **options)
        value = os.urandom(1 << 19)
        client.cache.set('key', value)
        assert client.cache.get('key') == value
        assert client.command('CLIENT', 'ID') == client.command('CLIENT', 'ID')
        for wrong in ({**options, 'tls_ca': pki.crt('stranger')}, {'tls_ca': pki.crt('ca')}, {'tls': ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}):
            with raises(synaxis.DeniedError, 'TLS'):
                synaxis.connect(addresses(node), **wrong)
        with mock.patch.dict(os.environ, SSL_CERT_FILE=pki.crt('ca')):
            synaxis.connect(addresses(node), **{**options, 'tls_ca': None}, tls_server_name='n1')
            for wrong in ({'tls_ca': None}, {'tls_server_name': 'n2'}):
                with raises(synaxis.DeniedError, 'Hostname mismatch'):
                    synaxis.connect(f'localhost:{node.resp}', **{**options, **wrong})
        with mock.patch('socket.getaddrinfo', return_value=socket.getaddrinfo('127.0.0.1', node.resp, type=socket.SOCK_STREAM)):
            synaxis.connect('n1', **options)
            with raises(synaxis.DeniedError, 'Hostname mismatch'):
                synaxis.connect('n2', **options)


def check_failover(fault):
    """The client's node fails while a lock is held, another request waits for it without limit, and a worker is idle."""
    with ProxiedCluster(3) as cluster:
        wait_raised(cluster)
        victim, *others = cluster.all
        admin = synaxis.connect(addresses(*others))
        client, received = synaxis.connect(addresses(victim, *others)), SimpleQueue()
        # The holder has a client of its own, so that only the health check can move the requests that wait.
        holder = synaxis.connect(addresses(victim, *others)).lock('nightly', ttl=LONG)
        waiter = in_background(client.lock, 'nightly', ttl=LONG)
        wait_for_waiters(victim, 'nightly', 1)
        with working(client.queue('mail'), received.put, visibility=5):
            admin.queue('mail').publish('before')
            assert received.get(timeout=PATIENCE).payload == b'before'
            fault(cluster, victim)
            admin.queue('mail').publish('after')
            holder.release()
            with waiter.result(PATIENCE) as lock:
                assert lock.token > holder.token
            while received.get(timeout=PATIENCE).payload != b'after':
                pass


@traits(tier='extended')
def test_failover_from_a_killed_node():
    check_failover(lambda cluster, node: node.kill())


def test_failover_from_a_frozen_node():
    check_failover(lambda cluster, node: node.signal(signal.SIGSTOP))


@traits(tier='extended')
def test_failover_from_a_node_that_is_cut_off():
    check_failover(lambda cluster, node: cluster.proxy.isolate(node.name))


@traits(tier='extended')
def test_failover_without_permission_for_sentinel():
    with one_node() as (node, admin):
        admin.command('ACL', 'SETUSER', 'ann', 'on', 'nopass', '~*', '+get')
        relay = Relay(node)
        relay.hold('GET')
        for _ in range(1000):
            relay.hold('HELLO').deliver(b'*2\r\n+role\r\n+replica\r\n')
        assert synaxis.connect(addresses(relay, node), user='ann').cache.get('key') is None


@mock.patch('synaxis._cluster.FIRST_SURVEY_DELAY', LONG)
def test_one_missed_survey_does_not_draw_a_client_from_its_gateway_or_pbft_node():
    with one_node() as (node, _), mock.patch('synaxis._cluster.CHECK_INTERVAL', LONG):
        cluster = synaxis.connect(addresses(Relay(node), node))._cluster
        own, other = cluster.nodes
        cluster.current = own
        neutral, claiming = (synaxis._routes.Routes([b'cluster', b'1', b'keys', [0], b'topics', [0], b'locks', [0],
                                                     b'untagged_locks', [0], b'leads', leads]) for leads in (None, [0]))
        own.routes = mock.AsyncMock(side_effect=[neutral, synaxis._connection.LinkError('no answer in time')])
        other.routes = mock.AsyncMock(return_value=claiming)
        for _ in range(2):
            synaxis._runtime.run(cluster._survey())
        assert cluster.current is own and not cluster.leaders


def test_a_wait_at_a_healthy_node_continues():
    with one_node() as (node, other), mock.patch('synaxis._cluster.OWN_NODE_TIMEOUT', LONG):
        relay = Relay(node)
        checks = [relay.hold('SENTINEL') for _ in range(3)]
        popped = in_background(synaxis.connect(addresses(relay, node)).command, 'BLPOP', 'list', 0, wait=LONG)
        for check in checks:
            check.wait()
            check.deliver()
        other.command('RPUSH', 'list', 'item')
        assert popped.result(PATIENCE) == [b'list', b'item']


def test_failover_in_the_middle_of_a_reply():
    with one_node() as (node, other):
        other.cache.set('key', 'value')
        relay = Relay(node)
        relay.hold('GET').deliver(b'$5\r\nva')
        for _ in range(100):
            relay.hold('SENTINEL')
        assert synaxis.connect(addresses(relay, node)).cache.get('key') == b'value'
