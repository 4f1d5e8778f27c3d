"""The Python client of Synaxis: locks, queues and the cache, with failover between the nodes.

    client = synaxis.connect('n1,n2,n3')
    with client.lock('nightly') as lock:
        client.cache.set('report', text, fence=lock)
    price = client.cache.get_or_fill('price:7', load_price, ttl=60)
    client.queue('mail').work(send, concurrency=8)

Durations are seconds or timedeltas. Values are sent as bytes or UTF-8 text, and returned as bytes. Every call blocks
its caller, and threads may share every object. The manual's page is docs/python-client.md.
"""
from ._cache import Cache
from ._client import Client, connect
from ._errors import (DeniedError, Error, LockedError, LockLostError, RefusedError, StoppedError, UnavailableError,
                      UnknownOutcomeError)
from ._lock import Lock
from ._queue import Queue
from ._time import Duration
from ._worker import DeadLetter, Message

__version__ = '0.8.0'
__all__ = ['Cache', 'Client', 'DeadLetter', 'DeniedError', 'Duration', 'Error', 'Lock', 'LockLostError', 'LockedError',
           'Message', 'Queue', 'RefusedError', 'StoppedError', 'UnavailableError', 'UnknownOutcomeError', 'connect']
