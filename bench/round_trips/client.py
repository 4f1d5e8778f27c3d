"""Makes the calls of rows.txt through every interface but Node.js: client.py INTERFACE RESP_PORT HTTP_PORT.

For each request on standard input, it prints the ID of the process that will do the work, and waits for an empty line.
It then makes the calls, and prints `done` or an error.
"""
import asyncio
import ctypes
import functools
import inspect
import itertools
import json
import os
import shlex
import subprocess
import sys
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import resp
import synaxis
import synaxis.asyncio

INTERFACE, RESP_PORT, HTTP_PORT = sys.argv[1:]
ADDRESS = f'127.0.0.1:{RESP_PORT}'
Scope = dict[str, Any]


@functools.cache
def compiled(call: str) -> Any:
    return compile(call, 'rows.txt', 'eval')


def check(result: object) -> None:
    """Fails if a call has reported an error, or that it has changed nothing."""
    if result == 0 or isinstance(result, Exception):
        raise ValueError(f'the call has returned {result!r}')
    for item in result if isinstance(result, list) else []:
        if isinstance(item, Exception):
            raise item


def begin(pid: int) -> None:
    print(pid, flush=True)
    sys.stdin.readline()


async def request(method: str, path: str, raw: str = '', **fields: object) -> Any:
    """Sends an HTTP request on a connection of its own."""
    body = json.dumps(fields) if fields else raw
    reader, writer = await asyncio.open_connection('127.0.0.1', int(HTTP_PORT))
    writer.write(f'{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n'
                 f'Content-Length: {len(body)}\r\n\r\n{body}'.encode())
    head, _, reply = (await reader.read()).partition(b'\r\n\r\n')
    writer.close()
    if not head.startswith(b'HTTP/1.1 2'):
        raise ValueError(reply)
    return json.loads(reply) if path == '/lock/acquire' else reply


@functools.cache
def c_library() -> tuple[ctypes.CDLL, ctypes.c_void_p]:
    library, handle = ctypes.CDLL(os.environ['LIBSYNAXIS']), ctypes.c_void_p()
    library.synaxis_error.restype = ctypes.c_char_p
    if library.synaxis_connect(ADDRESS.encode(), None, ctypes.byref(handle)):
        raise ValueError(library.synaxis_error())
    return library, handle


def c(function: str, *arguments: object, on: object = None) -> ctypes.c_void_p:
    """Calls synaxis_FUNCTION() on the client or on `on`. An ellipsis is an output, and the first one is returned."""
    library, handle = c_library()
    outputs = [ctypes.c_void_p(), ctypes.c_void_p()]
    unused = iter(outputs)

    def convert(item: object) -> object:
        if isinstance(item, list):
            return (ctypes.c_char_p * len(item))(*(text.encode() for text in item))
        if isinstance(item, int):
            return ctypes.c_size_t(item)
        return item.encode() if isinstance(item, str) else ctypes.byref(next(unused)) if item is ... else item

    if getattr(library, f'synaxis_{function}')(on or handle, *map(convert, arguments)):
        raise ValueError(library.synaxis_error())
    return outputs[0]


def c_work(topic: str, count: int) -> None:
    stop, handled = ctypes.c_int(), itertools.count(1)

    def handle(*_: object) -> int:
        if next(handled) == count:
            stop.value = 1
        return 0

    # These are the words of struct synaxis_work_options, from `group` to `stop`. The others are zero.
    options = (ctypes.c_uint64 * 32)(0, count, 0, ctypes.addressof(stop))
    c('queue_work', topic, ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)(handle), None, options)


def c_schedule(topic: str, name: str) -> None:
    # These are the words of struct synaxis_schedule_options, from `cron` to `every_ms`. The others are zero.
    options = (ctypes.c_uint64 * 32)(0, 0, 3600000)
    c_library()[0].synaxis_schedule_stop(c('queue_schedule', topic, name, options, ...))


def work(run: Callable[..., Any], count: int, action: Callable[[Any], Any] = lambda _: None) -> Any:
    """Runs a queue's worker with a slot for each message, until it has handled them all."""
    stop: Any = asyncio.Event() if INTERFACE == 'asyncio' else threading.Event()
    handled = itertools.count(1)

    def handle(message: Any) -> Any:
        if next(handled) == count:
            stop.set()
        return action(message)

    async def handle_later(message: Any) -> None:
        if inspect.isawaitable(result := handle(message)):
            await result

    return run(handle_later if INTERFACE == 'asyncio' else handle, concurrency=count, stop=stop)


async def then(first: Awaitable[Any], second: Callable[[Any], Awaitable[Any]]) -> Any:
    return await second(await first)


async def load(_: str) -> str:
    return 'loaded'


def run_resp(calls: list[tuple[str, Scope]], connection: resp.Client) -> None:
    commands = [command.split() for call, scope in calls for command in call.format_map(scope).split(';')]
    channels = [command[1] for command in commands if command[0] == 'PUBLISH']
    with resp.Client(int(RESP_PORT), timeout=60) as subscriber, ThreadPoolExecutor(1) as sender:
        if channels:
            subscriber.cmd('SUBSCRIBE', channels[0])
        begin(os.getpid())
        sender.submit(connection.send, b''.join(resp.encode(*command) for command in commands))
        replies = [connection.read() for _ in commands] + [subscriber.read() for _ in channels]
    for reply in replies:
        check(reply)


def run_cli(call: str, scope: Scope) -> None:
    Path('file').write_text(f'{scope["value"]}\n' * scope['count'], encoding='utf-8')
    Path('dump.rdb').unlink(missing_ok=True)
    environment = {**os.environ, 'SYNAXIS_NODES': ADDRESS}
    if call.startswith('import'):
        export = [os.environ['SYNAXIS'], 'export', 'dump.rdb', '--partial']
        subprocess.run(export, env=environment, capture_output=True, check=True)
        with resp.Client(int(RESP_PORT)) as connection:
            connection.cmd('FLUSHDB')
    command = f'read -r _ && exec {shlex.quote(os.environ["SYNAXIS"])} {call.format_map(scope)} >output'
    with subprocess.Popen(['sh', '-c', command], env=environment, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as shell:
        begin(shell.pid)
        errors = shell.communicate(b'\n')[1]
    if shell.returncode:
        raise ValueError(errors)


async def run(calls: list[tuple[str, Scope]], connection: Any) -> None:
    if INTERFACE == 'resp':
        return run_resp(calls, connection)
    if INTERFACE == 'cli':
        return run_cli(*calls[0])
    begin(os.getpid())
    if INTERFACE in ('asyncio', 'http'):
        results = await asyncio.gather(*(eval(compiled(call), scope) for call, scope in calls))
    else:
        barrier = threading.Barrier(len(calls))

        def call_together(call: str, scope: Scope) -> Any:
            barrier.wait()
            return eval(compiled(call), scope)

        with ThreadPoolExecutor(len(calls)) as pool:
            results = list(pool.map(call_together, *zip(*calls)))
    for result in results:
        check(result)
    return None


async def main() -> None:
    client: Any = None
    if INTERFACE == 'resp':
        client = resp.Client(int(RESP_PORT), timeout=60)
    elif INTERFACE == 'c':
        c_library()
    elif INTERFACE in ('python', 'asyncio'):
        client = synaxis.connect(ADDRESS) if INTERFACE == 'python' else await synaxis.asyncio.connect(ADDRESS)
    app = synaxis.Tasks(ADDRESS)
    echo = app.task(lambda value: value, name='echo')
    while line := await asyncio.to_thread(sys.stdin.readline):
        asked = json.loads(line)
        topic, keys, ids, value = asked['topic'], asked['keys'], asked['ids'], 'v' * asked['size']
        shared = {**globals(), 'client': client, 'app': app, 'task': echo.options(queue=topic), 'topic': topic,
                  'queue': client.queue(topic) if hasattr(client, 'queue') else None, 'value': value, 'count': len(keys),
                  'values': [value] * len(keys), 'ids': ' '.join(ids) if INTERFACE in ('resp', 'cli') else ids}
        items = zip(itertools.cycle(asked['calls']), keys if asked['each'] else keys[:1], ids)
        try:
            await run([(call, {**shared, 'key': key, 'id': id_}) for call, key, id_ in items], client)
            print('done', flush=True)
        except Exception as error:  # The row fails, and the others are still measured.
            print(repr(error), flush=True)


if __name__ == '__main__':
    asyncio.run(main())
