"""The loads for asyncio: the Synaxis library, or redis.asyncio. measure.py describes the interface."""
import asyncio
import functools
import sys
from collections.abc import Callable
from typing import Any

from client_common import ADDRESSES, CONCURRENCY, KEYS, LIBRARY, LOCK_TTL_S, NAME, TASK, VALUE, Run, count_job

Operation = Callable[[int, int], Any]  # It gets its own number and the count of the run, and returns an awaitable.


async def call(operation: Operation, run: Run, caller: int) -> None:
    await asyncio.sleep(caller * run.stagger)
    for number in run.numbers(caller):
        await operation(number, run.count)


async def serve(operation: Operation) -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        run = Run(line)
        await asyncio.gather(*(call(operation, run, caller) for caller in range(run.callers)))


async def serve_locks_or_cache(lock: Callable[[str], Any], cache: Any) -> None:
    async def hold(name: str) -> None:
        async with lock(name):
            pass

    async def hit(*_: int) -> None:
        assert await cache.get(NAME) == VALUE

    operations: dict[str, Operation] = {
        'lock-free': lambda number, _: hold(f'{NAME}:{number % KEYS}'),
        'lock-contended': lambda *_: hold(f'{NAME}:0'),
        'cache-set': lambda number, _: cache.set(f'{NAME}:{number % KEYS}', VALUE),
        'cache-hit': hit,
    }
    await cache.set(NAME, VALUE)
    await serve(operations[TASK])


async def use_synaxis() -> None:
    import synaxis.asyncio

    tally = [0, 0]

    async def handle(message: synaxis.asyncio.Message) -> None:
        count_job(tally, message.json())

    async with synaxis.asyncio.connect(ADDRESSES) as client:
        queue = client.queue(NAME)
        if TASK == 'work':
            await queue.work(handle, concurrency=CONCURRENCY)
        elif TASK == 'publish':
            await serve(lambda number, count: queue.publish(json={'number': number, 'count': count}))
        else:
            await serve_locks_or_cache(client.lock, client.cache)


async def use_redis() -> None:
    import redis.asyncio

    client = redis.asyncio.from_url(f'redis://{ADDRESSES}')
    await serve_locks_or_cache(functools.partial(client.lock, timeout=LOCK_TTL_S), client)


if __name__ == '__main__':
    asyncio.run(use_synaxis() if LIBRARY == 'synaxis' else use_redis())
