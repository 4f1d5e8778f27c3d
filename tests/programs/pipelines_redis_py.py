"""Uses redis-py pipelines, which are transactions by default, on keys without hash tags.

Transfers between two accounts must preserve the total balance.
"""
import redis

from repeat import OWN, URL, repeat

r = redis.Redis.from_url(URL, decode_responses=True)
ANN, BOB = f'ann:{OWN}', f'bob:{OWN}'


def pay(pipe):
    left = int(pipe.get(ANN)) - 1
    pipe.multi()
    pipe.set(ANN, left)
    pipe.incr(BOB)


def job(name):
    order, visits = f'order:{name}', f'visits:{name}'
    with r.pipeline() as pipe:
        pipe.set(order, 'paid', ex=600).incr(visits).expire(visits, 600).get(order).exists(order, visits)
        assert pipe.execute() == [True, 1, True, 'paid', 2]
    with r.pipeline(transaction=False) as pipe:
        for _ in range(100):
            pipe.incr(visits)
        assert pipe.execute() == list(range(2, 102))
    r.transaction(pay, ANN, BOB)
    r.pipeline().decr(ANN).incr(BOB).execute()
    assert sum(map(int, r.pipeline().mget(ANN, BOB).execute()[0])) == 100
    return 'whole, in order, watched, and no money lost'


r.pipeline().set(ANN, 100).set(BOB, 0).execute()
repeat(job, redis.RedisError)
