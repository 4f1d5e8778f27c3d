"""Until CLUSTER.UPGRADE, this binary runs src/nodes/legacy/ and answers as the earlier release does.

The random sequences of test_random_commands.py go to both binaries, at the same cluster version. So whatever that version
does differently from the command engine stays pinned, including the commands that it refuses.
"""
import contextlib
import random
import time

from harness import BINARY, Cluster, cluster_version, expect_error, needs_one_program, released, retry, wait_raised
from support.comparison import LENGTH, SEED, Server, chunks, final_state, repeatable, report, same
from support.random_commands import NAMES, Commands
from traits import traits

TRAITS = traits(tier='full')

OLD_VERSION = 6
RUN_ONE = 'return redis.pcall(unpack(ARGV))'


def alone(client, run):
    return [(words, client.one(*words)) for words in run]


def in_a_transaction(client, run):
    """If some commands cannot be queued, the transaction is repeated without them."""
    _, *queued, result = client.pipeline([['MULTI'], *run, ['EXEC']])
    if isinstance(result, list):
        return list(zip(run, result[1:]))
    accepted = [words for words, reply in zip(run, queued) if reply == '+QUEUED']
    return [*zip(run, queued), (['EXEC'], result), *(in_a_transaction(client, accepted) if accepted != run else [])]


def in_scripts(client, run):
    return [(words, client.one('EVAL', RUN_ONE, str(len(NAMES)), *NAMES, *words)) for words in run]


def first_words_of_errors(reply):
    """The rest of an error's text may be improved."""
    if isinstance(reply, list):
        return [first_words_of_errors(item) for item in reply]
    return reply.split(' ')[0] if reply[0] == '-' else reply


def results(server, commands, seed):
    """Sends runs of commands on random paths. Returns (command, reply) for each, and for the final state."""
    rng, pairs = random.Random(seed), []
    assert server.client().one('FLUSHALL') == '+OK'
    for run, _ in chunks(commands, rng, lambda words: rng.random() < 0.2):
        pairs += rng.choice((alone, alone, in_a_transaction, in_scripts))(server.client(), run)
    return [(words, repeatable(words, first_words_of_errors(reply))) for words, reply in pairs + final_state(server, (0,), True)]


@contextlib.contextmanager
def at_the_old_version(binary=BINARY, count=1):
    """Yields the nodes of a cluster that a027c02 has created, and that runs `binary` without CLUSTER.UPGRADE."""
    needs_one_program('this test has its own')
    with Cluster(count, env={'GROUPS': '1', 'REQUEST_TIMEOUT': '20000'}, start=False) as cluster:
        for node in cluster.nodes:
            node.start(released('a027c02'))
        cluster.wait_ready()
        wait_raised(cluster)
        for node in cluster.nodes:
            assert node.terminate() == 0
            node.start(binary)
        cluster.wait_ready()
        yield cluster.nodes
        assert cluster_version(cluster.nodes[0]) == OLD_VERSION


def may_differ(words, replies):
    """At the old version, it depends on timing whether a stream command notices that a string has its name.

    Timing also decides whether a027c02 answers XADD NOMKSTREAM with RESP2's null on a RESP3 connection.
    """
    return words[0][0] == 'X' and ('-WRONGTYPE' in replies or ('NOMKSTREAM' in words and set(replies) == {'_$', '_'}))


def compare(seeds):
    with at_the_old_version(released('a027c02')) as (old,), at_the_old_version() as (new,):
        servers = [Server([node.resp], 3, False) for node in (old, new)]
        for seed in seeds:
            commands, began = Commands(seed, 1).sequence(LENGTH), time.monotonic()
            expected, actual = (results(server, commands, seed) for server in servers)
            for at, ((words, one), (_, other)) in enumerate(zip(expected, actual)):
                if not same(words, one, other, time.monotonic() - began + 2):
                    assert may_differ(words, (one, other)), report(f'seed {seed}', expected, at, 'a027c02', one, other)
                    break
            else:
                assert len(expected) == len(actual), f'seed {seed}'


def test_short_run():
    compare(range(SEED, SEED + 10))


def test_long_run():
    compare(range(SEED + 1000, SEED + 1100))


def test_a_string_and_a_stream_of_one_name():
    """Key commands apply to the string while it exists. A new stream cannot get the name of a string."""
    with at_the_old_version() as (node,), node.client() as client:
        client.cmd('XADD', 'x', '1-1', 'n', 1)
        client.cmd('SET', 'x', 'text', 'EX', 100)
        assert client.cmd('TYPE', 'x') == 'string' and client.cmd('XLEN', 'x') == 1
        assert client.cmd('EXPIRE', 'x', 10, 'NX') == 0 and client.cmd('PERSIST', 'x') == 1 and client.cmd('PERSIST', 'x') == 0
        assert client.cmd('DEL', 'x') == 1
        assert client.cmd('TYPE', 'x') == 'stream' and client.cmd('TTL', 'x') == -1
        assert client.cmd('DEL', 'x') == 1 and client.cmd('EXISTS', 'x') == 0
        client.cmd('SET', 'string', 'text')
        expect_error('WRONGTYPE', client.cmd, 'XLEN', 'string')
        expect_error('WRONGTYPE', client.cmd, 'XADD', 'string', '1-1', 'n', 1)


def test_a_transaction_refuses_unsupported_key_commands_on_streams():
    with at_the_old_version() as (node,), node.client() as client:
        def together(*commands):
            client.cmd('MULTI')
            for command in commands:
                client.cmd(*command)
            return client.cmd('EXEC')

        client.cmd('SELECT', 1)
        client.cmd('XADD', 's', '1-1', 'n', 1)
        for command in (('DEL', 's'), ('TTL', 's'), ('EXPIRE', 's', 10), ('RENAME', 's', 't')):
            assert "'s' is a stream" in expect_error('ERR', together, ('SET', 'k', 1), command), command
        assert client.cmd('EXISTS', 'k') == 0 and client.cmd('XLEN', 's') == 1
        assert together(('EXISTS', 's', 'none', 's'), ('TYPE', 's'), ('SET', 'k', 1)) == [2, 'stream', 'OK']
        script = "return {redis.call('EXISTS', KEYS[1]), redis.call('TYPE', KEYS[1])['ok'], redis.call('EXISTS', KEYS[2])}"
        assert client.cmd('EVAL', script, 2, 's', 'none') == [1, 'stream', 0]
        assert 'is a stream' in expect_error('ERR', client.cmd, 'EVAL', "return redis.call('DEL', KEYS[1])", 1, 's')
        assert together(('SET', 's', 'text'), ('EXPIRE', 's', 10), ('XADD', 's', '2-2', 'n', 2)) == ['OK', 1, '2-2']
        assert together(('DEL', 's'), ('EXISTS', 'none')) == [1, 0] and client.cmd('XLEN', 's') == 2


def test_scripts_are_cached_per_node_and_must_declare_their_keys():
    script = "return redis.call('SET', KEYS[1], ARGV[1])"
    with at_the_old_version(count=3) as nodes, nodes[0].client() as one, nodes[1].client() as two:
        sha = retry(one.cmd, 'SCRIPT', 'LOAD', script)
        assert retry(one.cmd, 'EVALSHA', sha.upper(), 1, 'k', 'v') == 'OK' and retry(two.cmd, 'GET', 'k') == 'v'
        expect_error('NOSCRIPT', two.cmd, 'EVALSHA', sha, 1, 'k', 'v')
        assert two.cmd('EVAL', script, 1, 'k', 'w') == 'OK' and two.cmd('EVALSHA', sha, 1, 'k', 'w') == 'OK'
        assert one.cmd('SCRIPT', 'EXISTS', sha, 'f' * 40) == [1, 0] and one.cmd('SCRIPT', 'FLUSH') == 'OK'
        assert one.cmd('SCRIPT', 'EXISTS', sha) == [0]
        assert 'KEYS' in expect_error('ERR', one.cmd, 'EVAL', "return redis.call('GET', ARGV[1])", 1, 'k', 'other')
