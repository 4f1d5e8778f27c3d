"""Adapts the worker of Queue.work() to tasks, and runs one for each queue."""
import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from ._blocking import Schedule
from ._delivery import Delivery, acknowledgements
from ._errors import TRANSIENT, DeniedError, Error, RefusedError, StoppedError, may_pass
from ._isolation import Isolation
from ._protocol import as_dict
from ._runtime import Stop, run
from ._task_options import GROUP
from ._task_run import RunningJob, log
from ._time import TICK, Duration, now
from ._wait import describe
from ._worker import Worker

if TYPE_CHECKING:
    from ._tasks import Tasks

START_PAUSE = 1.0
DEFINING_MAX = 64  # the most schedules of a queue that are defined at once, each by a thread
EMPTY_INTERVAL = 0.02


def enable_loggers() -> None:
    """Undoes what dictConfig() does by default to the library's loggers, merely because they were created before it."""
    for name in 'synaxis', log.name:
        logging.getLogger(name).disabled = False


class Watcher:
    """Is told what the workers of a process do. This one ignores it."""

    def on_received(self, worker: 'TaskWorker', deliveries: list[Delivery]) -> None:
        """Is called before any of these jobs starts."""

    def on_timed(self, job: RunningJob, is_running: bool) -> None:
        """Is called on the thread of a job that has a time limit, before and after its task."""

    def on_failing(self, job: RunningJob) -> None:
        """Is called before a failure is reported, even if the job still runs."""

    def on_tick(self, workers: list['TaskWorker']) -> None:
        """Is called about once per TICK."""


def _job(delivery: Delivery) -> RunningJob:
    assert delivery.job
    return delivery.job


class TaskWorker(Worker):
    """Runs the jobs of one queue, and commits their chains with their acknowledgements."""

    def __init__(self, app: 'Tasks', topic: str, concurrency: int, visibility: Duration | None, stop: Stop,
                 watcher: Watcher, shared: Isolation | None) -> None:
        super().__init__(app.client._cluster, topic, GROUP, self._invoke, concurrency, visibility, None, True, stop)
        if shared:
            self.isolates, self.isolation = True, shared
        self.received = 0
        self._app = app
        self._watcher = watcher

    def admit(self, deliveries: list[Delivery], messages: list[dict[str, Any]]) -> None:
        for delivery, fields in zip(deliveries, messages):
            delivery.job = RunningJob(self._app, self.topic, delivery, fields, self.max_deliveries or 0)
        self.received += len(deliveries)
        self._watcher.on_received(self, deliveries)
        super().admit(deliveries, messages)

    def shares_acknowledgement(self, delivery: Delivery) -> bool:
        return not _job(delivery)._chain and super().shares_acknowledgement(delivery)

    async def acknowledge(self, deliveries: list[Delivery]) -> None:
        """Acknowledges jobs. One with a chain comes alone, and its receipt keeps it from committing twice."""
        if not (job := _job(deliveries[0]))._chain:
            return await super().acknowledge(deliveries)
        try:
            replies = await self.settle('QUEUE.ACK', *acknowledgements(deliveries), effects=[command for _, command in job._chain])
        except Error as error:
            if isinstance(error, (*TRANSIENT, StoppedError)) or error.code == 'STALERECEIPT':
                raise
            return await self._deal_with_refusal(job, error)
        if failure := next((reply for reply in replies if isinstance(reply, Error)), None):
            job._fail_for_good(type(failure)(f'a chained job was refused: {failure}', failure.code))

    async def reject(self, delivery: Delivery, failure: BaseException) -> None:
        self._watcher.on_failing(_job(delivery))
        await self.settle('QUEUE.NACK', delivery.receipt, *_job(delivery)._rejection(failure))

    async def _deal_with_refusal(self, job: RunningJob, error: Error) -> None:
        """Fails a job whose chain may be the cause, so that it cannot stop one worker after another."""
        if error.code == 'NOTOPIC':
            self._app._created.clear()  # The next attempt creates the topic again.
            await self.settle('QUEUE.NACK', job._delivery.receipt, 'SILENT')
        elif may_pass(error) and error.code != 'NOGROUP':
            raise error
        else:
            job._is_final = True
            advice = 'give the queues one hash tag, as in {shop}mail. ' if error.code == 'CROSSGROUP' else ''
            await self.reject(job._delivery, type(error)(f'the chained jobs were refused: {advice}{error}', error.code))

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
        enable_loggers()
        threads: list[threading.Thread] = []
        try:
            runtime = self._app._cluster().runtime
            self._persist(lambda: run(runtime.for_each(self._queues, lambda queue: self._prepare(queue, not until_empty))))
            if not self._should_stop():
                # A crash strikes the jobs of all queues, so a last attempt must run apart from all of them.
                shared = Isolation(runtime) if len(self._queues) > 1 else None
                self._workers = [TaskWorker(self._app, queue, concurrency, visibility, self._should_stop, self._watcher, shared)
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

    async def _prepare(self, topic: str, with_schedules: bool) -> None:
        queue = self._app.queue(topic)
        self._check(topic)

        async def define(name: str) -> None:
            schedule = queue.schedule(self._app._schedule_name(topic, name), **self._app._schedules[topic, name])
            self._schedules.append(schedule)
            if self._is_done:  # An interrupted run() may have stopped the others already.
                schedule.stop()

        names = [name for its_topic, name in self._app._schedules if with_schedules and its_topic == topic]
        # The first schedule goes alone, because it may have to create the store.
        for part in names[:1], *(names[at:at + DEFINING_MAX] for at in range(1, len(names), DEFINING_MAX)):
            await self._app._cluster().runtime.for_each(part, define)

    def _check(self, topic: str) -> None:
        """Raises an error if the cluster keeps no outcomes, and warns if the topic overrules the tasks' retries."""
        client = self._app.client
        with contextlib.suppress(DeniedError):
            run(describe(client._cluster, topic, f'{topic}:0:0'))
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
