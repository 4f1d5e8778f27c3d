"""The client libraries serve the applications of tests/programs/web in real web servers.

Each application has two routes. /turn takes the lock "turn", prints "enter TOKEN" and "leave TOKEN" while it holds it,
and returns the token. /impatient does the same, but answers 504 after half a second. The lock's TTL is an hour, so a
lock that is left behind fails the test.
"""
import contextlib
import http.client
import os
import re
import select

from harness import CALM, ROOT, SLOW, Cluster, free_port, wait_for, wait_raised
from support import node_library
from support.programs import Process, javascript, leader_of_database_0, python
from support.python_client_help import LONG, PACKAGE, PATIENCE, addresses, ask, in_background, synaxis
from traits import traits

TRAITS = traits(tier='full')

APPLICATIONS = os.path.join(ROOT, 'tests', 'programs', 'web')
REQUESTS = 200


def send(port, path):
    """Sends a request without waiting for its response, and returns the connection."""
    connection = http.client.HTTPConnection('127.0.0.1', port, timeout=45 * SLOW)
    connection.request('GET', path)
    return connection


def receive(connection, status=200):
    with contextlib.closing(connection):
        response = connection.getresponse()
        body = response.read()
    assert response.status == status, (response.status, body)
    return body


def wait_for_lock(node, holders, waiters):
    def counts():
        info = ask(node, 'LOCK.INFO', 'turn')
        return len(info['holders']), len(info['waiters'])
    wait_for(f'{holders} holders and {waiters} waiters', lambda: counts() == (holders, waiters), 45)


def check_timeouts(port, client, follower):
    """Lets requests time out while they wait, and checks that they leave nothing behind."""
    with client.lock('turn', ttl=LONG):
        for request in [send(port, '/impatient') for _ in range(10)]:
            receive(request, 504)
        wait_for_lock(follower, 1, 0)
    wait_for_lock(follower, 0, 0)


def serve_through_a_kill(port, client, leader, follower):
    """Queues all requests for the lock, kills the leader while they take turns, and returns their tokens."""
    requests = []

    def enqueue(total, other_waiters):
        # On a busy machine, a larger burst could delay the client's health check until it leaves the leader too early.
        while len(requests) < total:
            requests.extend(send(port, '/turn') for _ in range(10))
            wait_for_lock(follower, 1, len(requests) + other_waiters)

    with client.lock('turn', ttl=LONG):
        enqueue(REQUESTS // 2, 0)
        # This waiter keeps the second half from finishing before the kill, however fast the application is.
        barrier = in_background(client.lock, 'turn', ttl=LONG)
        enqueue(REQUESTS, 1)
    # A waiter that reconnects may lose its place, so any of them can be first.
    wait_for('the first turn', lambda: barrier.done() or select.select([request.sock for request in requests], [], [], 0)[0], 45)
    leader.kill()
    barrier.result(2 * PATIENCE).release()
    return [int(receive(request)) for request in requests]


def check_application(command, port, tls=False):
    with Cluster(3, env=CALM, tls=tls) as cluster:
        wait_raised(cluster)
        cluster.settle_leaders()
        leader = leader_of_database_0(cluster)
        followers = [node for node in cluster.all if node is not leader]
        # A client uses the first node of its list, so the application loses its connections with the leader.
        env = {'SYNAXIS_NODES': addresses(leader, *followers), 'PYTHONPATH': f'{APPLICATIONS}:{PACKAGE}'}
        if tls:
            env['SYNAXIS_TLS_CA'] = leader.env['TLS_CA']
        with Process(command, env) as server, synaxis.connect(addresses(*followers), tls_ca=leader.env.get('TLS_CA')) as client:
            tokens = [int(receive(wait_for('the application to listen', lambda: send(port, '/turn'), 45)))]
            check_timeouts(port, client, followers[0])
            tokens += serve_through_a_kill(port, client, leader, followers[0])
            wait_for_lock(followers[0], 0, 0)
            assert len(set(tokens)) == REQUESTS + 1
            turns = re.findall(r'(?:enter|leave) \d+', server.text())
            assert turns == [f'{event} {token}' for token in sorted(tokens) for event in ('enter', 'leave')], turns
            assert 'Traceback' not in server.text()


def check_gunicorn(*options, tls=False):
    port = free_port()
    check_application(python('gunicorn', '-m', 'gunicorn', '--bind', f'127.0.0.1:{port}', '--preload', '--workers', '2', '--timeout', '600', *options),
                      port, tls)


def test_fastapi():
    port = free_port()
    check_application(python('fastapi', '-m', 'uvicorn', '--host', '127.0.0.1', '--port', str(port), '--no-access-log', 'fastapi_app:app'), port)


def test_gunicorn_with_gevent():
    check_gunicorn('-k', 'gevent', 'wsgi_app:on_greenlets')


def test_gunicorn_with_gevent_over_tls():
    check_gunicorn('-k', 'gevent', 'wsgi_app:on_greenlets', tls=True)


def test_gunicorn_with_threads():
    # One worker may accept every request.
    check_gunicorn('-k', 'gthread', '--threads', str(REQUESTS), 'wsgi_app:on_threads')


def test_express():
    port = free_port()
    command = javascript(os.path.join(APPLICATIONS, 'express_app.mjs'), str(port))
    node_library.link(APPLICATIONS)
    check_application(command, port)
