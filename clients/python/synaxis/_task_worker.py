"""Adapts the worker of Queue.work() to tasks, and runs one for each queue."""
import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from ._blocking import Schedule
from ._delivery import Delivery
from ._errors import TRANSIENT, DeniedError, Error, RefusedError, StoppedError, may_pass
from ._job import key_prefix
from ._protocol import as_dict, encode
from ._runtime import Stop, run
from ._task_options import GROUP
from ._task_run import RunningJob, finishing_commands, log
from ._time import TICK, Duration, now
from ._worker import Worker

if TYPE_CHECKING:
    from ._tasks import Tasks

SHARED_BYTES_MAX = 1 << 20  # Jobs that commit more than this do not share a transaction.
START_PAUSE = 1.0
EMPTY_INTERVAL = 0.02


class Watcher:
    """Is told what the workers of a process do. This one ignores it."""

    def on_received(self, worker: 'TaskWorker', deliveries: list[Delivery]) -> None:
        """Is called before any of these jobs starts."""

    def on_timed(self, job: RunningJob, is_running: bool) -> None:
        """Is called on the thread of a job that has a time limit, before and after its task."""

    def on_tick(self, workers: list['TaskWorker']) -> None:
        """Is called about once per TICK."""


def _job(delivery: Delivery) -> RunningJob:
    assert delivery.job
    return delivery.job


class TaskWorker(Worker):
    """Runs the jobs of one queue, and commits their outcomes with their acknowledgements."""

    def __init__(self, app: 'Tasks', topic: str, concurrency: int, visibility: Duration | None, stop: Stop,
                 watcher: Watcher) -> None:
        super().__init__(app.client._cluster, topic, GROUP, self._invoke, concurrency, visibility, None, True, stop)
        self.received = 0
        self._app = app
        self._watcher = watcher

    def admit(self, deliveries: list[Delivery], messages: list[dict[str, Any]]) -> None:
        for delivery, fields in zip(deliveries, messages):
            delivery.job = RunningJob(self._app, self.topic, delivery, fields, self.max_deliveries or 0)
        self.received += len(deliveries)
        self._watcher.on_received(self, deliveries)
        super().admit(deliveries, messages)

    async def acknowledge(self, deliveries: list[Delivery]) -> None:
        """Commits jobs in one transaction. One job can cause the refusal of all, so each is then tried alone."""
        jobs = [*map(_job, deliveries)]
        chained = [command for job in jobs for _, command in job._chain]
        size = sum(len(job._record) for job in jobs) + sum(len(encode(command[2])) for command in chained)
        if len(jobs) == 1 or size <= SHARED_BYTES_MAX:
            effects = [*finishing_commands({job: job._record for job in jobs}), *chained]
            try:
                replies = await self.settle('QUEUE.ACK', *(delivery.receipt for delivery in deliveries), effects=effects)
            except Error as error:
                if isinstance(error, (*TRANSIENT, StoppedError)) and error.code != 'STALERECEIPT':
                    raise
                if len(jobs) == 1:
                    return await self._deal_with_refusal(jobs[0], error)
            else:
                for reply in replies if effects else ():
                    if isinstance(reply, Error):
                        log.error('a job of %r was acknowledged, but a write of its transaction failed: %s', self.topic, reply)
                return
        for delivery in deliveries:  # Its receipt keeps a job from committing twice, even after a lost reply.
            await self.acknowledge([delivery])

    async def reject(self, delivery: Delivery, failure: BaseException) -> None:
        options, effects = _job(delivery)._rejection(failure)
        try:
            await self.settle('QUEUE.NACK', delivery.receipt, *options, effects=effects)
        except Error as error:
            raise self._with_advice(error) from None

    async def _deal_with_refusal(self, job: RunningJob, error: Error) -> None:
        """Fails a job whose chain may be the cause, so that it cannot stop one worker after another."""
        if error.code == 'STALERECEIPT':
            self.report(error)
        elif error.code == 'NOTOPIC' and job._chain:
            self._app._created.clear()  # The next attempt creates the topic again.
            await self.settle('QUEUE.NACK', job._delivery.receipt, 'SILENT')
        elif may_pass(error) or not job._chain:
            raise self._with_advice(error)
        else:
            job._is_final = True
            advice = 'give the queues one hash tag, as in {shop}mail. ' if error.code == 'CROSSGROUP' else ''
            await self.reject(job._delivery, type(error)(f'the chained jobs were refused: {advice}{error}', error.code))

    def _with_advice(self, error: Error) -> Error:
        if isinstance(error, DeniedError):
            return DeniedError(f'{error} (a worker writes the keys {key_prefix(self.topic)}*)', error.code)
        if error.code != 'CROSSGROUP':
            return error
        return type(error)(f'CROSSGROUP the topic {self.topic!r} is not in the Raft group of its records: use a queue '
                           'that Tasks creates, or one with a hash tag, as in {shop}tasks. '
                           f'The server said: {error}', error.code)

    async def _invoke(self, fields: dict[str, Any], delivery: Delivery) -> tuple[object, BaseException | None]:
        job, is_timed, began = _job(delivery), delivery.time_limit < math.inf, now()
        try:
            with delivery.timed():
                if is_timed:
                    self._watcher.on_timed(job, True)
                job._run()
        except BaseException as error:
            return None, error
        finally:
            if is_timed:
                self._watcher.on_timed(job, False)
        if log.isEnabledFor(logging.INFO):
            log.info('the job %s of %s has returned after %.3f s', job.id, job.task, now() - began)
        return None, None


class Crew:
    """One call of Tasks.work(), which has a worker for each queue, and runs their schedules."""

    def __init__(self, app: 'Tasks', queues: Sequence[str], stop: Stop, watcher: Watcher) -> None:
        self._app = app
        self._queues = queues
        self._stop = stop
        self._watcher = watcher
        self._workers: list[TaskWorker] = []
        self._schedules: list[Schedule] = []
        self._failures: list[BaseException] = []
        self._is_done = False
        self._empty_after = -1  # The queues were last seen empty after this many jobs had been received.

    def run(self, concurrency: int, visibility: Duration | None, until_empty: bool) -> None:
        threads: list[threading.Thread] = []
        try:
            for queue in self._queues:
                self._persist(lambda: self._prepare(queue, with_schedules=not until_empty))
            if not self._should_stop():
                self._workers = [TaskWorker(self._app, queue, concurrency, visibility, self._should_stop, self._watcher)
                                 for queue in self._queues]
            for worker in self._workers:
                threads.append(threading.Thread(target=self._work, args=(worker,), name='synaxis-queue', daemon=True))
                threads[-1].start()
            while alive := [thread for thread in threads if thread.is_alive()]:
                self._watcher.on_tick(self._workers)
                self._failures += [failure for schedule in self._schedules if (failure := schedule._core._entry.failure)]
                if until_empty:
                    self._persist(self._check_for_end)
                alive[0].join(EMPTY_INTERVAL if until_empty else TICK)
        finally:
            self._is_done = True
            for schedule in self._schedules:
                schedule.stop()
        if self._failures:
            raise self._failures[0]

    def _should_stop(self) -> bool:
        return self._is_done or bool(self._failures) or self._stop()

    def _persist(self, step: Callable[[], None]) -> None:
        """Repeats a step until it succeeds or the crew stops, so that a worker can start during an outage."""
        while not self._should_stop():
            try:
                return step()
            except Error as error:
                if not may_pass(error):
                    return self._failures.append(error)
                log.warning('the worker waits for the cluster: %s', error)
                time.sleep(START_PAUSE)

    def _prepare(self, topic: str, with_schedules: bool) -> None:
        queue = self._app.queue(topic)
        self._check(topic)
        for (its_topic, name), definition in self._app._schedules.items():
            if with_schedules and its_topic == topic:
                self._schedules.append(queue.schedule(name, **definition))

    def _check(self, topic: str) -> None:
        """Raises an error if no outcome could be stored, and warns if the topic overrules the tasks' retries."""
        client, prefix = self._app.client, key_prefix(topic)
        try:
            client.command('DEL', f'{prefix}check', idempotent=True)  # Even a full database accepts this write.
        except DeniedError as error:
            raise DeniedError(f'a worker of the queue {topic!r} needs access to the keys {prefix}*: {error}', error.code) from None
        with contextlib.suppress(DeniedError, RefusedError):
            if limit := as_dict(client.command('QUEUE.INFO', topic, idempotent=True))['max_deliver']:
                log.warning('the queue %r ends every job after %d attempts, whatever its retries. To lift that limit, '
                            'send: QUEUE.ALTER %s MAXDELIVER 0', topic, limit, topic)

    def _work(self, worker: TaskWorker) -> None:
        try:
            run(worker.run())
        except BaseException as error:
            self._failures.append(error)

    def _check_for_end(self) -> None:
        """Ends the crew once the queues were empty twice with no job between, because a job may feed another queue."""
        received = sum(worker.received for worker in self._workers)
        is_busy = any(not delivery.abandoned for worker in self._workers for delivery in worker.deliveries())
        is_empty = not is_busy and all(map(self._is_empty, self._queues))
        self._is_done = is_empty and received == self._empty_after
        self._empty_after = received if is_empty else -1

    def _is_empty(self, topic: str) -> bool:
        queue = self._app.queue(topic)
        counts = queue.counts()
        if counts.ready or counts.in_flight:
            return False
        return not ((counts.delayed or counts.waiting) and any(queue.scan('retrying')))
