"""The registry of an application's tasks. docs/tasks.md describes its use."""
import asyncio
import contextlib
import functools
import inspect
import itertools
import os
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterable, Iterator
from pathlib import Path
from typing import Any, ParamSpec, Protocol, TypeAlias, TypeVar, cast, overload

from ._asyncio_runtime import AsyncioRuntime
from ._blocking import Client, Queue, connect
from ._channel import Kind, request
from ._cluster import Cluster
from ._endpoint import endpoints
from ._errors import Error
from ._job import Job
from ._json import NO_HOOKS, Codec
from ._process import this_process
from ._protocol import Command, as_dict, decode
from ._queue import BaseQueue
from ._runtime import BlockingRuntime, run
from ._schedule import ScheduleStore
from ._signals import set_on_signal
from ._task import Call, Task
from ._task_batch import Jobs, enqueue_many
from ._task_options import GROUP, TASK_HEADER, Options
from ._task_run import RunningJob
from ._task_worker import Crew, Watcher
from ._time import Duration, now

_P = ParamSpec('_P')
_R = TypeVar('_R')
_T = TypeVar('_T')
_Method = TypeVar('_Method', bound=Callable[..., Any])
_Manager: TypeAlias = contextlib.AbstractContextManager[object]
_EnqueueHook = TypeVar('_EnqueueHook', bound=Callable[[Call], Iterator[None] | _Manager])
_RunHook = TypeVar('_RunHook', bound=Callable[[RunningJob], Iterator[None] | _Manager])
_FailureHook = TypeVar('_FailureHook', bound=Callable[[RunningJob, BaseException], object])

# One partition keeps the jobs in order. Each task has its own limit on attempts, which the workers enforce.
_TOPIC_OPTIONS: Command = ['PARTITIONS', 1, 'MAXDELIVER', 0, 'COLOCATE']


class _Decorator(Protocol):
    @overload
    def __call__(self, function: Callable[_P, Coroutine[Any, Any, _R]], /) -> Task[_P, _R]: ...
    @overload
    def __call__(self, function: Callable[_P, _R], /) -> Task[_P, _R]: ...


def _as_manager(hook: Callable[[_T], Any]) -> Callable[[_T], _Manager]:
    if not callable(hook) or inspect.iscoroutinefunction(hook) or inspect.isasyncgenfunction(hook):
        raise TypeError('a hook must be a generator function that is not async, or return a context manager')
    return contextlib.contextmanager(hook) if inspect.isgeneratorfunction(hook) else hook


def _in_group(method: _Method) -> _Method:
    return cast(_Method, functools.wraps(method)(lambda *args, **options: method(*args, **{'group': GROUP, **options})))


class _TaskQueue(Queue):
    """A Queue whose default consumer group is that of tasks."""
    limit = _in_group(Queue.limit)
    pause = _in_group(Queue.pause)
    resume = _in_group(Queue.resume)
    counts = _in_group(Queue.counts)
    call = _in_group(Queue.call)
    state = _in_group(Queue.state)
    scan = _in_group(Queue.scan)
    dead_letters = _in_group(Queue.dead_letters)
    redrive = _in_group(Queue.redrive)
    discard_dead_letters = _in_group(Queue.discard_dead_letters)
    work = _in_group(Queue.work)

    @property
    def _core(self) -> BaseQueue:
        core = super()._core
        core._topic_options = tuple(_TOPIC_OPTIONS)
        return core


class Tasks:
    """An application's tasks. It connects at its first use, so a module may create it when it is imported.

    `nodes` and the `options` that connect() has are passed to that function, so the environment supplies the defaults.
    Further options are those of task(), and apply to all tasks.
    """

    def __init__(self, nodes: str | Iterable[str] | None = None, **options: Any) -> None:
        connection = {name: options.pop(name) for name in inspect.signature(connect).parameters if name in options}
        self._defaults = Options().changed(**options)
        self._tasks: dict[str, Task[Any, Any]] = {}
        self._schedules: dict[tuple[str, str], dict[str, Any]] = {}  # the arguments of Queue.schedule() by topic and name
        self._enqueue_hooks: list[Callable[[Call], _Manager]] = []
        self._run_hooks: list[Callable[[RunningJob], _Manager]] = []
        self._failure_hooks: list[Callable[[RunningJob, BaseException], Any]] = []
        self._clients: dict[None, Client] = {}  # Threads agree on one client through setdefault().
        self._loops: dict[weakref.ref[asyncio.AbstractEventLoop], Cluster] = {}
        self._captured: list[Call] | None = None  # testing.captured() sets this.
        self._captured_ids: set[str] = set()
        self._codec = NO_HOOKS
        self.connect(nodes, **connection)

    def connect(self, nodes: str | Iterable[str] | None = None, **options: Any) -> None:
        """Closes the client, and has the next use call connect() with these arguments. `encode` and `decode` remain."""
        self._codec = Codec(options.pop('encode', self._codec.encode), options.pop('decode', self._codec.decode))
        (bound := inspect.signature(connect).bind(nodes, **options)).apply_defaults()
        self._connection = bound.arguments
        self.close()

    def close(self) -> None:
        """Closes the client, which stops the workers. A later use connects again."""
        self._created: set[str] = set()
        if client := self._clients.pop(None, None):
            client.close()
        with this_process().mutex:
            while self._loops:
                self._loops.popitem()[1].close()

    @property
    def client(self) -> Client:
        """The client, which tasks may also use for locks and the cache."""
        if client := self._clients.get(None):
            return client
        # Unlike connect(), this does not wait for a node, which would outlast a wait's timeout or block an event loop.
        targets = endpoints(**{name.removeprefix('tls_'): value for name, value in self._connection.items()
                               if name not in ('timeout', 'encode', 'decode')})
        return self._clients.setdefault(None, Client(Cluster(targets, self._connection['timeout'], BlockingRuntime(), self._codec)))

    @overload
    def task(self, function: Callable[_P, Coroutine[Any, Any, _R]], /, *, name: str | None = None, **options: Any) -> Task[_P, _R]: ...

    @overload
    def task(self, function: Callable[_P, _R], /, *, name: str | None = None, **options: Any) -> Task[_P, _R]: ...

    @overload
    def task(self, function: None = None, /, *, name: str | None = None, **options: Any) -> _Decorator: ...

    def task(self, function: Callable[..., Any] | None = None, /, *, name: str | None = None, **options: Any) -> Any:
        """Makes a function, which may be async, a task. Use it as a decorator, with or without arguments.

        Args:
            name: Producers and workers know the task by this. The default is 'module.function'.
            queue: The topic, by default 'tasks'.
            priority: From 0 to 3. Higher priorities run first.
            delay: A job does not run before this time has passed. A negative time means now.
            at: A job does not run before this datetime, which needs a time zone. It replaces `delay`.
            id: Enqueueing this task with the same ID within two minutes returns the first job, unless that was
                cancelled.
            unique: While a job of this task with this key waits for its first attempt, enqueueing returns that job.
            nx: Any repeat of `id` or `unique` raises the code DUPLICATE instead.
            retries: The number of further attempts after a failure, by default 3.
            backoff: The pause before the first retry, by default 1 s. It doubles up to `backoff_max`, by default 600 s.
            retry_on: Only these exception classes are retried. The default is all.
            time_limit: After this time, an attempt has failed with TimeoutError, and an async task is cancelled.
            result_ttl: How long a job's outcome is kept after its end, by default one day. With 0, none is kept.
            cron: The workers enqueue the task without arguments by this rule, or at the interval `every`.
                These two, `tz` and `skip_overlap` are as in Queue.schedule().
        """
        checked = self._defaults.changed(**options)

        def register(function: Callable[..., Any]) -> Task[Any, Any]:
            if not callable(function):
                raise TypeError(f'a task must be a function, not {function!r}: give a name with name=')
            task: Task[Any, Any] = Task(self, _default_name(function) if name is None else name, function, checked)
            if (other := self._tasks.get(task.name)) and not _is_imported_again(other.function, function):
                raise ValueError(f'a task is named {task.name!r} already: give this one another name=')
            if checked.cron or checked.every:
                task.schedule(task.name)
            self._tasks[task.name] = task
            return task
        return register if function is None else register(function)

    def remote(self, name: str, **options: Any) -> Task[..., Any]:
        """Returns a task that only another program defines, for example in Node.js. It takes Task.options()."""
        task: Task[..., Any] = Task(self, name, None, self._defaults)
        return task.options(**options)

    def enqueue_many(self, calls: Iterable[Call], then: Call | None = None) -> Jobs:
        """Stores calls from Task.prepare() in a few round trips, and returns their jobs. Retries add no second job.

        With `then`, the calls are a batch: that call runs once after all have ended in any way, and `last` of the list
        is its job. After UnknownOutcomeError, some of the jobs may run, but never the last step of an incomplete batch.
        """
        return run(enqueue_many(self, [*calls], then, on_loop=False))

    async def aenqueue_many(self, calls: Iterable[Call], then: Call | None = None) -> Jobs:
        return await enqueue_many(self, [*calls], then, on_loop=True)

    def job(self, id: str) -> Job[Any]:
        """Returns the job with this ID, without contacting the cluster."""
        return Job(self, id)

    def queue(self, name: str | None = None) -> Queue:
        """Creates a missing queue as tasks need it, and returns it. Its default consumer group is 'tasks'."""
        topic, cluster = self._defaults.queue if name is None else name, self._cluster()
        run(self._create(cluster, topic))
        return _TaskQueue(cluster, topic)

    def around_enqueue(self, hook: _EnqueueHook) -> _EnqueueHook:
        """Adds a generator, or a function that returns a context manager, around each call that is enqueued."""
        self._enqueue_hooks.append(_as_manager(hook))
        return hook

    def around_run(self, hook: _RunHook) -> _RunHook:
        """Adds such a hook around each attempt. It runs on the job's thread, and must not suppress an exception."""
        self._run_hooks.append(_as_manager(hook))
        return hook

    def on_failure(self, hook: _FailureHook) -> _FailureHook:
        """Adds a function, which may be async, that a worker calls with the job and the error of every final failure.

        It runs at least once, before the job becomes a dead letter, and also after a time limit or a crash. Its own
        errors are only logged.
        """
        if not callable(hook) or inspect.isgeneratorfunction(hook) or inspect.isasyncgenfunction(hook):
            raise TypeError('on_failure needs a function that takes the job and the error, and does not yield')
        self._failure_hooks.append(hook)
        return hook

    def work(self, queues: Iterable[str] | None = None, *, concurrency: int = 1, until_empty: bool = False,
             visibility: Duration | None = None, stop: threading.Event | None = None) -> None:
        """Runs jobs and schedules in this process, with a Queue.work() for each queue, and stops as that does.

        Args:
            queues: The default is the queues of all tasks and schedules.
            concurrency: The number of jobs that run at once in each queue.
            until_empty: The call runs no schedules, and returns once no job is ready, running or waiting for a retry.
        """
        handles_signals = stop is None and threading.current_thread() is threading.main_thread()
        stop = stop or threading.Event()
        with set_on_signal(stop) if handles_signals else contextlib.nullcontext():
            Crew(self, self._queues(queues), stop.is_set, Watcher()).run(concurrency, visibility, until_empty)

    def _cluster(self, on_loop: bool = False) -> Cluster:
        """Returns the connections of all threads, or of the running event loop. A new loop takes those of a closed one."""
        if not on_loop:
            return self.client._cluster
        with this_process().mutex:
            if (key := weakref.ref(asyncio.get_running_loop())) not in self._loops:
                if unused := next((other for other in self._loops if not (loop := other()) or loop.is_closed()), None):
                    self._loops.setdefault(key, self._loops.pop(unused)).begin_loop()
                else:
                    model = self.client._cluster
                    self._loops[key] = Cluster([node.endpoint for node in model.nodes], model.timeout, AsyncioRuntime(), self._codec)
            return self._loops[key]

    async def _create(self, cluster: Cluster, topic: str) -> None:
        """Creates a topic at its first use. Concurrent callers wait for the first, and try themselves if that fails."""
        if topic in (created := self._created):
            return
        command: Command = ['QUEUE.CREATE', self._defaults.changed(queue=topic).queue, *_TOPIC_OPTIONS]
        cluster.enter()
        deadline, ended = now() + cluster.timeout, cluster.runtime.event()
        try:
            if (first := cluster.creations.setdefault(topic, ended)) is not ended:
                await first.wait(cluster.timeout)
            if topic not in created:
                await request(cluster, Kind.IDEMPOTENT, command, timeout=deadline - now())
                created.add(topic)
        except Error as error:
            if error.code not in ('TOPICEXISTS', 'NOPERM'):  # The user may be allowed only to use the topic.
                raise
            created.add(topic)
        finally:
            cluster.creations.pop(topic, None)
            ended.set()

    def _queues(self, given: Iterable[str] | None) -> list[str]:
        """Returns the topics that a worker serves."""
        if given is not None:
            return [self._defaults.changed(queue=name).queue for name in dict.fromkeys([given] if isinstance(given, str) else given)]
        used = {*(task._options.queue for task in self._tasks.values()), *(topic for topic, _ in self._schedules)}
        return sorted(used or {self._defaults.queue})

    def _find(self, name: str) -> Task[Any, Any] | None:
        """Returns the task that a message names. A name never causes an import."""
        return self._tasks.get(name) or (self._tasks[names[0]] if len(names := self._named(name)) == 1 else None)

    def _named(self, name: str) -> list[str]:
        """Returns the full names for which a name without a dot may stand."""
        return [full for full in [*self._tasks] if name and full.rpartition('.')[2] == name]

    def _schedule_name(self, topic: str, name: str) -> str:
        """Lets a task continue the schedule that is stored under its bare name, so that no run is doubled or lost."""
        bare = name.rpartition('.')[2]
        if self._schedules[topic, name]['headers'][TASK_HEADER] != name or (topic, bare) in self._schedules or not bare:
            return name
        stored = decode(as_dict(run(ScheduleStore(self.client._cluster, topic).call('headers', bare))).get(TASK_HEADER, b''))
        return bare if (task := self._find(stored)) and task.name == name else name

    def _capture(self, call: Call) -> str:
        """Collects a call for a test, and returns an ID that no real job has."""
        assert self._captured is not None
        self._captured.append(call)
        self._captured_ids.add(id := f'{call.queue}:9999:{len(self._captured)}')
        return id

    def _scope_of(self, kind: type[BaseException]) -> str:
        """Returns what a reason has before the name of an exception's class."""
        return ''


def _default_name(function: Callable[..., Any]) -> str:
    """Returns 'module.function'. A script has the name under which a worker would import it."""
    if not (name := getattr(function, '__name__', '')):
        raise TypeError(f'{function!r} has no name: give the task one with name=')
    if (module := getattr(function, '__module__', None)) in ('__main__', '__mp_main__'):
        main, module = sys.modules[str(module)], None
        if main.__spec__:
            module = main.__spec__.name
        elif os.path.isfile(file := getattr(main, '__file__', '')):
            packages = itertools.takewhile(lambda folder: (folder / '__init__.py').exists(), Path(file).absolute().parents)
            module = '.'.join([*reversed([folder.name for folder in packages]), Path(file).stem])
    return f'{module}.{name}' if module else name


def _is_imported_again(*functions: Any) -> bool:
    """Returns True if two functions are one top-level definition, whose file was run as a script and also imported."""
    first, second = (getattr(inspect.unwrap(function), '__code__', None) for function in functions)
    return bool(first and second and first is not second and first == second and functions[1].__qualname__.isidentifier()
                and os.path.isfile(first.co_filename) and os.path.realpath(first.co_filename) == os.path.realpath(second.co_filename))
