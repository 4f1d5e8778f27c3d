"""Stores many jobs in a few round trips, alone or as a batch (docs/internals/libraries.md, "Tasks")."""
import functools
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from ._channel import Kind, request
from ._cluster import Cluster
from ._errors import TRANSIENT, Error, UnknownOutcomeError, with_upgrade_advice
from ._job import Job
from ._protocol import Command, as_dict, decode, encode, random_id
from ._queue import BaseQueue
from ._task import Call
from ._task_run import log
from ._wait import parse_id

if TYPE_CHECKING:
    from ._tasks import Tasks

BATCH_JOBS_MAX = 50_000  # The server must remember the IDEM of each, or a retry would store it again.
ROUND_JOBS_MAX = 2500
ROUND_BYTES_MAX = 2 << 20  # This counts only the payloads.


class Jobs(list[Job[Any]]):
    """The jobs that Tasks.enqueue_many() returns. For a batch, `last` is the job of its last step."""
    last: Job[Any] | None = None


async def enqueue_many(app: 'Tasks', calls: list[Call], then: Call | None, on_loop: bool) -> Jobs:
    batch = random_id() if then is not None else None
    if batch and len(calls) > BATCH_JOBS_MAX:
        raise ValueError(f'a batch has at most {BATCH_JOBS_MAX} jobs: give each job several items')
    calls = calls if then is None else [*calls, then]
    for call in calls:
        if not (isinstance(call, Call) and call._task._app is app):
            raise TypeError(f'enqueue_many() takes what prepare() returns for the tasks of this Tasks, not {call!r}')
        if (options := call._task._options).nx or (batch and (options.id or options.unique)):
            raise TypeError(f'enqueue_many() refuses nx, and in a batch also id and unique, which {call.task!r} has')
    if then and then._task._delay():
        raise TypeError('the last step of a batch cannot have delay or at')
    made = [call._task._command(call, batch if number < len(calls) else None) for number, call in enumerate(calls, 1)]
    if app._captured is not None:
        if batch:
            made[-1][0]._batch_size = len(made) - 1
        ids = [app._capture(call) for call, _ in made]
    elif batch:
        *members, last = (command for _, command in made)
        last_id, *ids = await _store(app, app._cluster(on_loop), [[*last, 'AFTER', batch, len(members)], *members], True)
        ids.append(last_id)
    else:
        ids = await _store(app, app._cluster(on_loop), [command for _, command in made], False)
    jobs = Jobs(call._task._job(id) for call, id in zip(calls, ids))
    jobs.last = jobs.pop() if batch else None
    return jobs


def _rounds(commands: list[Command]) -> Iterator[list[Command]]:
    part: list[Command] = []
    size = 0
    for command in commands:
        if part and (len(part) == ROUND_JOBS_MAX or size + len(encode(command[2])) > ROUND_BYTES_MAX):
            yield part
            part, size = [], 0
        part.append(command)
        size += len(encode(command[2]))
    yield from [part] if part else []


async def _store(app: 'Tasks', cluster: Cluster, commands: list[Command], is_batch: bool) -> list[str]:
    """Returns the jobs' IDs. A batch is one transaction, so that this process's death cannot leave it incomplete."""
    missing = {str(command[1]) for command in commands} - app._created
    await cluster.runtime.for_each([*missing], functools.partial(app._create, cluster))
    prefix, ids = random_id(), []
    commands = [[*command[:3], 'IDEM', f'{prefix}/{index}', *command[3:]] for index, command in enumerate(commands)]
    try:
        for part in [commands] if is_batch else _rounds(commands):
            replies = await request(cluster, Kind.TRANSACTION if is_batch else Kind.PIPELINE, *part)
            for reply in replies:
                if isinstance(reply, Error):
                    raise reply if all(isinstance(other, Error) for other in replies) else _partial(reply)
                ids.append(decode(as_dict(reply)['id'] if isinstance(reply, list) else reply))
    except BaseException as error:
        if is_batch and ids:
            await _cancel_last_step(cluster, ids[0])
        if isinstance(error, Error):
            is_partial = ids or (not is_batch and isinstance(error, TRANSIENT))
            raise _partial(error) if is_partial else with_upgrade_advice(error) from None
        raise
    return ids


def _partial(error: Error) -> Error:
    if isinstance(error, UnknownOutcomeError):
        return error
    return UnknownOutcomeError(f'some of the jobs may have been stored: {error}', error.code)


async def _cancel_last_step(cluster: Cluster, id: str) -> None:
    try:
        await BaseQueue(cluster, parse_id(id)[0]).cancel(id)
    except Error as error:
        log.error('the job %s waits for an incomplete batch until you cancel it: %s', id, error)
