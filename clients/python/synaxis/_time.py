"""Durations, and the clock that measures them."""
import math
import sys
import time
from datetime import timedelta
from typing import TypeAlias

Duration: TypeAlias = float | timedelta

DAY = 86400
# A wait wakes up this often, in seconds, to check its deadline, its stop event and its node.
TICK = 0.1


def now() -> float:
    """Returns the seconds of a monotonic clock that, like a TTL, keeps running while this machine is suspended."""
    if sys.platform == 'linux':
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == 'darwin':
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


def seconds(name: str, duration: Duration, least: float = 0, most: float = math.inf) -> float:
    """Checks the argument `name`, and returns it in seconds."""
    if isinstance(duration, timedelta):
        duration = duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, (int, float)):
        raise TypeError(f'{name} must be a number of seconds or a timedelta, not {type(duration).__name__}')
    if not (math.isfinite(duration) and least <= duration <= most):
        allowed = f'from {least} to {most}' if most < math.inf else f'finite and at least {least}'
        raise ValueError(f'{name} must be {allowed} seconds, not {duration}')
    return duration


def milliseconds(duration: float) -> int:
    """Converts seconds to the server's unit. It rounds up, so that no duration becomes 0."""
    return math.ceil(duration * 1000)
