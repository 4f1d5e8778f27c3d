"""Uses Flask-Limiter: two applications share a limit of three requests, and a limit resets when its window ends."""
import time

from flask import Flask, request
from flask_limiter import Limiter
from redis.exceptions import RedisError

from repeat import OWN, URL, repeat


def application():
    app = Flask(__name__)
    app.config['PROPAGATE_EXCEPTIONS'] = True
    limiter = Limiter(lambda: request.headers['visitor'], app=app, storage_uri=URL, default_limits=['3 per hour'])

    @app.route('/long')
    def long():
        return 'come in'

    @app.route('/short')
    @limiter.limit('1 per second')
    def short():
        return 'come in'

    return app.test_client()


APPS = [application(), application()]


def visits(path, visitor, count):
    """Makes `count` requests, alternating between the two applications, and returns their status codes."""
    return [APPS[i % 2].get(path, headers={'visitor': visitor}).status_code for i in range(count)]


def job(name):
    assert visits('/long', name, 5) == [200, 200, 200, 429, 429]
    assert visits('/long', OWN, 1) == [429]
    visits('/short', name, 1)
    while visits('/short', name, 1) == [429]:
        time.sleep(0.02)
    return 'three visits of five, again after the window, counts kept'


assert visits('/long', OWN, 4) == [200, 200, 200, 429]
repeat(job, RedisError)
