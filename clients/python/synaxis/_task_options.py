"""The options of tasks, and the header in which one call overrides them (docs/internals/libraries.md, "Tasks")."""
import json
import math
import re
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, TypeAlias

from ._outcome import RETRY_DELAY_MAX
from ._protocol import check_integer, encode, encode_json
from ._queue import PRIORITY_MAX
from ._time import DAY, milliseconds, seconds

GROUP = 'tasks'
TASK_HEADER = 'task'
OPTIONS_HEADER = 'task-options'
RETRIES_MAX = 1_000_000
QUEUE_NAME_BYTES_MAX = 1024
_DURATIONS = ('backoff', 'backoff_max', 'time_limit', 'result_ttl')
WORKER_OPTIONS = frozenset({'retries', *_DURATIONS})  # The worker applies these, so a call sends them in its header.

ExceptionClasses: TypeAlias = type[BaseException] | tuple[type[BaseException], ...]


@dataclass(frozen=True)
class Options:
    """Options that have been checked. Durations are in seconds."""
    queue: str = 'tasks'
    priority: int = 0
    delay: float = 0
    at: datetime | None = None
    id: str | None = None
    unique: str | None = None
    nx: bool = False
    retries: int = 3
    backoff: float = 1
    backoff_max: float = 600
    retry_on: ExceptionClasses = BaseException
    time_limit: float = math.inf
    result_ttl: float = DAY
    cron: str | None = None
    tz: str = 'UTC'
    every: float | None = None
    skip_overlap: bool = False

    def changed(self, **changes: Any) -> 'Options':
        """Returns a copy with these changes, or raises TypeError or ValueError."""
        return replace(self, **{name: _checked(name, value) for name, value in changes.items()})

    def pause_after(self, attempt: int) -> float:
        """Returns the backoff after a failed attempt. A maximum below the first pause does not shorten that."""
        return min(self.backoff * 2.0 ** min(attempt - 1, 64), max(self.backoff, self.backoff_max))

    def header(self, names: frozenset[str]) -> str:
        """Returns the value of OPTIONS_HEADER that carries these options. A time limit of 0 means none."""
        fields = {f'{name}_ms': milliseconds(value if (value := getattr(self, name)) < math.inf else 0)
                  for name in _DURATIONS if name in names}
        return encode_json({'retries': self.retries, **fields} if 'retries' in names else fields).decode()

    def with_header(self, header: str) -> 'Options':
        """Applies a value of OPTIONS_HEADER. It ignores unknown fields, which a later release may send."""
        if not isinstance(fields := json.loads(header), dict):
            raise ValueError('it is not an object')
        changes = {name: fields[f'{name}_ms'] / 1000 for name in _DURATIONS if f'{name}_ms' in fields}
        if changes.get('time_limit') == 0:
            changes['time_limit'] = None
        return self.changed(retries=fields.get('retries', self.retries), **changes)


def _checked(name: str, value: Any) -> Any:
    if name not in Options.__dataclass_fields__:
        raise TypeError(f'{name!r} is not an option of a task: choose from {", ".join(Options.__dataclass_fields__)}')
    if value is None and name in ('at', 'id', 'unique', 'cron', 'every', 'time_limit'):
        return math.inf if name == 'time_limit' else None
    if name in ('priority', 'retries'):
        return check_integer(name, value, 0, PRIORITY_MAX if name == 'priority' else RETRIES_MAX)
    if name == 'delay':
        return max(seconds(name, value, -math.inf, RETRY_DELAY_MAX), 0)
    if name in ('every', *_DURATIONS):
        return seconds(name, value, {'time_limit': 0.001, 'every': 0.1}.get(name, 0), RETRY_DELAY_MAX)
    if name in ('queue', 'id', 'unique', 'cron', 'tz') and not (isinstance(value, str) and value):
        raise TypeError(f'{name} must be a string that is not empty, not {value!r}')
    if name == 'queue' and (size := len(encode(value))) > QUEUE_NAME_BYTES_MAX:
        raise ValueError(f'the name of a queue has at most {QUEUE_NAME_BYTES_MAX} bytes, not {size}')
    if name == 'queue' and re.search(r'[\x00-\x1f\x7f-\x9f]', value):
        raise ValueError(f'the name of a queue cannot have control characters, as {value!r} has')
    if name == 'at' and not (isinstance(value, datetime) and value.utcoffset() is not None):
        raise TypeError(f'at must be a datetime with a time zone, not {value!r}')
    if name == 'retry_on':
        value = tuple(value) if isinstance(value, (tuple, list)) else (value,)
        if not all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in value):
            raise TypeError(f'retry_on must be exception classes, not {value!r}')
    return value
