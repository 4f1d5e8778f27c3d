#!/usr/bin/python3
"""Has a real Redis or Valkey server write a small RDB file with every encoding that it knows.

Usage: tests/rdb/make_files.py PATH-TO-SERVER NAME

It writes files/NAME.rdb, and files/NAME.txt with the lines that test_reader.c must derive from that file. Those lines
come from the server's replies to ordinary commands, so they do not depend on the codec.
"""
import contextlib
import pathlib
import shutil
import subprocess
import sys
import tempfile

import redis

FILES = pathlib.Path(__file__).parent / 'files'
FUTURE_MS = 4102444800000
INTEGERS = [0, 12, 13, -1, 127, 128, 4095, -4096, 32767, -32769, 2**23, -2**31, 2**31, 2**63 - 1, -2**63]
# An item of 16,378 bytes gives a listpack entry whose trailing size has a form of its own.
STRINGS = ['', '007', *('x' * n for n in (63, 64, 300, 4096, 16378, 16384))]
LONG = 'long' * 20
SCORES = ['-inf', 'a', '-2.5', 'b', 3, 'c', 0.1, 7, '1e300', 'e', 'inf', 'f']

COMMON = [
    ['SET', 'empty', ''], ['SET', 'compressed', LONG], ['SET', 'expiring', 'v', 'PXAT', FUTURE_MS],
    ['MSET', -5, -100, 'int16', -30000, 'int32', 2**31 - 1],
    ['RPUSH', 'list', *INTEGERS, *STRINGS], ['RPUSH', 'list:short', 'a', 1],
    ['SADD', 'set:16', -1, 2], ['SADD', 'set:32', -1, 2**20], ['SADD', 'set:64', *INTEGERS],
    ['SADD', 'set:packed', 'a', 1], ['SADD', 'set:table', 'a', 1, LONG],
    ['ZADD', 'zset:packed', *SCORES], ['ZADD', 'zset:table', *SCORES, 1, LONG],
    ['HSET', 'hash:packed', 'a', 1, 2, 'b'], ['HSET', 'hash:table', 'a', 1, 2, LONG],
    ['HSET', 'ttl:packed', 'a', 1, 'b', 2, 'c', 3], ['HSET', 'ttl:table', 'a', 1, 'b', 2, 'c', LONG],
    *(['XADD', 'stream', f'{i}-{9 - i}', 'f', i, *([5, 'extra'] if i % 3 == 0 else [])] for i in range(1, 9)),
    ['XGROUP', 'CREATE', 'stream', 'busy', 0], ['XGROUP', 'CREATE', 'stream', 'unused', '$'],
    ['XREADGROUP', 'GROUP', 'busy', 'bob', 'COUNT', 5, 'STREAMS', 'stream', '>'],
    ['XCLAIM', 'stream', 'busy', 'alice', 0, '3-6'], ['XGROUP', 'CREATECONSUMER', 'stream', 'busy', 'idle'],
    ['XDEL', 'stream', '4-5', '8-1'], ['XTRIM', 'stream', 'MINID', 2],
    ['XGROUP', 'CREATE', 'stream:empty', 'g', 0, 'MKSTREAM'],
    ['SET', 'elsewhere', 'v'], ['MOVE', 'elsewhere', 3],
]
# Only some servers have these commands. Each comes with what the reader must report as unsupported.
OPTIONAL = [
    *((['HPEXPIREAT', key, FUTURE_MS + i, 'FIELDS', 1, field], None)
      for key in ('ttl:packed', 'ttl:table') for i, field in enumerate('ab')),
    (['XNACK', 'stream', 'busy', 'FAIL', 'IDS', 1, '5-4'], None),
    (['FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() end)"],
     'lacks the function library "lib"'),
    (['VADD', 'vectors', 'VALUES', 2, 1, 2, 'e'], '0 vectors lacks a value of the module type "vectorset"'),
    (['ARINSERT', 'array', 'a', 1, 3.5, LONG], '0 array lacks a value of the type array'),
    (['XADD', 'stream:once', 'IDMP', 'p', 'i', '*', 'f', 'v'], '0 stream:once lacks the idempotency records of XADD IDMP'),
]


def as_dict(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def shown(text):
    return text if len(text) <= 24 else f'{text[-8:]}({len(text)})'


def stream_lines(call, key):
    info = as_dict(call('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0))
    for i, (entry_id, strings) in enumerate(info['entries']):
        yield f'entry {i} {entry_id} {" ".join(strings)}'
    yield (f'info {info["length"]} {info["last-generated-id"]} {info.get("max-deleted-entry-id", "0-0")} '
           f'{info.get("entries-added", info["length"])}')
    for group in map(as_dict, info['groups']):
        name, read = group['name'], group.get('entries-read')
        yield f'group {name} {group["last-delivered-id"]} {-1 if read is None else read}'
        for c in map(as_dict, group['consumers']):
            yield f'consumer {name} {c["name"]} {c["seen-time"]} {c.get("active-time", c["seen-time"])}'
        if any(not owner for _, owner, _, _ in group['pending']):
            yield f'consumer {name} (unowned) 0 -1'
        for entry_id, owner, time, count in group['pending']:
            yield f'pending {name} {owner or "(unowned)"} {entry_id} {time} {count}'


def key_lines(call, key):
    kind = call('TYPE', key)
    if kind == 'string':
        yield f'item 0 <{shown(call("GET", key))}>'
    elif kind == 'list':
        yield from (f'item {i} <{shown(item)}>' for i, item in enumerate(call('LRANGE', key, 0, -1)))
    elif kind == 'set':
        yield from (f'<{shown(member)}>' for member in call('SMEMBERS', key))
    elif kind == 'zset':
        for member, score in as_dict(call('ZRANGE', key, 0, -1, 'WITHSCORES')).items():
            yield f'<{shown(member)}> {float(score):.17g}'
    elif kind == 'hash':
        for field, value in as_dict(call('HGETALL', key)).items():
            expires = 0
            with contextlib.suppress(redis.ResponseError):
                expires = max(0, *call('HPEXPIRETIME', key, 'FIELDS', 1, field))
            yield f'<{field}> <{shown(value)}> {expires}'
    elif kind == 'stream':
        yield from stream_lines(call, key)
    else:
        return
    yield f'{kind} {FUTURE_MS if call("TTL", key) > 0 else 0}'


def fill(call):
    """Creates the keys, and yields the expected lines."""
    for command in COMMON:
        call(*command)
    for command, line in OPTIONAL:
        with contextlib.suppress(redis.ResponseError):
            call(*command)
            yield from [line] if line else []
    for database in (0, 3):
        call('SELECT', database)
        yield from (f'{database} {key} {line}' for key in call('KEYS', '*') for line in key_lines(call, key))


def main(server, name):
    options = ['--port', '0', '--unixsocket', 'socket', '--stream-node-max-entries', '4', '--list-compress-depth', '1',
               '--maxmemory-policy', 'allkeys-lfu' if 'valkey' in name else 'allkeys-lru']
    with (tempfile.TemporaryDirectory() as directory,
          subprocess.Popen([pathlib.Path(server).absolute(), *options], cwd=directory, stdout=subprocess.PIPE) as process):
        try:
            next(line for line in process.stdout if b'ready to accept' in line.lower())
            client = redis.Redis(unix_socket_path=f'{directory}/socket', decode_responses=True)
            client.response_callbacks.clear()
            (FILES / f'{name}.txt').write_text(''.join(f'{line}\n' for line in sorted(fill(client.execute_command))))
            client.save()
            shutil.copyfile(f'{directory}/dump.rdb', FILES / f'{name}.rdb')
        finally:
            process.kill()


if __name__ == '__main__':
    main(*sys.argv[1:])
