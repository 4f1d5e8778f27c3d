"""Tests EVAL and related commands: first against a real Redis, then for behaviour that is specific to a cluster."""
import hashlib
import threading

from harness import HEAVY, MEMORY_SLACK, PBFT, SLOW, Cluster, Skip, acquire, needs_raft, retry, wait_for, wait_raised
from resp import RespError, as_map, encode, text
from streams_compare import Redis
from support.lock_scripts import if_owner
from test_cache import Bytes
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True, beside=True)


# Each line is `script @ keys @ arguments`, with one letter per key. The scripts run in order on the same keys.
SAME = [line.split(' @ ') for line in r'''
return redis.call('SET', KEYS[1], ARGV[1]) @ a @ 10
return redis.call('GET', KEYS[1]) @ a @
return {redis.call('INCRBY', KEYS[1], ARGV[1]), redis.call('GET', KEYS[1])} @ a @ 5
return redis.call('GET', KEYS[1]) @ b @
return {1, 2, nil, 4} @ @
return {ok = 'fine'} @ @
return {err = 'MYWORD is wrong'} @ @
return redis.error_reply('MYWORD is wrong') @ @
return redis.status_reply('GOOD') @ @
return 3.99 @ @
return -3.99 @ @
return true @ @
return false @ @
return 'text' @ @
return nil @ @
return @ @
return {KEYS, ARGV, #KEYS, #ARGV} @ abc @ x y
return redis.call('MSET', KEYS[1], 1, KEYS[2], 2) @ ab @
return redis.call('MGET', unpack(KEYS)) @ abc @
return redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[3]) @ abc @
return redis.call('DEL', KEYS[1], KEYS[2]) @ ab @
return redis.call('SETNX', KEYS[1], 'x') @ a @
return redis.call('TYPE', KEYS[1]) @ a @
return redis.call('TYPE', KEYS[1])['ok'] @ a @
return redis.call('INCR', KEYS[1]) @ a @
return redis.pcall('INCR', KEYS[1])['err'] @ a @
local r = redis.pcall('INCR', KEYS[1]) if r.err then return redis.call('SET', KEYS[1], 1) end return r @ a @
return redis.call('SET', KEYS[1], 'v', 'PX', 100000, 'NX') @ b @
local left = redis.call('PTTL', KEYS[1]) return left > 90000 and left <= 100000 @ b @
return redis.call('EXPIRE', KEYS[1], 100) @ b @
return redis.call('RENAME', KEYS[1], KEYS[2]) @ bc @
return redis.call('COPY', KEYS[1], KEYS[2], 'REPLACE') @ ca @
return redis.call('MSETNX', KEYS[1], 1, KEYS[2], 2) @ ab @
return redis.call('SET', KEYS[1], cjson.encode({a = 1, b = {1, 2, 3}, c = 'x'}) ~= nil and 'j') @ a @
return cjson.decode(ARGV[1]).deep[2].x @ @ {"deep":[1,{"x":"yes"}]}
return cjson.encode({1, 2, 'three', {}, cjson.null}) @ @
return bit.band(0xff, 0x0f) + bit.lshift(1, 4) @ @
return struct.pack('>I4s', 7, 'abc') @ @
return {struct.unpack('>I2I2', '\0\1\0\2')} @ @
return cmsgpack.unpack(cmsgpack.pack({1, 'two', {x = 3.5}}))[2] @ @
return redis.sha1hex('') @ @
return string.format('%05d %s %.3f %q', 42, 'x', 1.5, 'a"b') @ @
return {string.find('hello world', 'o (w)'), string.gsub('hello', 'l+', 'L'), string.match('k=v', '(%w+)=(%w+)')} @ @
return tostring(2^53) .. ' ' .. tostring(0.1) .. ' ' .. 10 / 2 @ @
return tonumber('0x10') + tonumber('10', 2) @ @
return #redis.call('TIME') @ @
return undefined_name @ @
x = 1 @ @
return redis.call('NOSUCH', KEYS[1]) @ a @
return redis.call('GET') @ a @
return redis.call('GET', KEYS[1], 'more') @ a @
return redis.call('SET', KEYS[1], 'v', 'XY') @ a @
return redis.call() @ @
return redis.call('GET', {}) @ @
error('of my own') @ @
error({err = 'MYWORD as a table'}) @ @
return redis.call('SET', KEYS[1], 1.5) @ a @
return redis.call('GET', KEYS[1]) @ a @
return redis.call('SET', KEYS[1], 10000000000000000000) @ a @
return redis.call('GET', KEYS[1]) @ a @
local t = {} for i = 1, 1000 do t[i] = i end return #t @ @
local s = 0 for i = 1, #ARGV do s = s + ARGV[i] end return s @ @ 1 2 3 4
return {redis.call('GET', KEYS[1]), {err = 'INNER wrong'}, {ok = 'inner'}} @ a @
if then @ @
return math.floor(2.7) + math.max(1, 5, 3) + math.min(4, 2) + math.abs(-1) @ @
return table.concat({1, 2, 3}, ',') .. select('#', 1, nil, 3) @ @
local t = {3, 1, 2} table.sort(t, function(a, b) return a > b end) return t @ @
return pcall(function() error('caught') end) @ @
return {type(redis), type(KEYS), type(io), type(require), type(print)} @ @
'''.strip().split('\n')]


def refused(why, call, *words):
    try:
        answer = call(*words)
    except RespError as error:
        assert why in error.text, f'refused with {error.text!r}, not with {why!r}'
        return
    raise AssertionError(f'{words!r:.200} was answered {answer!r:.80}')


def answers(node):
    try:
        return node.client().cmd('PING')
    except OSError:
        return False


def eval_words(script, keys, args):
    return ['EVAL', script, len(keys), *(f'{{t}}{key}' for key in keys), *args]


def same_as_redis(proto):
    with Redis() as redis, Cluster(3) as cluster:
        wait_raised(cluster)
        theirs = Bytes(redis.port, proto=proto, timeout=20 * SLOW)
        ours = [Bytes(node.resp, proto=proto, timeout=20 * SLOW) for node in cluster.nodes]
        different = []
        for at, (script, keys, *args) in enumerate(SAME):
            raw = encode(*eval_words(script, keys.replace('@', '').strip(), args[0].split() if args else []))
            said = []
            for client in (theirs, ours[at % 3]):
                client.send(raw)
                said.append(client.raw_value())
            # Unlike Redis, Synaxis names an unknown command.
            if said[0].replace(b'called from script', b"called from script: 'NOSUCH'") != said[1]:
                different.append(f'{script}\n  Redis:   {said[0]}\n  Synaxis: {said[1]}')
        assert not different, f'{len(different)} scripts\n' + '\n'.join(different)


def test_scripts_as_redis_resp2():
    same_as_redis(2)


def test_scripts_as_redis_resp3():
    same_as_redis(3)


@traits(tier='full')
def test_a_script_is_atomic_on_all_nodes():
    """Scripts on all nodes transfer money. A reading script always sees the full total, even while a leader dies."""
    move = "redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1]) return redis.call('INCR', KEYS[3])"
    look = "return redis.call('GET', KEYS[1]) + redis.call('GET', KEYS[2])"
    with Cluster(3, env={'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            retry(client.cmd, 'MSET', '{b}1', 500, '{b}2', 500, '{b}n', 0)
        going, failed, done = True, [], [0, 0, 0]

        def work(at):
            node = cluster.nodes[at]
            while going:
                try:
                    with node.client(timeout=10) as client:
                        while going:
                            client.cmd('EVAL', move, 3, '{b}1', '{b}2', '{b}n', at + 1)
                            done[at] += 1
                            if client.cmd('EVAL', look, 2, '{b}1', '{b}2') != 1000:
                                failed.append('a look saw half of a script')
                except (RespError, OSError):
                    pass

        threads = [threading.Thread(target=work, args=(at,), daemon=True) for at in range(3)]
        for thread in threads:
            thread.start()
        wait_for('scripts of all clients', lambda: min(done) > 20)
        leader = cluster.nodes[0] if PBFT else cluster.leader()
        leader.kill()
        before = list(done)
        wait_for('scripts to go on', lambda: sum(done[at] > before[at] + 20 for at in range(3)) >= 2)
        leader.start()
        wait_for('scripts at all nodes', lambda: min(now - was for now, was in zip(done, before)) > 20)
        going = False
        for thread in threads:
            thread.join()
        assert not failed, failed[0]
        with cluster.nodes[0].client() as client:
            count = int(retry(client.cmd, 'GET', '{b}n'))
            assert count >= sum(done), f'{sum(done)} scripts were acknowledged, {count} are there'


def test_errors_of_script_commands():
    with Cluster(1) as cluster, cluster.nodes[0].client() as one:
        wait_raised(cluster)
        refused('ERR Error compiling script', one.cmd, 'SCRIPT', 'LOAD', 'if then')
        refused('ERR Error compiling script', one.cmd, 'EVAL', 'if then', 0)
        assert one.cmd('SCRIPT', 'EXISTS', hashlib.sha1(b'if then').hexdigest()) == [0]
        refused('NOTBUSY', one.cmd, 'SCRIPT', 'KILL')
        for words in (('FUNCTION', 'LIST'), ('FCALL', 'f', 0)):
            refused('EVAL', one.cmd, *words)


@traits(tier='full')
def test_what_a_script_may_not_do():
    with Cluster(3, {**HEAVY, 'WORK_CEILING': '20ms'}, sharded=True) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('SET', 'k', 1)
        if not PBFT:  # PBFT has only one group.
            refused('CROSSGROUP', client.cmd, 'EVAL', 'return 1', 4, 'a', 'b', 'c', 'd')
        refused('read-only', client.cmd, 'EVAL_RO', "return redis.call('SET', KEYS[1], 2)", 1, 'k')
        refused('read-only', client.cmd, 'EVAL_RO', "return redis.call('SET', KEYS[1], 2, 'FOO')", 1, 'k')
        refused('read-only', client.cmd, 'EVAL_RO', "return redis.call('COPY', KEYS[1], KEYS[1], 'FOO')", 1, 'k')
        refused('Wrong number', client.cmd, 'EVAL_RO', "return redis.call('SET', KEYS[1])", 1, 'k')
        assert client.cmd('EVAL_RO', "return redis.call('GET', KEYS[1])", 1, 'k') == '1'
        for words, why in ((('x', 'k'), 'not an integer'), (('-1', 'k'), 'negative'), (('2', 'k'), 'greater than')):
            refused(why, client.cmd, 'EVAL', 'return 1', *words)
        for endless in ('while true do end', "local s = 'x' while true do s = s .. s end", "return string.rep('x', 1e9)",
                        "return ('a'):rep(300):find(('a?'):rep(300) .. ('a'):rep(300))", 'local t = {} t[1] = t return cjson.encode(t)',
                        'local function f() return f() + 1 end return f()'):
            refused('ERR', client.cmd, 'EVAL', endless, 0)
        assert client.cmd('GET', 'k') == '1'


@traits(tier='full')
def test_long_values_count_as_work():
    """Commands on a 1 MB value count towards the work limit by its size. A million of them would take minutes."""
    with Cluster(1, env={'WORK_CEILING': '20ms'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('SET', 'k', 'x' * 1000000)
        for command in ("'SETBIT', KEYS[1], i, 1", "'BITCOUNT', KEYS[1]", "'COPY', KEYS[1], KEYS[2], 'REPLACE'", "'STRLEN', KEYS[1]"):
            refused('more work', client.cmd, 'EVAL', f"for i = 1, 1e6 do redis.call({command}) end", 2, 'k', '{k}2')


def test_scripts_need_no_more_memory_than_they_have():
    """Scripts work under a data size limit. As without overcommit, even untouched reservations count against it."""
    if MEMORY_SLACK > 1:
        raise Skip('sanitizers reserve terabytes')
    with Cluster(1, wrapper=['prlimit', f'--data={512 * 1024 * 1024}']) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        assert client.cmd('EVAL', 'return 1', 0) == 1


def test_users_have_no_more_rights_in_scripts():
    with Cluster(1) as cluster, cluster.nodes[0].client() as admin, cluster.nodes[0].client() as user:
        wait_raised(cluster)
        admin.cmd('ACL', 'SETUSER', 'reader', 'on', '>pw', '~r:*', '+eval', '+get')
        user.cmd('AUTH', 'reader', 'pw')
        admin.cmd('SET', 'r:1', 'v')
        assert user.cmd('EVAL', "return redis.call('GET', KEYS[1])", 1, 'r:1') == 'v'
        refused("can't run this command", user.cmd, 'EVAL', "return redis.call('SET', KEYS[1], 1)", 1, 'r:1')
        refused("can't run this command", user.cmd, 'EVAL', if_owner('del'), 1, 'r:1', 'v')
        refused('NOPERM', user.cmd, 'EVAL', 'return 1', 1, 'other')
        assert admin.cmd('GET', 'r:1') == 'v'


def test_each_selector_has_names_of_its_own_in_scripts():
    """A script cannot combine one ACL selector's keys with another selector's commands."""
    get, put = "return redis.call('GET', KEYS[1])", "return redis.call('SET', KEYS[1], 1)"
    with Cluster(1) as cluster, cluster.nodes[0].client() as admin, cluster.nodes[0].client() as user:
        wait_raised(cluster)
        admin.cmd('ACL', 'SETUSER', 'both', 'on', '>pw', '~r:*', '+eval', '+get', '+select', '(~w:* +eval +set)')
        user.cmd('AUTH', 'both', 'pw')
        assert user.cmd('EVAL', get, 1, 'r:1') is None and user.cmd('EVAL', put, 1, 'w:1') == 'OK'
        refused("can't access at least one of the keys", user.cmd, 'EVAL', put, 1, 'r:1')
        refused("can't access at least one of the keys", user.cmd, 'EVAL', get, 1, 'w:1')
        refused("can't run this command", user.cmd, 'EVAL', "return redis.call('OBJECT', 'ENCODING', KEYS[1])", 1, 'w:1')
        user.cmd('SELECT', 2)
        assert user.cmd('EVAL', put, 1, 'w:1') == 'OK'
        refused("can't access at least one of the keys", user.cmd, 'EVAL', put, 1, 'r:1')


def test_a_node_without_a_cluster():
    with Cluster(3, env={'REQUEST_TIMEOUT': '300ms'}, start=False) as cluster:
        node = cluster.nodes[0].start()
        wait_for('it to listen', lambda: answers(node))
        with node.client() as client:
            for words in (('EVAL', 'return 1', 0), ('EVAL_RO', "return redis.call('GET', KEYS[1])", 1, 'k')):
                refused('NOREPLICAS', client.cmd, *words)
            refused('NOREPLICAS', client.cmd, 'SCRIPT', 'LOAD', 'return 1')  # The node does not know the users yet.
            assert client.cmd('PING') == 'PONG'


def test_untagged_names_share_a_database():
    script = "redis.call('SET', KEYS[1], ARGV[1]) redis.call('INCR', KEYS[2]) return {KEYS[1], redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])}"
    with Cluster(3) as cluster, cluster.nodes[0].client() as client, cluster.nodes[1].client() as other:
        wait_raised(cluster)
        client.cmd('SELECT', 3)
        assert client.cmd('EVAL', script, 2, 'state', 'count', 'v') == ['state', 'v', '1']
        assert client.cmd('EVAL', 'return ARGV[1]', 0, 'no keys') == 'no keys' and client.cmd('GET', 'state') == 'v'
        assert other.cmd('GET', 'state') is None, 'database 0 has names of its own'
        copy = "return redis.call('COPY', KEYS[1], KEYS[2], 'DB', ARGV[1])"
        assert client.cmd('EVAL', copy, 2, 'state', 'copy', 3) == 1 and client.cmd('GET', 'copy') == 'v'
        refused('within its own database', client.cmd, 'EVAL', copy, 2, 'state', 'third', 0)
        assert other.cmd('SELECT', 3) == 'OK' and other.cmd('MGET', 'state', 'count') == ['v', '1']


@traits(tier='extended')
def test_a_pipeline_is_done_in_its_order():
    """Pipelined scripts keep their order among other commands, errors, keys of several groups and keyless scripts."""
    add = "return redis.call('INCRBY', KEYS[1], ARGV[1])"
    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        for at, node in enumerate(cluster.nodes):
            a, b = f'a{at}', f'b{at}'
            one, wrong = ('EVAL', add, 1, a, 1), ('EVAL', "return redis.call('NOSUCH')", 1, a)
            commands = [(one, 1), (one, 2), (('GET', a), '2'), (('SET', a, 10), 'OK'), (('EVAL', add, 1, a, 5), 15), (wrong, RespError),
                        (('EVAL', 'return ARGV[1]', 0, 'x'), 'x'), (('EVAL', add, 1, b, 7), 7), (one, 16),
                        (('EVAL_RO', "return redis.call('GET', KEYS[1])", 1, a), '16'), (('EVAL', 'wrong', 1, a), RespError), (('PING',), 'PONG'),
                        (('EVAL', add, 1, b, 1), 8), (('NOSUCH',), RespError), (('MGET', a, b), ['16', '8']),
                        *[(one, 17 + i) for i in range(3000)], (('GET', a), '3016'), (('DEL', a, b), 2)]
            with node.client(timeout=30) as client:
                client.send(b''.join(encode(*words) for words, _ in commands))
                for words, expected in commands:
                    said = text(client.read(30 * SLOW))
                    assert isinstance(said, RespError) if expected is RespError else said == expected, (words, said, expected)


def test_a_rejected_command_among_pipelined_scripts_gets_its_own_error():
    add = ('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'n')
    refused_ones = (('NOSUCH',), ('GET',), ('EVAL', 'return 1', 'x'), ('EVAL', 'return 1', 5), ('EVAL', 'wrong(', 0), ('EVALSHA', 'x', 0),
                    ('EVAL', 'return 1', 1, 'x' * 20000), ('DEL', 'n' * 20000))
    with Cluster(1) as cluster, cluster.nodes[0].client() as client, cluster.nodes[0].client() as other:
        wait_raised(cluster)
        for at, words in enumerate(refused_ones):
            other.cmd('DEL', 'n')
            client.send(b''.join(encode(*one) for one in (add, words, add, add, words, words, add)))
            said = [text(client.read(10 * SLOW)) for _ in range(7)]
            assert [said[i] for i in (0, 2, 3, 6)] == [1, 2, 3, 4] and all(isinstance(said[i], RespError) for i in (1, 4, 5)), (at, said)


@traits(tier='full')
def test_long_scripts_of_a_pipeline_are_all_done():
    """Each script uses up the work limit of one log entry, so the remaining scripts must go into later entries."""
    busy = "for i = 1, 3e6 do end return redis.call('INCR', KEYS[1])"
    with Cluster(1) as cluster, cluster.nodes[0].client(timeout=60) as client, cluster.nodes[0].client(timeout=60) as other:
        wait_raised(cluster)
        client.send(b''.join(encode('EVAL', busy, 1, 'n') for _ in range(20)) + encode('EVAL', "return ('x'):rep(1e6)", 0) * 6)
        assert other.cmd('SET', 'k', 'v') == 'OK'
        assert [client.cmd_reply(60 * SLOW) for _ in range(20)] == list(range(1, 21))
        assert [len(client.cmd_reply(60 * SLOW)) for _ in range(6)] == [1000000] * 6


def test_a_script_cannot_use_a_partitioned_topic_as_a_stream():
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('SELECT', 1)
        client.cmd('QUEUE.CREATE', 'mails', 'PARTITIONS', 4)
        for words in (['XADD', '*', 'a', 'b'], ['XADD', 'NOMKSTREAM', '*', 'a', 'b'], ['XACK', 'g', '1-1']):
            call = "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
            refused('WRONGTYPE', client.cmd, 'EVAL', call, 1, 'mails', *words)
        assert as_map(client.cmd('QUEUE.INFO', 'mails'))['messages'] == 0


def test_a_script_uses_locks_and_messages():
    """A script can use the lock and queue commands that a transaction can, and can branch on their replies."""
    job = '''
if redis.call('LOCK.CHECK', KEYS[1], ARGV[1]) ~= 1 then return redis.error_reply('LOST the lock') end
redis.call('SET', KEYS[2], ARGV[2])
local id = redis.call('QUEUE.PUBLISH', KEYS[3], ARGV[2], 'KEY', 'k', 'HEADER', 'name', 'value', 'FENCE', KEYS[1], ARGV[1])
return {id, redis.call('XADD', KEYS[4], 'MAXLEN', '~', 10, '7-*', 'state', ARGV[2]), redis.call('LOCK.RELEASE', KEYS[1], ARGV[1])}'''
    with Cluster(3) as cluster:
        wait_raised(cluster)
        for number, names in ((0, ['{j}lock', '{j}state', '{j}mails', '{j}log']), (2, ['lock', 'state', 'mails', 'log'])):
            client, other = (node.client(3) for node in cluster.nodes[:2])
            for each in (client, other):
                each.cmd('SELECT', number)
            lock, _, mails, log = names
            client.cmd('QUEUE.CREATE', mails, 'PARTITIONS', 1)
            client.cmd('XGROUP', 'CREATE', log, 'g', '$', 'MKSTREAM')
            held = acquire(client, lock, 'OWNER', 'a', 'TTL', 60000)
            other.send(encode('LOCK.ACQUIRE', lock, 'EXCLUSIVE', 'OWNER', 'b', 'WAIT', 30000))
            wait_for('b to queue', lambda each=client: 'b' in str(each.cmd('LOCK.WAITGRAPH')))
            assert client.cmd('EVAL', job, 4, *names, held['token'], 'paid') == [f'{mails}:0:0', '7-0', 1]
            assert as_map(other.cmd_reply(10 * SLOW))['owner'] == 'b'
            refused('LOST', client.cmd, 'EVAL', job, 4, *names, held['token'], 'twice')
            assert client.cmd('GET', names[1]) == 'paid'
            message, = text(client.cmd('QUEUE.CONSUME', mails, 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 5000))
            assert message['payload'] == 'paid' and message['headers'] == {'name': 'value'} and message['key'] == 'k', message
            ack = "return redis.call('QUEUE.ACK', KEYS[1], 'GROUP', 'g', ARGV[1])"
            again = """return redis.call('QUEUE.EXTEND', KEYS[1], 'GROUP', 'g', ARGV[1], 60000) +
redis.call('QUEUE.NACK', KEYS[1], 'GROUP', 'g', ARGV[1], 'DELAY', 0)"""
            assert client.cmd('EVAL', again, 1, mails, message['receipt']) == 2
            message, = text(client.cmd('QUEUE.CONSUME', mails, 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 5000))
            assert client.cmd('EVAL', ack, 1, mails, message['receipt']) == 1
            refused('STALERECEIPT', client.cmd, 'EVAL', ack, 1, mails, message['receipt'])
            client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', log, '>')
            assert client.cmd('EVAL', "return redis.call('XACK', KEYS[1], 'g', ARGV[1]) + redis.call('XACK', KEYS[1], 'g', '9-9')", 1, log, '7-0') == 1
            take = """redis.setresp(3)
local took = redis.call('LOCK.ACQUIRE', KEYS[1], 'SHARED', 'OWNER', 'c', 'TTL', 5000)
return redis.call('LOCK.CONVERT', KEYS[1], took.map.lock_id, 'EXCLUSIVE')"""
            took = as_map(client.cmd('EVAL', take, 1, names[1]))
            assert took['resource'] == names[1] and took['owner'] == 'c' and as_map(other.cmd('LOCK.INFO', names[1]))['token'] == took['token'], took
            for node in cluster.nodes:
                assert wait_for('every replica to have it', lambda node=node: node.alive())


def test_forbidden_calls_in_a_script_get_specific_errors():
    with Cluster(3, sharded=True) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        call = 'return redis.call(unpack(ARGV))'
        never = [(words.split(), 'not allowed from script')
                 for words in ('INFO', 'QUEUE.CONSUME {a}l GROUP g CONSUMER c', 'LOCK.FORCE {a}l REASON x', 'MULTI')]
        wrong = (('NOSUCH', 'Unknown Redis command'), ('LOCK.ACQUIRE {a}l EXCLUSIVE WAIT 10', 'does not wait'),
                 ('LOCK.ACQUIRE {a}l EXCLUSIVE SESSION 1', 'outside of it'), ('LOCK.RELEASE {a}other 1', 'STALE'),
                 ('LOCK.RELEASE {a}l x', 'must be the number'), ('LOCK.RELEASE {a}l', 'Wrong number'), ('LOCK.RELEASE {a}l 1', 'STALE'),
                 ('XADD {a}l * a b c', 'wrong number'), ('XADD {a}l 0-0 a b', 'greater than 0-0'), ('QUEUE.PUBLISH {a}l x WHAT', 'syntax error'))
        for words, why in never + [(words.split(), why) for words, why in wrong]:
            refused(why, client.cmd, 'EVAL', call, 1, '{a}l', *words)
        assert client.cmd('EVAL', call, 1, '{a}l', 'XADD', '{a}l', 'NOMKSTREAM', '*', 'a', 'b') is None
        assert client.cmd('EVAL', call, 1, '{a}l', 'XACK', '{a}l', 'g', '1-1') == 0
        refused('read-only', client.cmd, 'EVAL_RO', call, 1, '{a}l', 'LOCK.ACQUIRE', '{a}l', 'SHARED')
        assert as_map(client.cmd('EVAL_RO', call, 1, '{a}l', 'LOCK.INFO', '{a}l'))['state'] == 'FREE'
        if not PBFT:  # PBFT has only one group.
            said = [client.cmd('EVAL', "return tostring(redis.pcall('LOCK.INFO', KEYS[1]).err)", 1, f'lock{i}') for i in range(50)]
            assert any('CROSSGROUP' in one for one in said) and 'nil' in said, said


def test_scripts_in_a_transaction():
    with Cluster(3) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('MULTI')
        client.cmd('SET', '{t}a', 1)
        client.cmd('EVAL', "return redis.call('INCRBY', KEYS[1], ARGV[1])", 1, '{t}a', 4)
        client.cmd('EVAL', "return redis.call('NOSUCH')", 1, '{t}a')
        client.cmd('GET', '{t}a')
        ok, five, wrong, value = client.cmd('EXEC')
        assert (ok, five, value) == ('OK', 5, '5') and isinstance(wrong, RespError), (ok, five, wrong, value)


def test_a_script_without_keys_goes_with_any_transaction():
    with Cluster(3, sharded=True) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for at in range(8):  # The keys fall into several groups.
            for first in (True, False):
                commands = [('EVAL', 'return ARGV[1]', 0, at), ('SET', f'k{at}', at)]
                client.cmd('MULTI')
                for words in commands if first else reversed(commands):
                    client.cmd(*words)
                assert sorted(client.cmd('EXEC')) == [str(at), 'OK']


def test_a_script_without_keys_runs_where_locks_are():
    """With NODE_TYPE, a transaction may run in a group that does not serve the cache."""
    needs_raft('all nodes serve the same')
    types = {'n1': {'NODE_TYPE': 'lock_manager'}, 'n2': {'NODE_TYPE': 'cache_node'}, 'n3': {'NODE_TYPE': 'queue_node'}}
    with Cluster(3, per_node=types) as cluster, cluster.nodes[1].client() as client:
        wait_raised(cluster)
        client.cmd('MULTI')
        client.cmd('EVAL', 'return ARGV[1]', 0, 'x')
        client.cmd('LOCK.ACQUIRE', 'r', 'EXCLUSIVE')
        script, lock = client.cmd('EXEC')
        assert script == 'x' and as_map(lock)['resource'] == 'r'


def test_the_scripts_of_a_transaction_share_one_work_limit():
    """A transaction's scripts share one work limit, or 10,000 endless ones would stall replicas for a day."""
    with Cluster(1, env={'WORK_CEILING': '20ms'}) as cluster, cluster.nodes[0].client(timeout=30) as client:
        wait_raised(cluster)
        client.cmd('MULTI')
        for _ in range(1000):
            client.cmd('EVAL', 'while true do end', 0)
        client.cmd('SET', 'k', 'v')
        refused('nothing was done', client.cmd, 'EXEC')
        assert client.cmd('GET', 'k') is None


def test_scripts_are_there_after_all_nodes_restart():
    """Every replica replays scripts from the log with the same results, even if they use TIME or math.random()."""
    script = "local n = redis.call('INCR', KEYS[1]) return redis.call('SET', KEYS[2], cjson.encode({n, ARGV[1], redis.call('TIME')[1], math.random()}))"
    with Cluster(3) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            for i in range(50):
                client.cmd('EVAL', script, 2, '{t}n', f'{{t}}{i % 7}', i)
            values = client.cmd('MGET', *(f'{{t}}{i}' for i in range(7)))
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        for node in cluster.nodes:
            with node.client() as client:
                assert retry(client.cmd, 'MGET', *(f'{{t}}{i}' for i in range(7))) == values
