"""Stream commands in transactions, in scripts and on large streams, compared with Redis."""
import shlex

from harness import SLOW, Cluster, wait_raised
from resp import RespError, encode
from streams_compare import KEYS, Redis, Replies, steps_of
from streams_script import SCENARIOS
from test_streams import answer, differs, oracle_step
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)

# An entry of this size makes a stream too large for the replicated state.
LARGE = 'x' * 300_000


class InTransaction(Replies):
    """Sends each command in a transaction of its own."""

    def step(self, line):
        client = self.client()
        words = [self.prefix + word if word in KEYS else word for word in shlex.split(line)]
        client.send(encode('MULTI') + encode(*words) + encode('EXEC'))
        _, queued, replies = (client.read(20 * SLOW) for _ in range(3))
        # An unknown subcommand or a wrong number of arguments is refused when it is queued.
        return self.plain(line, queued if isinstance(queued, RespError) else replies[0])


class InScript(Replies):
    """Sends each command from a script."""

    def step(self, line):
        client = self.client()
        words = [self.prefix + word if word in KEYS else word for word in shlex.split(line)]
        client.send(encode('EVAL', 'return redis.pcall(unpack(ARGV))', 0, *words))
        return self.plain(line, client.read(20 * SLOW))


def compare_scenarios(path, proto, skipped):
    """Runs the scenarios that use one connection alone on Redis, and through `path` on Synaxis."""
    wrong = []
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        for number, (name, script) in enumerate(SCENARIOS.items()):
            if '@' in script:
                continue
            with Replies(redis.port, proto, f's{number}:') as theirs, path(cluster.nodes[0].resp, proto, f's{number}:') as ours:
                for line, known, again in steps_of(script):
                    expected = oracle_step(theirs, line)
                    if line.startswith(('X', 'x', 'DEL ', 'SET ')) and not skipped(expected):
                        # Here XREADGROUP checks all of its streams first, as Redis does.
                        why = differs((line, () if known == ('several',) else known, again), expected, ours.step(line))
                        wrong += [f'[{name}] {why}'] if why else []
    assert not wrong, '\n'.join(wrong)


@traits(tier='extended')
def test_stream_commands_in_transactions():
    compare_scenarios(InTransaction, 3, lambda reply: False)


@traits(tier='extended')
def test_stream_commands_in_scripts():
    # A script has an error of its own for a wrong number of arguments.
    compare_scenarios(InScript, 2, lambda reply: str(reply).startswith(('-ERR wrong number of arguments', "-ERR unknown subcommand '")))


def same_as_redis(script, nodes=1):
    """Runs script(replies) on Redis and on the last node of a cluster. Both must return the same list."""
    with Redis() as redis, Cluster(nodes) as cluster:
        wait_raised(cluster)
        with Replies(redis.port, 2, '') as theirs, Replies(cluster.nodes[-1].resp, 2, '') as ours:
            for number, (expected, got) in enumerate(zip(script(theirs), script(ours), strict=True)):
                assert got == expected, f'reply {number}\n  Redis:   {str(expected)[:600]}\n  Synaxis: {str(got)[:600]}'


def pipelined(server, text):
    """Sends the commands, which are separated by semicolons, at once. Returns their replies."""
    lines = [line.strip() for line in text.split(';')]
    server.client().send(b''.join(encode(*shlex.split(line)) for line in lines))
    return [words_of_errors(server.plain(line, server.client().read(20 * SLOW))) for line in lines]


def words_of_errors(reply):
    if isinstance(reply, RespError):
        return reply.word
    return [words_of_errors(item) for item in reply] if isinstance(reply, list) else reply


def test_transactions_treat_streams_as_keys():
    same_as_redis(lambda server: pipelined(server, '''
        MULTI; XADD a 1-1 f v; EXPIRE a 1000; XADD a MINID 2 2-1 f v; PERSIST a; XGROUP CREATE a g 0; XREADGROUP GROUP g c BLOCK 0 STREAMS a >;
        XREAD BLOCK 0 STREAMS a $; RENAME a b; XLEN a; XACK b g 2-1; XRANGE b - +; GET b; SET b text; XADD b * f v; DEL b; XADD b 1-0 new v;
        XINFO GROUPS b; TYPE b; EXEC; XRANGE b - +; EXISTS a;
        MULTI; XADD c 1-1 f v; PEXPIREAT c 1; XLEN c; XADD c 1-1 again v; TTL c; EXEC; XREAD STREAMS c 0;
        SELECT 3; MULTI; XGROUP CREATE c g 0 MKSTREAM; XADD c 7-7 f v; XREAD STREAMS c 0; XREADGROUP GROUP g c STREAMS c >; XLEN b; EXEC;
        XPENDING c none; XREADGROUP GROUP g c STREAMS c 0'''), nodes=3)


def test_watch_notices_the_changes_of_a_stream_that_redis_notices():
    def script(server):
        for change in ('XADD a 1-1 f v', 'XADD a 2-1 f v', 'XADD a 1-1 f v', 'XGROUP CREATE a g 0', 'XREADGROUP GROUP g c STREAMS a >',
                       'XACK a g 1-1', 'XDEL a 9-9', 'XDEL a 1-1', 'XTRIM a MAXLEN 5', 'XTRIM a MAXLEN 0', 'XADD b 1-1 f v', 'DEL a',
                       'XGROUP CREATE a g 0 MKSTREAM', 'EXPIRE a 1000'):
            server.step('WATCH a')
            answer(server.client('other'), *change.split())
            yield change, pipelined(server, 'MULTI; SET done 1; EXEC')
    same_as_redis(script)


def test_scripts_create_trim_and_delete_streams():
    lua = '''
        local events = KEYS[1] .. ':events'
        for i = 1, 50 do redis.call('XADD', events, 'MAXLEN', 20, i .. '-0', 'event', i) end
        local trimmed = redis.call('XTRIM', events, 'MINID', 46)
        local kept = redis.call('XRANGE', events, '-', '+')
        redis.call('XADD', KEYS[1], '1-0', 'f', 'v')
        return {trimmed, kept, redis.call('DEL', KEYS[1]), redis.call('XLEN', KEYS[1]), redis.call('XREAD', 'STREAMS', KEYS[1], 0)}'''
    same_as_redis(lambda server: [server.client().cmd('EVAL', lua, 1, 'q'),
                                  *pipelined(server, 'XRANGE q:events - +; TYPE q:events; EXISTS q')], nodes=3)


@traits(tier='extended')
def test_later_commands_of_a_pipeline_wait_for_the_entries_of_a_large_stream():
    def script(server):
        for i in range(1, 13):
            server.client().cmd('XADD', 'a', f'{i}-1', 'n', i, 'body', LARGE)
        yield from pipelined(server, '''
            XGROUP CREATE a g 0; XRANGE a 1 8; XDEL a 1-1 5-1; XREVRANGE a 7 - COUNT 3; XDEL a 6-1; XINFO HELP;
            XCLAIM a g c 0 2-1 3-1 4-1 7-1 8-1 9-1 10-1 11-1 12-1 FORCE; XDEL a 3-1; XREADGROUP GROUP g c COUNT 3 STREAMS a 0; XTRIM a MINID 4;
            XAUTOCLAIM a g d 0 0 COUNT 4; XDEL a 4-1 7-1; XRANGE a - +; DEL a; XRANGE a - +''')
        server.client().cmd('XADD', 'b', '1-1', 'body', LARGE)
        yield pipelined(server, 'XADD b 2-1 f v; XINFO STREAM b; DEL b')[1][-4:]
    same_as_redis(script, nodes=3)


def test_transactions_and_scripts_read_a_large_stream():
    def script(server):
        for key, value in (('a', 'v'), ('b', LARGE)):
            server.client().cmd('XADD', key, '1-1', 'f', value)
            server.client().cmd('XGROUP', 'CREATE', key, 'g', 0)
        for i, line in enumerate(('XRANGE b - +', 'XREVRANGE b + -', 'XREAD STREAMS b 0', 'XCLAIM b g c 0 1-1 FORCE',
                                  'XREADGROUP GROUP g c COUNT 2 STREAMS a b > >', 'XREADGROUP GROUP g c STREAMS b 0', 'XAUTOCLAIM b g d 0 0')):
            yield pipelined(server, f'MULTI; XADD b 2-{i} own entry; {line}; EXEC')
            yield server.client().cmd('EVAL', 'return redis.pcall(unpack(ARGV))', 0, *line.split())
        yield pipelined(server, 'MULTI; XINFO STREAM b; EXEC')[2][0][-4:]
        yield pipelined(server, 'XDEL b 2-2; MULTI; COPY b c; DEL b; XRANGE c - +; XPENDING c g; EXEC')
    same_as_redis(script)
