"""Builds Django's TaskResult from a job's status and history (docs/internals/libraries.md, "Django")."""
import builtins
import json
import traceback
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.utils import timezone

from .._job import Failure, JobStatus, failure_from_reason
from .._json import Codec
from .._protocol import as_dict, decode
from .._result import Description
from .._task_options import TASK_HEADER

CALL_HEADER = 'django'  # It has a JSON object with what Task.using() can change, and the time of the call.
STATUS = {'delayed': TaskResultStatus.READY, 'ready': TaskResultStatus.READY, 'retrying': TaskResultStatus.READY,
          'running': TaskResultStatus.RUNNING, 'succeeded': TaskResultStatus.SUCCESSFUL,
          'failed': TaskResultStatus.FAILED, 'cancelled': TaskResultStatus.FAILED}
TRACEBACKS_MAX, TRACEBACK_LENGTH_MAX = 10, 16384  # A history keeps the ends of the latest tracebacks.
_CANCELLED = failure_from_reason(b'synaxis.JobError: the job was cancelled')
_FORGOTTEN = failure_from_reason(b'the error of this attempt is not known')


def change(result: TaskResult, **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def finish(result: TaskResult, status: TaskResultStatus, value: object = None) -> None:
    change(result, status=status, finished_at=max(timezone.now(), result.last_attempted_at), _return_value=value)


def task_error(error: BaseException) -> TaskError:
    return TaskError(exception_class_path=f'{type(error).__module__}.{type(error).__qualname__}',
                     traceback=''.join(traceback.format_exception(error)))


def _stored_error(error: Failure) -> TaskError:
    """Returns the error in a message's reason. Its class is Exception if only its name or its text is known."""
    if not error.type or (path := error.traceback.partition(':')[0]) == error.type:
        known = getattr(builtins, error.type, None)
        path = f'builtins.{error.type}' if isinstance(known, type) and issubclass(known, BaseException) else 'builtins.Exception'
    return TaskError(exception_class_path=path, traceback=error.traceback)


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def using_in(headers: Mapping[str, Any]) -> Any:
    return json.loads(headers.get(CALL_HEADER, '{}'))


def call_in(description: Description, codec: Codec) -> dict[str, Any]:
    """Returns the task, the arguments and the choices of Task.using() in a job's message, or nothing."""
    if record := description.get('record'):
        return {'task': record['task'], **record.get(CALL_HEADER, {})}
    try:
        headers, payload = as_dict(description['headers']), json.loads(description['payload'])
        return {'task': decode(headers[TASK_HEADER]), 'args': codec.restored(payload['args']),
                'kwargs': {name: codec.restored(value) for name, value in payload.get('kwargs', {}).items()},
                'using': using_in(headers), 'worker': decode(description['consumer'] or b'')}
    except (TypeError, ValueError, LookupError, AttributeError):
        return {}


def history_of(result: TaskResult) -> str:
    """Returns what result_of() needs to know of a job's attempts, beyond its status."""
    first = len(result.errors) - TRACEBACKS_MAX
    errors = [[error.exception_class_path, error.traceback[-TRACEBACK_LENGTH_MAX:] if index >= first else '']
              for index, error in enumerate(result.errors)]
    return json.dumps({'errors': errors, 'workers': result.worker_ids, 'at': result.last_attempted_at.astimezone().isoformat()})


def result_of(task: Task, backend: str, status: JobStatus, history: Mapping[str, Any], call: Mapping[str, Any]) -> TaskResult:
    """Returns Django's form of a status. `call` has the `args`, and may have `kwargs`, `using` and the last `worker`."""
    using, attempts = call.get('using') or {}, status.attempts
    task = task.using(backend=backend, priority=using.get('priority'), queue_name=using.get('queue_name'),
                      run_after=_time(using.get('run_after')))
    failures = max(attempts - (status.state in ('running', 'succeeded')), 0)
    errors = [TaskError(exception_class_path=path, traceback=text) for path, text in history.get('errors', ())][:failures]
    if status.state == 'cancelled':
        errors.append(_stored_error(_CANCELLED))
    elif missing := failures - len(errors):
        errors += map(_stored_error, [_FORGOTTEN] * (missing - 1) + [status.error or _FORGOTTEN])
    workers = [*history.get('workers', ()), *[''] * attempts][:attempts]
    if workers and call.get('worker'):
        workers[-1] = call['worker']
    times = {'enqueued_at': _time(using.get('enqueued_at')) or status.enqueued_at, 'started_at': status.started_at,
             'last_attempted_at': attempts > 1 and _time(history.get('at')) or status.started_at, 'finished_at': status.finished_at}
    latest = None
    for name, moment in times.items():
        if moment:  # The times come from several clocks, and must still be in order.
            latest = max(moment, latest or moment)
            times[name] = latest if settings.USE_TZ else latest.astimezone().replace(tzinfo=None)
    result = TaskResult(task=task, id=status.id, status=STATUS[status.state], args=[], kwargs={}, backend=backend,
                        errors=errors, worker_ids=workers, **times)
    # The constructor would refuse the values that the option `decode` has restored.
    change(result, args=list(call['args']), kwargs=call.get('kwargs', {}), _return_value=status.result)
    return result
