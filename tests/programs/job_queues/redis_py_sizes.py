"""Runs one large action of a hand-written job queue with redis-py: python3 redis_py_sizes.py ACTION SIZE."""
import sys

from redis import Redis, ResponseError

from common import URL

FINISH = "return redis.call('HSET', KEYS[2], redis.call('LPOP', KEYS[1]), string.rep(ARGV[1], 40))"
redis = Redis.from_url(URL)


def take_stream(count):
    """Reads and deletes a stream with entries of 1 KB in one transaction."""
    entries = [(b'%d-1' % number, {b'job': b'%1000d' % number}) for number in range(count)]
    for entry_id, fields in entries:
        redis.xadd('jobs', fields, entry_id)
    redis.echo('prepared')
    assert redis.pipeline().xrange('jobs').delete('jobs').execute() == [entries, 1]


def full_memory(count):
    """Fills the memory, and then lets a script pop each job and store its result of 40 KB."""
    result = b'x' * 1000
    redis.rpush('jobs', *range(count))
    try:
        while True:
            redis.rpush('filler', result * 100)
    except ResponseError as error:
        assert 'memory' in str(error).lower(), error
    redis.echo('prepared')
    redis.eval(FINISH, 2, 'jobs', 'results', result)
    pipeline = redis.pipeline(transaction=False)
    for _ in range(count - 1):
        pipeline.eval(FINISH, 2, 'jobs', 'results', result)
    pipeline.execute()
    assert redis.llen('jobs') == 0 and sorted(map(int, redis.hkeys('results'))) == list(range(count))


globals()[sys.argv[1]](int(sys.argv[2]))
print('done')
