"""A worker for test_deployments.py: worker.py threads|asyncio TOPIC FINISH. It prints "ran N" as it begins job N.

Its first job is a long one, which lasts until the file FINISH exists. SIGTERM stops it gracefully.
"""
import asyncio
import itertools
import os
import random
import signal
import sys
import time

import synaxis.asyncio

api, topic, finish = sys.argv[1:]
begun = itertools.count()


def pauses(message):
    is_long = next(begun) == 0
    os.write(1, b'ran %s\n' % message.payload)
    yield random.uniform(0, 0.02)
    while is_long and not os.path.exists(finish):
        yield 0.05


def handle(message):
    for pause in pauses(message):
        time.sleep(pause)


async def handle_in_task(message):
    for pause in pauses(message):
        await asyncio.sleep(pause)


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with synaxis.asyncio.connect() as client:
        await client.queue(topic).work(handle_in_task, concurrency=10, stop=stop)


if api == 'asyncio':
    asyncio.run(main())
else:
    with synaxis.connect() as client:
        client.queue(topic).work(handle, concurrency=10)
