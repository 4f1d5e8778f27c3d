"""A task, and the messages that call it."""
import contextlib
import copy
import functools
import hashlib
import inspect
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypeVar, cast

from ._job import Job
from ._outcome import RETRY_DELAY_MAX
from ._protocol import Command, encode
from ._queue import PAYLOAD_BYTES_MAX, BaseQueue, _outcome_options, _publish_options
from ._runtime import run
from ._schedule import _store_name
from ._task_options import GROUP, OPTIONS_HEADER, QUEUE_NAME_BYTES_MAX, TASK_HEADER, WORKER_OPTIONS, Options
from ._task_run import current_job, utf8_json
from ._time import seconds

if TYPE_CHECKING:
    from ._tasks import Tasks

_P = ParamSpec('_P')
_R = TypeVar('_R')

_LAZY: dict[str, Any] = {}  # An annotation may name what does not exist yet, or only for a type checker.
if sys.version_info >= (3, 14):
    import annotationlib
    _LAZY['annotation_format'] = annotationlib.Format.STRING


@dataclass
class Call:
    """A call of a task, which Task.prepare() returns and hooks receive. They may change `headers`."""
    task: str
    queue: str
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    headers: dict[str, str]
    id: str | None = None  # Only enqueue() sets this, once the job is stored.
    unique: str | None = None
    delay: float = field(default=0, compare=False)  # With the option `at`, this is the time until then.
    _batch_size: int | None = field(default=None, repr=False, compare=False)  # Only a captured last step has this.
    _task: 'Task[..., Any]' = field(default=cast(Any, None), repr=False, compare=False)
    _payload: bytes = field(default=b'', repr=False, compare=False)


class Task(Generic[_P, _R]):
    """A named function that workers run. Tasks.task() and Tasks.remote() return it."""

    def __init__(self, app: 'Tasks', name: str, function: Callable[..., Any] | None, options: Options) -> None:
        if not (isinstance(name, str) and name):
            raise TypeError(f'the name of a task must be a string that is not empty, not {name!r}')
        if function:
            functools.update_wrapper(self, function, updated=())
        self.name = name
        self.function = function
        self._app = app
        self._options = options
        self._overridden: frozenset[str] = frozenset()
        self._extra_headers: dict[str, str] = {}
        self._signature = inspect.signature(function, follow_wrapped=False, **_LAZY) if function else None

    def __call__(self, /, *args: _P.args, **kwargs: _P.kwargs) -> Any:
        """Calls the function in this process."""
        if not self.function:
            raise TypeError(f'the task {self.name!r} is defined in another program: use enqueue()')
        return self.function(*args, **kwargs)

    def options(self, **options: Any) -> 'Task[_P, _R]':
        """Returns a copy of the task whose calls have these options. Tasks.task() describes them."""
        if 'retry_on' in options:
            raise TypeError('retry_on cannot be sent to a worker: give it to Tasks.task()')
        other = copy.copy(self)
        other._options = self._options.changed(**options)
        other._overridden |= WORKER_OPTIONS.intersection(options)
        return other

    def prepare(self, /, *args: _P.args, **kwargs: _P.kwargs) -> Call:
        """Checks the arguments, and returns a call for Tasks.enqueue_many() or testing.run_task(). It sends nothing."""
        return Call(self.name, self._options.queue, args, kwargs, self._headers(), unique=self._options.unique,
                    delay=self._delay(), _task=self, _payload=self._payload(args, kwargs))

    def enqueue(self, /, *args: _P.args, **kwargs: _P.kwargs) -> Job[_R]:
        """Stores a job durably, and returns it. Arguments that do not fit the function or JSON raise TypeError."""
        return run(self._enqueue(self.prepare(*args, **kwargs), on_loop=False))

    async def aenqueue(self, /, *args: _P.args, **kwargs: _P.kwargs) -> Job[_R]:
        """Is enqueue() for asyncio. It serves any event loop, and concurrent calls share their round trips."""
        return await self._enqueue(self.prepare(*args, **kwargs), on_loop=True)

    def chain(self, /, *args: _P.args, **kwargs: _P.kwargs) -> None:
        """Enqueues a job in one transaction with the success of the current one. The call itself sends nothing."""
        job, options = current_job(), self._options
        if job._app is not self._app:
            raise ValueError(f'{self.name!r} cannot be chained to {job.task!r}, which belongs to another Tasks')
        if options.nx:
            raise TypeError('a chained job cannot have nx, because nobody would receive its error')
        job._add_to_chain(*self._command(self.prepare(*args, **kwargs)))

    def schedule(self, name: str, /, *args: _P.args, **kwargs: _P.kwargs) -> None:
        """Has the queue's workers enqueue this call as the option `cron` or `every` says. Call it before they start."""
        options = self._options
        if (options.cron is None) == (options.every is None) or (options.cron is None and options.tz != self._app._defaults.tz):
            raise TypeError(f'the schedule {name!r} needs either every=, or cron= with an optional tz=')
        if len(_store_name(encode(options.queue))) > QUEUE_NAME_BYTES_MAX:
            raise ValueError(f'the name of the queue is too long for the schedule {name!r}')
        definition = dict(
            payload=self._payload(args, kwargs), cron=options.cron, every=options.every,
            tz=options.tz if options.cron else 'UTC', priority=options.priority, headers=self._headers(),
            skip_overlap=options.skip_overlap)
        if self._app._schedules.setdefault((options.queue, name), definition) != definition:
            raise ValueError(f'the queue {options.queue!r} has another schedule named {name!r} already')

    def __repr__(self) -> str:
        return f'<synaxis.Task {self.name!r}>'

    async def _enqueue(self, prepared: Call, on_loop: bool) -> Job[_R]:
        options, app = self._options, self._app
        with self._calling(prepared) as call:
            if app._captured is not None:
                call.id = app._capture(call)
            else:
                await app._create(cluster := app._cluster(on_loop), options.queue)
                call.id = await BaseQueue(cluster, options.queue).publish(
                    call._payload, id=self._digest(options.id), unique=self._digest(options.unique), nx=options.nx,
                    priority=options.priority, delay=self._delay(), headers=call.headers, **self._outcome())
        if call.id is None:
            raise RuntimeError(f'a hook has suppressed the error that kept {self.name!r} from being enqueued')
        return self._job(call.id)

    @contextlib.contextmanager
    def _calling(self, prepared: Call) -> Iterator[Call]:
        """Runs the block inside the hooks, and gives it the copy of the call that they may have changed."""
        call = replace(prepared, headers={**prepared.headers})
        with contextlib.ExitStack() as hooks:
            for hook in self._app._enqueue_hooks:
                hooks.enter_context(hook(call))
            yield call

    def _command(self, prepared: Call, batch: str | None = None) -> tuple[Call, Command]:
        """Passes a call through the hooks, and returns it with the command that stores it."""
        options, outcome = self._options, {'group': GROUP, 'batch': batch} if batch else {}
        keys = [word for name, key in (('ID', options.id), ('UNIQUE', options.unique)) if (digest := self._digest(key))
                for word in (name, digest)]
        with self._calling(prepared) as call:
            return call, ['QUEUE.PUBLISH', options.queue, call._payload, *keys,
                          *_publish_options(None, None, options.priority, self._delay(), call.headers, None),
                          *_outcome_options(**{**self._outcome(), **outcome})]

    def _job(self, id: str) -> Job[_R]:
        job: Job[_R] = Job(self._app, id)
        job._is_new = self._options.id is None
        return job

    def _headers(self) -> dict[str, str]:
        overrides = {OPTIONS_HEADER: self._options.header(self._overridden)} if self._overridden else {}
        return {TASK_HEADER: self.name, **overrides, **self._extra_headers}

    def _outcome(self) -> dict[str, Any]:
        return {'outcome': self._options.result_ttl, 'group': GROUP} if self._options.result_ttl else {}

    def _digest(self, key: str | None) -> str | None:
        """Returns a key that no other task shares, and that fits the server's limit. Node.js computes the same."""
        return key and hashlib.sha256(encode(f'{self.name}\0{key}')).hexdigest()

    def _delay(self) -> float:
        at = self._options.at
        return seconds('the time until at', max(at.timestamp() - time.time(), 0), 0, RETRY_DELAY_MAX) if at else self._options.delay

    def _payload(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bytes:
        try:
            if self._signature:
                self._signature.bind(*args, **kwargs)
        except TypeError as error:
            raise TypeError(f'the arguments do not fit the task {self.name!r}: {error}') from None
        plain = {name: self._app._codec.plain(value, f'argument {name!r} of the task {self.name!r}')
                 for name, value in (*enumerate(args, 1), *kwargs.items())}
        named = {name: plain.pop(name) for name in kwargs}
        payload = utf8_json({'args': [*plain.values()], 'kwargs': named} if named else {'args': [*plain.values()]})
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise ValueError(f'the arguments of the task {self.name!r} have {len(payload)} bytes, and the limit is '
                             f'{PAYLOAD_BYTES_MAX}: store the data elsewhere, and pass its ID')
        return payload
