"""One attempt at a job: calls its task, and decides how it is reported (docs/internals/libraries.md, "Tasks")."""
import contextlib
import contextvars
import json
import math
import time
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from ._channel import Kind, request
from ._delivery import Delivery
from ._errors import Error, StoppedError, may_pass
from ._log import logger
from ._outcome import RETRY_DELAY_MAX, DeadLetter, Retry, _leaves, _text, check_result, failure_reason
from ._protocol import Command, as_dict, decode
from ._result import RESULT_BYTES_MAX
from ._runtime import run
from ._task_options import GROUP, OPTIONS_HEADER, RETRIES_MAX, TASK_HEADER, Options
from ._time import Duration, milliseconds, seconds

if TYPE_CHECKING:
    from ._task import Call
    from ._tasks import Tasks

log = logger('synaxis.tasks')

CRASH_ATTEMPTS = 5  # A job that loses its worker gets at least this many attempts, whatever its retries.
DEPLOYMENT_PAUSE_MIN, DEPLOYMENT_PAUSE_MAX = 1.0, 60.0  # how long a job is postponed by a worker that lacks its task
_JSON_ENCODER = json.JSONEncoder(separators=(',', ':'), allow_nan=False, ensure_ascii=False)

_current: contextvars.ContextVar['RunningJob'] = contextvars.ContextVar('synaxis_job')


def current_job() -> 'RunningJob':
    """Returns the job that the caller is running, or raises RuntimeError outside a task."""
    if job := _current.get(None):
        return job
    raise RuntimeError('no job is running here: enqueue the task, and run it with a worker or Tasks.work(until_empty=True)')


def utf8_json(value: object) -> bytes:
    """Returns JSON of the size that it has in Node.js. A lone surrogate becomes its escape sequence."""
    return _JSON_ENCODER.encode(value).encode('utf-8', 'backslashreplace')


class Batch(NamedTuple):
    """How many jobs a batch had, and how many of them have not succeeded."""
    size: int
    failed: int


class RunningJob:
    """One attempt at a job, which current_job() returns and hooks receive. The first `attempt` is number 1."""

    _is_test = False  # synaxis.testing runs the job, on the test's own thread.

    def __init__(self, app: 'Tasks', queue: str, delivery: Delivery, fields: dict[str, Any], topic_limit: int) -> None:
        self.id = delivery.id
        self.queue = queue
        self.attempt = delivery.number
        self.headers = {name: decode(value) for name, value in as_dict(fields['headers']).items()}
        self.task = self.headers.get(TASK_HEADER, '')
        self.args: list[Any] = []
        self.kwargs: dict[str, Any] = {}
        self._app = app
        self._delivery = delivery
        self._fields = fields
        self._chain: list[tuple['Call', Command]] = []
        self._is_final = False  # A retry could not cure the failure.
        self._has_ended = self._is_on_loop = False
        self._postponement = 0.0  # This is set if the job waits for a deployment.
        self._defect = '' if self.task else f'the message is not a job, because it lacks the header {TASK_HEADER!r}'
        task = app._find(self.task)
        self.task = task.name if task else self.task
        self._function = task.function if task else None
        self._options: Options = task._options if task else app._defaults.changed(retries=RETRIES_MAX)
        if task and OPTIONS_HEADER in self.headers:
            try:
                self._options = self._options.with_header(self.headers[OPTIONS_HEADER])
            except (TypeError, ValueError, OverflowError, RecursionError) as error:
                self._defect = f'the header {OPTIONS_HEADER!r} is invalid: {error}'
        self._attempts_max = max(self._options.retries + 1, CRASH_ATTEMPTS)
        self._attempts_max = delivery.number_max = min(self._attempts_max, topic_limit or self._attempts_max)
        delivery.time_limit = self._options.time_limit

    @property
    def lost(self) -> bool:
        """True after the time limit, or if the job was cancelled or may have gone to another worker."""
        return self._delivery.tell_lost()

    @property
    def stopping(self) -> bool:
        """True once the worker is stopping. A long job then stores its progress, and raises Postpone(0)."""
        return bool(self._delivery.worker and self._delivery.worker.should_stop())

    @property
    def batch(self) -> Batch | None:
        """The counts of the batch whose last step this job is, or else None."""
        size, failed = (self.headers.get(f'synaxis-batch-{name}') for name in Batch._fields)
        return Batch(int(size), int(failed)) if size and failed else None

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits until `lost` is true, for at most `timeout`, and returns `lost`."""
        return run(self._delivery.wait_lost(math.inf if timeout is None else seconds('timeout', timeout)))

    def progress(self, value: object) -> None:
        """Stores a JSON value for Job.status(). An outage or the loss of the job drops the report without an error."""
        run(self._progress(value, on_loop=False))

    async def aprogress(self, value: object) -> None:
        """Is progress() for an async task."""
        await self._progress(value, on_loop=True)

    def last_progress(self) -> Any:
        """Returns the progress that was stored last, or None. Call it before progress() to resume an earlier attempt."""
        return run(self._last_progress(on_loop=False))

    async def alast_progress(self) -> Any:
        return await self._last_progress(on_loop=True)

    def __repr__(self) -> str:
        return f'<synaxis.RunningJob {self.task} {self.id}>'

    async def _progress(self, value: object, on_loop: bool) -> None:
        data, delivery = self._json(value, 'the progress'), self._delivery
        if delivery.lost or self._has_ended:
            return
        command: Command = ['QUEUE.EXTEND', self.queue, 'GROUP', GROUP, delivery.receipt, milliseconds(delivery.visibility),
                            'PROGRESS', data]
        try:
            await request(self._app._cluster(on_loop), Kind.IDEMPOTENT, command, stop=lambda: delivery.lost)
        except Error as error:
            if error.code == 'STALERECEIPT':
                delivery.note_stale_receipt()
            elif not (may_pass(error) or isinstance(error, StoppedError)):
                raise

    async def _last_progress(self, on_loop: bool) -> Any:
        return (await self._app.job(self.id)._status(self._app._cluster(on_loop))).progress

    def _json(self, value: object, what: str) -> bytes:
        """Returns a value as JSON, or raises a TypeError that calls it `what`."""
        if len(data := utf8_json(self._app._codec.plain(value, what))) > RESULT_BYTES_MAX:
            raise TypeError(f'{what} has {len(data)} bytes, and the limit is {RESULT_BYTES_MAX}')
        return data

    def _add_to_chain(self, call: 'Call', command: Command) -> None:
        if self._has_ended:
            raise RuntimeError(f'the job {self.id} has ended, so nothing can be chained to it')
        self._chain.append((call, command))

    def _run(self) -> object:
        """Calls the task inside the hooks, prepares the acknowledgement, and returns the result."""
        try:
            result = self._new_context().run(self._call_in_hooks)
        finally:
            self._has_ended = True
        for call, _ in [] if self._is_test else self._chain:
            self._app.queue(call.queue)  # A transaction cannot create a topic.
        return result

    def _new_context(self) -> contextvars.Context:
        """Returns a context in which this job is the current one, and no earlier job has left anything."""
        (context := contextvars.Context()).run(_current.set, self)
        return context

    def _check(self) -> None:
        if self._defect:
            raise DeadLetter(self._defect)
        if not self._function:
            self._refuse_unknown_task()
        if self.attempt > self._attempts_max:
            raise DeadLetter(f'the job has lost its worker in the last of its {self._attempts_max} attempts')
        if self.attempt > 1 and self._delivery.previous == b'timeout':
            log.warning('the job %s of %s has lost its worker in attempt %d, and is retried now', self.id, self.task,
                        self.attempt - 1)

    def _parse(self) -> None:
        try:
            call = json.loads(self._fields['payload'].decode())
            args, kwargs = call['args'], call.get('kwargs', {})
            if not (isinstance(args, list) and isinstance(kwargs, dict)):
                raise TypeError
        except (TypeError, ValueError, LookupError, RecursionError):
            raise DeadLetter('the payload is not JSON of the form {"args": [...], "kwargs": {...}}') from None
        restored = self._app._codec.restored
        self.args, self.kwargs = restored(args), {name: restored(value) for name, value in kwargs.items()}

    def _refuse_unknown_task(self) -> NoReturn:
        """Postpones the job for as long as it has existed, so that the pauses double while it waits for a deployment."""
        age = time.time() - self._fields['timestamp'] / 1000
        self._postponement = min(max(age, DEPLOYMENT_PAUSE_MIN), DEPLOYMENT_PAUSE_MAX)
        if len(names := self._app._named(self.task)) > 1:
            raise LookupError(f'{self.task!r} could mean {" or ".join(names)}: enqueue the task by its full name')
        raise LookupError(f'this worker has no task named {self.task!r}: import the module that defines it, '
                          'by the same path as its producer')

    def _call_in_hooks(self) -> object:
        self._check()
        self._parse()
        with contextlib.ExitStack() as hooks:
            for hook in self._app._run_hooks:
                hooks.enter_context(hook(self))
            return self._call()
        raise RuntimeError("a hook has suppressed the task's exception, so the job has no result")

    def _call(self) -> object:
        assert self._function
        result = self._function(*self.args, **self.kwargs)
        if result is not None and hasattr(result, '__await__'):
            result = self._await(result, self._delivery)
        self._is_final = True
        if result is not None:
            check_result(result)
        if self._options.result_ttl:
            self._delivery.result_options = [b'RESULT', self._json(result, f'the result of the task {self.task!r}'),
                                             b'TYPE', b'json', b'OUTCOME', milliseconds(self._options.result_ttl)]
        self._is_final = False
        return result

    def _await(self, work: Awaitable[object], delivery: Delivery) -> object:
        from ._task_loop import run_on_loop
        return run_on_loop(work, delivery)

    def _retry_delay(self, failure: BaseException) -> float | None:
        """Returns the pause before the next attempt, or None if the job has failed for good."""
        options, delivery = self._options, self._delivery
        if self._is_final or isinstance(failure, DeadLetter) or self.attempt >= self._attempts_max:
            return None
        if isinstance(failure, Retry):
            return failure.delay if self.attempt <= options.retries else None
        is_interrupted = delivery.lost and not delivery.is_overdue  # An outage is not the task's fault.
        is_retried = all(isinstance(error, options.retry_on) for error in _leaves(failure))
        if is_interrupted or (self.attempt <= options.retries and (is_retried or isinstance(failure, options.retry_on))):
            return min(options.pause_after(self.attempt), RETRY_DELAY_MAX)
        return None

    def _rejection(self, failure: BaseException) -> Command:
        """Logs a failure, and returns the options of QUEUE.NACK. After a final one, it waits for the hooks."""
        is_deliberate = isinstance(failure, (Retry, DeadLetter))  # The reason of a plain handler has no type for these.
        prefix = self._app._scope_of(type(failure)) + (f'{type(failure).__name__}: ' if is_deliberate else '')
        reason: Command = ['REASON', prefix.encode() + failure_reason(failure)]
        if self._postponement:
            log.warning('the job %s of %s is postponed by %.0f s: %s', self.id, self.task, self._postponement, _text(failure))
            return ['SILENT', 'DELAY', milliseconds(self._postponement), *reason]
        trace = None if is_deliberate else failure
        if (delay := self._retry_delay(failure)) is not None:
            log.warning('the job %s of %s has failed in attempt %d, and is retried in %g s: %s', self.id, self.task,
                        self.attempt, delay, _text(failure), exc_info=trace)
            return ['FAIL', 'DELAY', milliseconds(delay), *reason]
        self._fail_for_good(failure, trace)
        return ['FATAL', *reason]

    def _fail_for_good(self, failure: BaseException, trace: BaseException | None = None) -> None:
        """Logs a final failure, and calls the hooks of Tasks.on_failure()."""
        log.error('the job %s of %s has failed for good in attempt %d: %s', self.id, self.task, self.attempt,
                  _text(failure), exc_info=trace)
        if self.attempt > self._attempts_max + CRASH_ATTEMPTS:
            return  # A hook that crashes every worker must not keep the job alive.
        for hook in self._app._failure_hooks:
            with contextlib.suppress(Exception):  # A malformed payload leaves the arguments empty.
                self._parse()
            try:
                if hasattr(work := (context := self._new_context()).run(hook, self, failure), '__await__'):
                    (unlimited := Delivery()).job = self  # The job's own time limit would cancel the hook.
                    context.run(self._await, work, unlimited)
            except BaseException:
                log.exception('a hook of on_failure has failed for the job %s of %s', self.id, self.task)
