"""Emulates the commands of redsync (Go), redlock-rb (Ruby), walrus (Python) and Jedis (Java).

The libraries themselves are available from neither Debian nor npm. The scripts here are our own, and send the same commands.
"""
import hashlib
import uuid

import redis
from redis.exceptions import NoScriptError, RedisError

from repeat import OWN, URL, repeat

r = redis.Redis.from_url(URL, decode_responses=True)

RELEASE = '''
    local lock, caller = KEYS[1], ARGV[1]
    local owner = redis.call('GET', lock)
    if owner == false then return -1 end
    return owner == caller and redis.call('DEL', lock) or 0
'''
EXTEND = '''
    local lock, caller, lease = KEYS[1], ARGV[1], ARGV[2]
    return redis.call('GET', lock) == caller and redis.call('PEXPIRE', lock, lease) or 0
'''
TAKE = '''
    local lock, caller, lease = KEYS[1], ARGV[1], ARGV[2]
    local allowed = ARGV[3] == 'yes'
    if redis.call('exists', lock) == 1 then allowed = redis.call('get', lock) == caller end
    if allowed then return redis.call('set', lock, caller, 'PX', lease) end
'''
LEFT = '''
    local reply = {}
    for i, command in ipairs({'get', 'pttl'}) do reply[i] = redis.call(command, KEYS[1]) end
    return reply
'''
TAKE_NEW = '''
    local lock, caller, lease = KEYS[1], ARGV[1], tonumber(ARGV[2])
    if redis.call('setnx', lock, caller) == 0 then return 0 end
    return redis.call('pexpire', lock, lease)
'''


def script(text, key, *words, load=False):
    """Runs a script with EVALSHA. After NOSCRIPT it uses EVAL, or SCRIPT LOAD and EVALSHA if `load` is set."""
    sha = hashlib.sha1(text.encode()).hexdigest()
    try:
        return r.evalsha(sha, 1, key, *words)
    except NoScriptError:
        if load:
            assert r.script_load(text) == sha
            return r.evalsha(sha, 1, key, *words)
        return r.eval(text, 1, key, *words)


def redsync(lock):
    mine, other = uuid.uuid4().hex, uuid.uuid4().hex
    assert r.set(lock, mine, px=60_000, nx=True) and not r.set(lock, other, px=60_000, nx=True)
    assert script(EXTEND, lock, other, 600_000) == 0 and script(EXTEND, lock, mine, 600_000) == 1 and r.pttl(lock) > 60_000
    assert [script(RELEASE, lock, owner) for owner in (other, mine, mine)] == [0, 1, -1]


def redlock_rb(lock):
    assert script(TAKE, lock, 'mine', 60_000, 'no', load=True) is None
    assert script(TAKE, lock, 'mine', 60_000, 'yes', load=True) == 'OK' and script(TAKE, lock, 'other', 60_000, 'yes') is None
    assert script(TAKE, lock, 'mine', 600_000, 'no') == 'OK'
    held, left = script(LEFT, lock, load=True)
    assert held == 'mine' and left > 60_000
    assert script(RELEASE, lock, 'mine') == 1 and script(LEFT, lock) == [None, -2]


def walrus(name):
    assert [script(TAKE_NEW, name, owner, 60_000, load=True) for owner in ('mine', 'other')] == [1, 0] and 0 < r.pttl(name) <= 60_000
    assert r.setex(f'cache:{name}', 600, 'value') and r.get(f'cache:{name}') == 'value'
    stream = f'stream:{name}'
    assert r.xgroup_create(stream, 'readers', id='0-0', mkstream=True)
    ids = [r.xadd(stream, {'page': page}) for page in ('/index', '/about')]
    [[_, entries]] = r.xreadgroup('readers', 'ann', {stream: '>'}, count=10)
    assert entries == [(ids[0], {'page': '/index'}), (ids[1], {'page': '/about'})]
    assert r.xack(stream, 'readers', *ids) == 2 and r.xpending(stream, 'readers')['pending'] == 0
    walrus_consumer_group(f'orders:{name}', f'payments:{name}')


def walrus_consumer_group(*streams):
    """Emulates walrus' ConsumerGroup.create() and read() on several streams."""
    for stream in streams:
        if not r.exists(stream):
            r.xdel(stream, r.xadd(stream, {'': ''}, id='0-1'))
        assert r.type(stream) == 'stream' and r.xgroup_create(stream, 'readers', id='0-0')
    ids = [r.xadd(stream, {'of': stream}) for stream in streams]
    got = dict(r.xreadgroup('readers', 'ann', {stream: '>' for stream in streams}, count=10, block=1000))
    while len(got) < len(streams):  # A slow stream's entry arrives with a later read.
        got.update(r.xreadgroup('readers', 'ann', {stream: '>' for stream in streams}, count=10, block=1000))
    assert got == {stream: [(i, {'of': stream})] for stream, i in zip(streams, ids)}
    assert r.delete(*streams) == 2 and r.exists(*streams) == 0


def jedis(name):
    """Emulates Jedis' Pipeline and Transaction, which send all commands before they read any reply."""
    order, visits = f'order:{name}', f'visits:{name}'
    connection = redis.Connection(**r.connection_pool.connection_kwargs)
    try:
        commands = [('SET', order, 'new'), ('INCR', visits), ('MULTI',), ('SET', order, 'paid'), ('INCR', visits), ('GET', order), ('EXEC',), ('GET', visits)]
        connection.send_packed_command(connection.pack_commands(commands))
        answers = [connection.read_response() for _ in commands]
        assert answers == ['OK', 1, 'OK', 'QUEUED', 'QUEUED', 'QUEUED', ['OK', 2, 'paid'], '2'], answers
    finally:
        connection.disconnect()


def job(name):
    for each in (redsync, redlock_rb, walrus, jedis):
        each(f'{each.__name__}:{name}')
    assert script(TAKE, f'kept:{OWN}', 'other', 60_000, 'yes') is None
    return 'redsync, redlock-rb, walrus, Jedis'


assert script(TAKE, f'kept:{OWN}', 'mine', 600_000, 'yes') == 'OK'
repeat(job, RedisError)
