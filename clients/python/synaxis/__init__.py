"""The Python client of Synaxis: locks, queues and the cache, with failover between the nodes.

    client = synaxis.connect('n1,n2,n3')
    with client.lock('nightly') as lock:
        client.cache.set('report', text, fence=lock)
    price = client.cache.get_or_fill('price:7', load_price, ttl=60)
    client.queue('mail').work(send, concurrency=8)

Durations are seconds or timedeltas. Values are sent as bytes or UTF-8 text, and returned as bytes. Every call blocks
its caller, and threads may share every object. synaxis.asyncio has the same API for asyncio, and synaxis.testing starts
a server for tests. Tasks runs named functions in the background. The manual's pages are docs/python-client.md and
docs/tasks.md.
"""
import importlib
from typing import TYPE_CHECKING

from ._blocking import Cache, Client, Election, Lock, Message, Queue, Schedule, connect
from ._election import Leader
from ._errors import (CommitError, DeniedError, Error, JobError, JobTimeoutError, LockedError, LockLostError,
                      RefusedError, StoppedError, UnavailableError, UnknownOutcomeError)
from ._job import Failure, Job, JobStatus
from ._message import DeadMessage
from ._outcome import DeadLetter, Postpone, Retry
from ._schedule import ScheduleInfo
from ._status import Counts, MessageState
from ._task import Call, Task
from ._task_batch import Jobs
from ._task_run import Batch, RunningJob, current_job
from ._tasks import Tasks
from ._time import Duration

__version__ = '0.11.0'
__all__ = ['Batch', 'Cache', 'Call', 'Client', 'CommitError', 'Counts', 'DeadLetter', 'DeadMessage', 'DeniedError',
           'Duration', 'Election', 'Error', 'Failure', 'Job', 'JobError', 'JobStatus', 'JobTimeoutError', 'Jobs',
           'Leader', 'Lock', 'LockLostError', 'LockedError', 'Message', 'MessageState', 'Postpone', 'Queue',
           'RefusedError', 'Retry', 'RunningJob', 'Schedule', 'ScheduleInfo', 'StoppedError', 'Task', 'Tasks',
           'UnavailableError', 'UnknownOutcomeError', 'connect', 'current_job']

if TYPE_CHECKING:
    from . import asyncio as asyncio, testing as testing  # noqa: F401
else:
    def __getattr__(name: str) -> object:
        """Imports a submodule at its first use, because most programs need neither."""
        if name in ('asyncio', 'testing'):
            return importlib.import_module(f'{__name__}.{name}')
        raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
