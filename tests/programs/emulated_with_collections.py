"""Emulates the commands of Redisson (Java), asynq (Go) and Spring Session (Java).

The libraries themselves are available from neither Debian nor npm, and are not run. The scripts here are our own. They
have the shape of the libraries' scripts: the same commands, the same kinds of key names, and the same undeclared keys.
"""
import contextlib
import time

import redis
from redis.exceptions import RedisError, ResponseError

from repeat import URL, repeat

r = redis.Redis.from_url(URL, decode_responses=True)


def script(text):
    """Returns a function that takes a list of keys and then the arguments."""
    registered = r.register_script(text)
    return lambda keys, *arguments: registered(keys, arguments)


# A reentrant lock is a hash that counts the acquisitions of its owner. A refusal returns the remaining time.
lock = script('''
    local name, lease, owner = KEYS[1], ARGV[1], ARGV[2]
    local held_by_another = redis.call('exists', name) == 1 and redis.call('hexists', name, owner) == 0
    if held_by_another then return redis.call('pttl', name) end
    redis.call('hincrby', name, owner, 1)
    redis.call('pexpire', name, lease)
''')
# The name of the publishing command is an argument, because Redisson chooses between PUBLISH and SPUBLISH.
unlock = script('''
    local name, channel, owner, publish = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
    if redis.call('hexists', name, owner) == 0 then return -1 end
    local count = redis.call('hincrby', name, owner, -1)
    if count == 0 then
        redis.call('del', name)
        redis.call(publish, channel, 0)
    end
    return count
''')
renew = script('''
    local renewed = {}
    for i, name in ipairs(KEYS) do
        renewed[i] = redis.call('hexists', name, ARGV[2]) == 1 and redis.call('pexpire', name, ARGV[1]) or 0
    end
    return renewed
''')
# Each reader has a timeout key that is not in KEYS.
read_lock = script('''
    local name, prefix, lease, owner = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
    if redis.call('hget', name, 'mode') == 'write' then return 0 end
    redis.call('hset', name, 'mode', 'read')
    redis.call('set', prefix .. ':' .. redis.call('hincrby', name, owner, 1), 1, 'px', lease)
    redis.call('pexpire', name, lease)
    return redis.call('hlen', name) - 1
''')
# The waiters of a fair lock are in a list, and their deadlines in a sorted set.
fair_lock = script('''
    local name, waiters, deadlines, owner = KEYS[1], KEYS[2], KEYS[3], ARGV[1]
    local first = redis.call('lindex', waiters, 0)
    if redis.call('exists', name) == 1 or (first and first ~= owner) then
        if redis.call('zadd', deadlines, ARGV[2], owner) == 1 then redis.call('rpush', waiters, owner) end
        return 0
    end
    redis.call('lpop', waiters)
    redis.call('zrem', deadlines, owner)
    for _, other in ipairs(redis.call('zrange', deadlines, 0, -1)) do redis.call('zincrby', deadlines, -1000, other) end
    return redis.call('hset', name, owner, 1)
''')
# A permit or a rate limiter's grant is a packed member of a sorted set, whose score is the time when it ends.
take_permit = script('''
    local free, taken, now = KEYS[1], KEYS[2], ARGV[1]
    local expired = redis.call('zrangebyscore', taken, 0, now)
    for _, permit in ipairs(expired) do redis.call('incrby', free, (select(2, struct.unpack('Bc0I', permit)))) end
    if #expired > 0 then redis.call('zrem', taken, unpack(expired)) end
    if tonumber(redis.call('get', free)) < 1 then return -1 end
    redis.call('zadd', taken, now + 100, struct.pack('Bc0I', #ARGV[2], ARGV[2], 1))
    return redis.call('decrby', free, 1)
''')


@contextlib.contextmanager
def subscription(*channels, patterns=()):
    """Yields a function that waits for a message with this channel and text."""
    def wait_for(channel, text):
        for message in subscriber.listen():
            if (message['channel'], message['data']) == (channel, text):
                return

    with r.pubsub() as subscriber:
        subscriber.subscribe(*channels)
        if patterns:
            subscriber.psubscribe(*patterns)
        for _ in (*channels, *patterns):
            assert next(subscriber.listen())['type'].endswith('subscribe')
        yield wait_for


def redisson(name):
    assert r.wait(0, 0) >= 0 and {'connected_slaves', 'aof_enabled'} <= set(r.info('all'))
    try:
        assert len(r.execute_command('WAITAOF', 0, 0, 0)) == 2
    except ResponseError as error:  # Redisson does without WAITAOF if the error begins like this.
        assert str(error).startswith("unknown command 'WAITAOF'")
    assert r.execute_command('PUBSUB', 'SHARDNUMSUB') == []
    channel = f'redisson_lock__channel:{{{name}}}'
    assert [lock([name], 30_000, 'ann') for _ in range(2)] == [None, None] and 0 < lock([name], 30_000, 'bob') <= 30_000
    assert renew([name, f'other:{name}'], 600_000, 'ann') == [1, 0] and r.pttl(name) > 30_000
    with subscription(channel) as wait_for:
        assert [unlock([name, channel], owner, 'PUBLISH') for owner in ('bob', 'ann', 'ann')] == [-1, 1, 0]
        wait_for(channel, '0')
    assert lock([name], 30_000, 'bob') is None and unlock([name, channel], 'bob', 'SPUBLISH') == 0

    assert [read_lock([name, f'{{{name}}}:{owner}:rwlock_timeout'], 30_000, owner) for owner in ('ann', 'bob')] == [1, 2]
    assert r.pttl(f'{{{name}}}:bob:rwlock_timeout:1') > 0 and sorted(r.hkeys(name)) == ['ann', 'bob', 'mode']

    fair = [name, f'redisson_lock_queue:{{{name}}}', f'redisson_lock_timeout:{{{name}}}']
    assert [fair_lock(fair, owner, 5000) for owner in ('carl', 'dora', 'carl')] == [0, 0, 0] and r.delete(name) == 1
    assert [fair_lock(fair, owner, 5000) for owner in ('dora', 'carl')] == [0, 1] and r.zscore(fair[2], 'dora') == 4000

    permits = [f'permits:{name}', f'{{permits:{name}}}:timeout']
    r.set(permits[0], 2)
    assert [take_permit(permits, now, f'id{now}') for now in (0, 50, 60, 100)] == [1, 0, -1, 0]


# In asynq's scripts, the keys of tasks are built from a prefix in ARGV.
enqueue = script('''
    local task, pending = KEYS[1], KEYS[2]
    if redis.call('EXISTS', task) == 1 then return 0 end
    redis.call('HSET', task, 'msg', ARGV[2], 'state', 'pending')
    return redis.call('LPUSH', pending, ARGV[1])
''')
dequeue = script('''
    local id = redis.call('RPOPLPUSH', KEYS[1], KEYS[2])
    if not id then return nil end
    redis.call('ZADD', KEYS[3], ARGV[2], id)
    redis.call('HSET', ARGV[1] .. id, 'state', 'active')
    return redis.call('HGET', ARGV[1] .. id, 'msg')
''')
finish = script('''
    local active, lease, destination, counter, id = KEYS[1], KEYS[2], KEYS[3], KEYS[4], ARGV[1]
    if redis.call('LREM', active, 0, id) + redis.call('ZREM', lease, id) < 2 then return redis.error_reply('NOT FOUND') end
    redis.call('ZADD', destination, ARGV[2], id)
    if redis.call('INCR', counter) == 1 then redis.call('EXPIREAT', counter, ARGV[3]) end
    return redis.status_reply('OK')
''')
forward = script('''
    local due = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[2], 'LIMIT', 0, 100)
    for _, id in ipairs(due) do
        redis.call('ZREM', KEYS[1], id)
        redis.call('HSET', ARGV[1] .. id, 'state', 'pending')
        redis.call('LPUSH', KEYS[2], id)
    end
    return #due
''')
trim_archive = script('''
    local old = redis.call('ZRANGE', KEYS[1], '-inf', ARGV[2], 'BYSCORE')
    for _, id in ipairs(old) do redis.call('DEL', ARGV[1] .. id) end
    return redis.call('ZREM', KEYS[1], unpack(old))
''')
memory_usage = script("return redis.call('MEMORY', 'USAGE', ARGV[1] .. redis.call('LRANGE', KEYS[1], 0, 0)[1])")


def asynq(name):
    task, pending, active, lease, retry, archived, failed = (
        f'asynq:{{{name}}}:{part}' for part in ('t:', 'pending', 'active', 'lease', 'retry', 'archived', 'failed'))
    tomorrow = int(time.time()) + 86400
    assert r.sadd('asynq:queues', name) == 1 and r.sismember('asynq:queues', name)
    assert [enqueue([task + each, pending], each, f'task {each}') for each in 'aba'] == [1, 2, 0]
    assert memory_usage([pending], task) > 0
    assert [dequeue([pending, active, lease], task, 30) for _ in range(3)] == ['task a', 'task b', None]
    assert finish([active, lease, retry, failed], 'a', 100, tomorrow) == 'OK' and r.ttl(failed) > 0
    assert error_of(finish, [active, lease, retry, failed], 'a', 100, tomorrow) == 'NOT FOUND'
    assert [forward([retry, pending], task, now) for now in (99, 100)] == [0, 1] and r.hget(task + 'a', 'state') == 'pending'
    assert finish([active, lease, archived, failed], 'b', 0, tomorrow) == 'OK'
    assert r.zadd(archived, {f'old{n}': n for n in range(2000)}) == 2000
    assert trim_archive([archived], task, 2000) == 2001 and r.exists(archived, task + 'b') == 0
    with subscription('asynq:cancel') as wait_for:
        r.publish('asynq:cancel', name)
        wait_for('asynq:cancel', name)


def error_of(call, *arguments):
    """Returns the text of the error reply. An error that means "no leader" is raised, so that the round is repeated."""
    try:
        return call(*arguments)
    except ResponseError as error:
        if str(error).startswith(('NOQUORUM', 'NOREPLICAS', 'UNCERTAIN', 'BUSY')):
            raise
        return str(error)


def spring_session(name):
    """Emulates RedisIndexedSessionRepository, which sends all that the default repository sends, and more."""
    flags = r.config_get('notify-keyspace-events')['notify-keyspace-events']
    assert set('Egx') <= set(flags) or r.config_set('notify-keyspace-events', flags + 'Egx')
    old, new, expires, index = (f'spring:session:{part}:{name}' for part in ('sessions:old', 'sessions:new', 'sessions:expires', 'index'))
    created, deleted, expired = f'spring:session:event:0:created:{name}', '__keyevent@0__:del', '__keyevent@0__:expired'
    with subscription(deleted, expired, patterns=['spring:session:event:0:created:*']) as wait_for:
        session = {'creationTime': '1', 'maxInactiveInterval': '1800', 'sessionAttr:user': 'ann'}
        assert r.execute_command('HMSET', old, *(word for pair in session.items() for word in pair))
        assert r.pexpireat(old, int(time.time() + 1800) * 1000) and r.sadd(index, old) == 1
        r.publish(created, 'attributes')
        wait_for(created, 'attributes')

        assert r.rename(old, new) and r.hgetall(new) == session and r.ttl(new) > 0 and not r.exists(old)
        assert error_of(r.rename, old, new).startswith('no such key')
        assert r.srem(index, old) == 1 and r.sadd(index, new) == 1 and r.smembers(index) == {new}

        assert r.append(expires, '') == 0 and r.pexpire(expires, 50)
        wait_for(expired, expires)
        assert r.persist(new) and r.delete(new) == 1
        wait_for(deleted, new)


def job(name):
    for each in (redisson, asynq, spring_session):
        each(f'{each.__name__}:{name}')
    return 'Redisson, asynq, Spring Session'


repeat(job, RedisError)
