"""Uses Django's cache through django-redis, set up as in its README, including its locks, key patterns and TTLs."""
import time

from django.conf import settings
from django_redis.exceptions import ConnectionInterrupted
from redis.exceptions import RedisError

from repeat import OWN, URL, repeat

settings.configure(CACHES={'default': {
    'BACKEND': 'django_redis.cache.RedisCache',
    'LOCATION': URL,
    'OPTIONS': {'CLIENT_CLASS': 'django_redis.client.DefaultClient'},
}})

from django.core.cache import cache  # noqa: E402 it reads the settings


def job(name):
    ann, bob, visits, new = names = [f'{who}:{name}' for who in ('ann', 'bob', 'visits', 'new')]
    cache.set(f'{name}:brief', 'x', timeout=0.2)
    cache.set(ann, {'age': 41, 'tags': ('a', 'ü')}, timeout=600)
    cache.set_many({bob: 7, visits: 1}, timeout=600)
    assert cache.get(ann) == {'age': 41, 'tags': ('a', 'ü')}
    assert cache.get_many([bob, visits, 'nobody']) == {bob: 7, visits: 1}
    assert not cache.add(ann, 'another') and cache.get_or_set(new, lambda: 'made') == 'made'
    assert cache.incr(f'hits:{name}:', 3, ignore_key_check=True) == 3, 'only a script does that'
    assert cache.incr(visits) == 2 and cache.decr(visits, 5) == -3 and 500 < cache.ttl(visits) <= 600
    assert cache.touch(bob, 60) and cache.ttl(bob) <= 60 and cache.persist(bob) and cache.ttl(bob) is None
    with cache.lock(f'lock:{name}', timeout=60):
        assert not cache.lock(f'lock:{name}', timeout=60).acquire(blocking=False)
    assert sorted(cache.iter_keys(f'*{name}')) == sorted(names)
    cache.delete_many([ann, bob])
    assert cache.delete_pattern(f'*{name}') == 2 and cache.get(visits) is None
    while cache.get(f'{name}:brief') is not None:
        time.sleep(0.02)
    assert cache.get(f'kept:{OWN}') == 'first'
    return 'read back, one by one and together, counted, locked, found by pattern, deleted, over in time, kept'


cache.set(f'kept:{OWN}', 'first', timeout=None)
repeat(job, (RedisError, ConnectionInterrupted))
