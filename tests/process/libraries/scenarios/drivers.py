"""Starts the drivers, and speaks their protocol. SYN_APIS, such as "c,node", selects some of the APIs."""
import contextlib
import itertools
import os
import queue
import signal
import subprocess
import sys

from harness import SLOW
from support import node_library
from support.c_client import BUILD, freeze
from support.pausing_relay import start

HERE = os.path.dirname(os.path.abspath(__file__))
APIS = os.environ.get('SYN_APIS', 'c,python,asyncio,node').split(',')
PATIENCE = 40 * SLOW
LONG = 3_600_000  # This many milliseconds do not pass during a test.
# A driver exits with its client open, so the library cannot join its threads. tests/client/driver.c closes its client, and checks that.
ENV = {'TSAN_OPTIONS': 'report_thread_leaks=0'}


def program(api):
    """Returns the command line of an API's driver."""
    if api == 'c':
        return [os.path.join(BUILD, 'tests/client/scenario_driver')]
    if api == 'node':
        return ['node', os.path.join(HERE, 'driver.mjs'), node_library.build()]
    return [sys.executable, os.path.join(HERE, 'driver.py'), api]


class Call:
    """A call that a driver has begun."""

    def __init__(self, driver, number, function):
        self.driver, self.number, self.function = driver, number, function
        self.results, self.events = queue.SimpleQueue(), queue.SimpleQueue()

    def __str__(self):
        return str(self.number)

    def _next(self, lines, statuses):
        try:
            status, *fields = lines.get(timeout=PATIENCE)
        except queue.Empty:
            status, fields = 'nothing', ''
        assert status in statuses.split(), f'{self.driver.api}: expected {statuses} from {self.function}, got {status} {fields}'
        return status, fields

    def status(self, allowed):
        """Waits for the call to end with one of the allowed statuses, and returns that."""
        return self._next(self.results, allowed)[0]

    def result(self, status='OK'):
        """Waits for the call to end with this status, and returns the fields."""
        return self._next(self.results, status)[1]

    def event(self):
        return self._next(self.events, 'EVENT')[1]

    def interrupt(self):
        self.driver.call('interrupt', call=self)


class Lock(Call):
    """A request for a lock, a permit or a leadership. Its event is the loss."""
    token = None

    def granted(self):
        self.token = int(self.result()[0])
        return self

    def lost(self):
        return self.driver.call('lost', lock=self) == ['1']

    def release(self, allowed='OK'):
        self.driver.begin('release', lock=self).status(allowed)


class Handler:
    """A running handler, with the fields of its message."""

    def __init__(self, driver, fields):
        self._driver, self.deliveries = driver, int(fields[1])
        self._number, _, self.id, self.payload, self.key, self.header = fields

    def _begin(self, function, **options):
        return self._driver.begin(function, handler=self._number, **options)

    def lost(self):
        return self._begin('message_lost').result() == ['1']

    def wait_cancelled(self):
        self._begin('wait_cancelled').result()

    def commit(self, key, **options):
        """Begins to commit `HINCRBY key payload 1` and `HLEN key` or `script`. The call's fields are the two replies."""
        return self._begin('commit', key=key, **options)

    def end(self, how='return', **options):
        """Ends the handler by `return`, `throw`, `exit`, `retry`, `postpone` or `dead`. The options are `reason`, `delay` and `returns`.

        The APIs with exceptions can also `rethrow` the error of a `call`. They can give the error a `cause`, and put it into a
        group with another error that is `beside` it, which is `nothing`, `throw` or `dead`.
        """
        self._begin('end', how=how, **options).result()


class Worker(Call):
    def handler(self, payload=None, deliveries=None):
        """Waits until the next handler starts, and checks the given fields of its message."""
        handler = Handler(self.driver, self.event())
        assert payload in (None, handler.payload) and deliveries in (None, handler.deliveries), vars(handler)
        return handler

    def stop(self):
        self.interrupt()
        self.result()


class Driver:
    """A driver's process. As a context manager, it checks that the process has not crashed."""

    def __init__(self, api, env=None):
        self.api, self._calls, self._numbers = api, {}, itertools.count(1)
        self._process = subprocess.Popen(program(api), stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**ENV, **os.environ, **(env or {})})
        start(self._read)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            self.kill()
            return
        self._process.stdin.close()
        assert self._process.wait(PATIENCE) in (0, -signal.SIGKILL), f'{self.api}: the driver ended with {self._process.returncode}'

    def _read(self):
        for line in self._process.stdout:
            number, *fields = line.decode().rstrip('\n').split('\t')
            call = self._calls[int(number)]
            if fields[0] != 'EVENT':
                call.results.put(fields)
            if fields[0] != 'OK':  # A failure also ends the wait for an event.
                call.events.put(fields)
        for call in list(self._calls.values()):
            for lines in call.results, call.events:
                lines.put(['the end of the driver'])

    def begin(self, function, **options):
        call = {'lock': Lock, 'work': Worker}.get(function, Call)(self, next(self._numbers), function)
        self._calls[call.number] = call
        fields = [f"{name}={','.join(value) if isinstance(value, list) else value}" for name, value in options.items()]
        self._process.stdin.write('\t'.join([str(call), function, *fields]).encode() + b'\n')
        self._process.stdin.flush()
        return call

    def call(self, function, **options):
        return self.begin(function, **options).result()

    def connect(self, nodes, **options):
        self.call('connect', nodes=nodes, **{'timeout': int(min(30_000 * SLOW, 100_000)), **options})

    def kill(self):
        self._process.kill()
        self._process.wait()

    @contextlib.contextmanager
    def paused(self):
        freeze(self._process)
        yield
        self._process.send_signal(signal.SIGCONT)
