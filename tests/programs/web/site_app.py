"""A site for servers that fork their workers. tests/process/support/site.py starts it and checks its replies.

Every response is a JSON object with the worker's `pid`, and either a `result` or the name and the text of an `error`.
Its field `connections` has the IDs of the first connections of the worker and of the process that loaded the site.
"""
import json
import os
import time

import synaxis

# Unless the server loads the site in each worker, this leaves an idle connection for all of them to inherit.
client = synaxis.connect(timeout=100)
first_connections = {os.getpid(): client.command('CLIENT', 'ID')}  # by process
kept = {}


def read(key):
    value = client.cache.get(key)
    return value and value.decode()


def try_lock(name):
    try:
        with client.lock(name, wait=0, ttl=3600):
            return True
    except synaxis.LockedError:
        return False


def publish(topic, payload):
    return client.queue(topic).publish(payload)


def call(topic, payload):
    return client.queue(topic).call(payload, timeout=100).decode()


def keep(name, ttl):
    """Acquires a lock, and holds it beyond the request."""
    kept[name] = client.lock(name, ttl=float(ttl))


def check(name):
    kept[name].check()


def hold(name, key):
    """Holds a lock until the key exists."""
    with client.lock(name, ttl=20):
        while not read(key):
            time.sleep(0.05)


def lock_while_loading():
    """Returns the token of the lock that was held while the site was loaded."""
    return loading.token


if os.environ.get('SITE_LOCKS_WHILE_LOADING'):
    with client.lock('loading', ttl=3600) as loading:
        read('any')

ROUTES = {route.__name__: route for route in (read, try_lock, publish, call, keep, check, hold, lock_while_loading)}


def application(environ, start_response):
    """Serves /ROUTE/ARGUMENT/..."""
    route, *arguments = environ['PATH_INFO'].split('/')[1:]
    try:
        if os.getpid() not in first_connections:
            first_connections[os.getpid()] = client.command('CLIENT', 'ID', idempotent=True)
        response = {'result': ROUTES[route](*arguments)}
    except synaxis.Error as error:
        response = {'error': f'{type(error).__name__}: {error}'}
    body = json.dumps({'pid': os.getpid(), 'connections': list(first_connections.values()), **response}).encode()
    start_response('200 OK', [('Content-Length', str(len(body)))])
    return [body]
