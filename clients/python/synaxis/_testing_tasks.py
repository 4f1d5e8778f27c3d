"""Tests tasks and their callers without a server. synaxis.testing exports these functions."""
import asyncio
import contextlib
import json
import time
from collections.abc import Awaitable, Iterator
from dataclasses import dataclass
from typing import Any

from ._delivery import Delivery
from ._protocol import encode
from ._task import Call, Task
from ._task_run import Batch, RunningJob
from ._tasks import Tasks


@dataclass(frozen=True)
class Run:
    """What a task has done in run_task(). The values have passed through JSON."""
    result: Any
    progress: list[Any]
    chained: list[Call]


class _TestJob(RunningJob):
    _is_test = True

    def __init__(self, call: Call, *, attempt: int = 1, batch: Batch | None = None, stopping: bool = False,
                 progress: list[Any] | None = None) -> None:
        if batch is None and call._batch_size is not None:
            batch = Batch(call._batch_size, 0)
        counts = {f'synaxis-batch-{name}': str(count) for name, count in zip(Batch._fields, batch or ())}
        headers = [encode(word) for header in {**call.headers, **counts}.items() for word in header]
        fields = {'headers': headers, 'payload': call._payload, 'timestamp': int(time.time() * 1000)}
        super().__init__(call._task._app, call.queue, Delivery(id=call.id or f'{call.queue}:9999:0', number=attempt), fields, 0)
        self._reports = [] if progress is None else progress
        self._is_stopping = stopping

    @property
    def stopping(self) -> bool:
        return self._is_stopping

    async def _progress(self, value: object, on_loop: bool) -> None:
        self._reports.append(self._app._codec.restored(json.loads(self._json(value, 'the progress'))))

    async def _last_progress(self, on_loop: bool) -> Any:
        return self._reports[-1] if self._reports else None

    def _await(self, work: Awaitable[object], delivery: Delivery) -> object:
        async def call() -> object:
            return await work
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:  # An async test's own event loop is blocked by this call.
            return super()._await(work, delivery)
        return asyncio.run(call())


def own_backend(backend: Any) -> Any:
    """Returns a backend of Django, unless it is another one than this library's."""
    if not isinstance(getattr(backend, 'app', None), Tasks):
        raise TypeError('the backend is not synaxis.django.Backend: keep that one in the settings of your tests, and '
                        'use synaxis.testing.captured() and run_task(), which need no server')
    return backend


def run_task(task: Any, /, *args: Any, **kwargs: Any) -> Run:
    """Runs one attempt of a task, or of one of Django's, in this thread and inside the hooks. Its exception propagates.

    Instead of a task and its arguments, pass a Call from prepare(), captured() or Run.chained. The keywords `attempt`,
    `batch` and `stopping` then set those attributes of the job. `progress` is a list to which the job appends its
    reports, and whose last item is its last_progress(), so a second run with that list resumes the first.
    By default, the batch of a captured last step has its real size, and no failures.
    """
    if not isinstance(task, Call):
        call = (task.prepare(*args, **kwargs) if isinstance(task, Task)
                else own_backend(task.get_backend()).prepare(task, *args, **kwargs))
        with call._task._calling(call) as task:
            args, kwargs = (), {}
    job = _TestJob(task, *args, **kwargs)
    result = job._run()
    if stored := job._delivery.result_options:
        result = job._app._codec.restored(json.loads(encode(stored[1])))
    return Run(result, job._reports, [call for call, _ in job._chain])


@contextlib.contextmanager
def captured(app: Any) -> Iterator[list[Call]]:
    """Collects the calls that any thread enqueues with a Tasks or a backend of Django, instead of sending them."""
    tasks: Tasks = app if isinstance(app, Tasks) else own_backend(app).app
    outer, tasks._captured = tasks._captured, []
    try:
        yield tasks._captured
    finally:
        tasks._captured = outer
