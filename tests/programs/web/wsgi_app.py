"""A WSGI application whose requests take turns under one lock. test_web_applications.py describes its routes."""
import contextlib
import os

import synaxis

# Under --preload, the client connects before gunicorn forks its workers, and before gevent patches them.
client = synaxis.connect(timeout=100)
client.cache.get('price')


def turn(**options):
    with client.lock('turn', ttl=3600, **options) as lock:
        os.write(1, b'enter %d\n' % lock.token)
        client.cache.get('price')
        os.write(1, b'leave %d\n' % lock.token)
    return lock.token


def impatient_greenlet():
    import gevent
    with gevent.Timeout(0.5, False):
        return turn()


def impatient_thread():
    with contextlib.suppress(synaxis.LockedError):
        return turn(wait=0.5)


def application(impatient):
    def serve(environ, start_response):
        token = {'/turn': turn, '/impatient': impatient}[environ['PATH_INFO']]()
        start_response('200 OK' if token else '504 Gateway Timeout', [])
        return [b'%d' % token] if token else []
    return serve


on_greenlets, on_threads = application(impatient_greenlet), application(impatient_thread)
