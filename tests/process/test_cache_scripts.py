"""Locks of Redis libraries as they are: redis-py's Lock and the scripts of redlock for Node.js, which are operations of their own here.

Any other script: test_eval.py."""
import hashlib

from harness import SLOW, Cluster, Skip, needs_raft, wait_for, wait_raised
from support.lock_scripts import if_owner, redis_py_scripts, redlock_scripts
from resp import RespError
from test_drivers import run

PYTHON_LOCK = '''
import redis, sys
tls = {"ssl": True, "ssl_ca_certs": sys.argv[3]} if sys.argv[3] else {}
r = redis.Redis(port=int(sys.argv[1]), **tls)
other = redis.Redis(port=int(sys.argv[2]), **tls)
lock = r.lock("lock:py", timeout=20)
assert lock.acquire(blocking=False)
assert not other.lock("lock:py", timeout=20).acquire(blocking=False)
assert lock.extend(40) and r.pttl("lock:py") > 40_000
assert lock.extend(30, replace_ttl=True) and r.pttl("lock:py") <= 30_000
assert lock.reacquire() and r.pttl("lock:py") <= 20_000
assert lock.owned()
lock.release()
assert other.lock("lock:py", timeout=20).acquire(blocking=False)
try:
    lock.local.token = b"mine"
    lock.release()
    raise SystemExit("released what it does not hold")
except redis.exceptions.LockError:
    pass
with r.lock("lock:with", timeout=5):
    assert other.get("lock:with")
assert other.get("lock:with") is None
print("ok")
'''


def error_of(client, *words):
    try:
        return client.cmd(*words)
    except RespError as e:
        return e.text


def test_redis_py_locks_run_unchanged():
    if run('/usr/bin/python3', '-c', 'import redis').returncode:
        raise Skip('python3-redis is not installed')
    with Cluster(3) as cluster:
        done = run('/usr/bin/python3', '-c', PYTHON_LOCK, cluster.nodes[0].resp, cluster.nodes[1].resp, cluster.nodes[0].env.get('TLS_CA', ''))
        assert done.returncode == 0 and 'ok' in done.stdout, done.stderr[-800:]


def test_redlock_scripts_do_what_they_say():
    redlock = redlock_scripts(5)
    with Cluster(3) as cluster, cluster.nodes[0].client() as one, cluster.nodes[2].client() as two:
        assert one.cmd('EVAL', redlock['acquire'], 1, 'r', 'token', 20_000) == 1
        assert two.cmd('EVAL', redlock['acquire'], 1, 'r', 'other', 20_000) == 0
        assert two.cmd('EVAL', redlock['extend'], 1, 'r', 'other', 60_000) == 0
        assert one.cmd('EVAL', redlock['extend'], 1, 'r', 'token', 60_000) == 1 and two.cmd('PTTL', 'r') > 20_000
        assert two.cmd('EVAL', redlock['release'], 1, 'r', 'other') == 0
        sha = hashlib.sha1(redlock['release'].encode()).hexdigest()
        assert two.cmd('EVALSHA', sha, 1, 'r', 'token') == 1 and one.cmd('GET', 'r') is None
        wait_raised(cluster)
        both = '{r}1', '{r}2'
        assert one.cmd('EVAL', redlock['acquire'], 2, *both, 'token', 20_000) == 2 and two.cmd('EVAL', redlock['acquire'], 2, *both, 'other', 20_000) == 0
        assert two.cmd('EVAL', redlock['extend'], 2, *both, 'token', 60_000) == 2 and one.cmd('PTTL', both[1]) > 20_000
        assert one.cmd('EVAL', redlock['release'], 2, *both, 'token') == 2 and two.cmd('EXISTS', *both) == 0
        assert one.cmd('EVAL', redlock['release'], 2, 'a', 'b', 'token') == 0, 'to give back, keys need not share a group'


def test_scripts_are_known_by_what_they_say():
    text = if_owner('del')
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        sha = hashlib.sha1(text.encode()).hexdigest()
        assert 'NOSCRIPT' in error_of(client, 'EVALSHA', sha, 1, 'k', 'v')
        assert client.cmd('SCRIPT', 'LOAD', text) == sha and client.cmd('SCRIPT', 'EXISTS', sha, 'f' * 40) == [1, 0]
        client.cmd('SET', 'k', 'v')
        assert client.cmd('EVALSHA', sha, 1, 'k', 'w') == 0 and client.cmd('EVALSHA', sha, 1, 'k', 'v') == 1
        assert 'Number of keys' in error_of(client, 'EVAL', text, 5, 'k')
        wait_raised(cluster)
        client.cmd('SET', 'k', 'v')
        assert client.cmd('EVAL', f'--[[\n{text}\n--]]', 1, 'k', 'v') is None and client.cmd('GET', 'k') == 'v', 'it does not say anything'
        assert 'arguments must be strings' in error_of(client, 'EVAL', text, 0), 'there is no KEYS[1]'


def test_every_known_script_is_recognised_by_its_digest():
    """Under write-back, a known script runs as a plain command. Only an error from Lua names the script's SHA."""
    needs_raft('write-back')
    known_by_sha = [*redis_py_scripts().values(), *redlock_scripts(5).values()]
    idioms = [if_owner('del'), if_owner('DEL', get='GET'), if_owner('pexpire', 'ARGV[2]')]
    with Cluster(1, env={'CACHE_WRITE_POLICY': 'back'}) as cluster, cluster.nodes[0].client() as client:
        def sha_of(text):
            return hashlib.sha1(text.encode()).hexdigest()

        def runs_as_lua(text):
            return any(sha_of(text) in str(error_of(client, 'EVAL', text, 1, key, 'token', 'no number', 0)) for key in ('list', 'missing'))

        wait_raised(cluster)
        client.cmd('RPUSH', 'list', 'element')
        assert client.cmd('SCRIPT', 'EXISTS', *map(sha_of, known_by_sha)) == [1] * 6
        for text in (*known_by_sha, *redlock_scripts(4).values(), *idioms):
            assert not runs_as_lua(text), text
            assert not runs_as_lua('-- a comment\n' + text.replace('"', "'").replace(' ', '\t ') + ';'), text
            assert runs_as_lua(f'local unused\n{text}'), text


def test_a_lock_renewed_by_value_and_not_by_another():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        client.cmd('SET', 'k', 'mine', 'PX', 5000)
        assert client.cmd('PEXPIRE', 'k', 60_000, 'IFEQ', 'other') == 0 and client.cmd('PTTL', 'k') <= 5000
        assert client.cmd('PEXPIRE', 'k', 60_000, 'IFEQ', 'mine') == 1 and client.cmd('PTTL', 'k') > 5000
        assert client.cmd('PEXPIRE', 'k', 60_000, 'IFEQ', 'mine', 'ADD') == 1 and client.cmd('PTTL', 'k') > 60_000
        for options in ((0, 'IFEQ', 'mine'), (-1, 'IFEQ', 'mine'), (-1, 'IFEQ', 'mine', 'ADD')):
            assert 'invalid expire' in error_of(client, 'PEXPIRE', 'k', *options)
        assert client.cmd('PEXPIRE', 'k', 0, 'IFEQ', 'mine', 'ADD') == 1
        assert client.cmd('GET', 'k') == 'mine', 'who names the value means to keep the key'
        assert client.cmd('DELEX', 'k', 'IFEQ', 'other') == 0 and client.cmd('DELEX', 'k', 'IFEQ', 'mine') == 1
        client.cmd('SET', 'short', 'mine', 'PX', int(200 * SLOW))
        wait_for('the key to go', lambda: client.cmd('GET', 'short') is None)
        assert client.cmd('PEXPIRE', 'short', 1000, 'IFEQ', 'mine') == 0
