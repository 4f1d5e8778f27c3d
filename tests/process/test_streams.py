"""Redis Streams: Synaxis and a real Redis server get the same commands and must answer the same; what differs is in KNOWN and in docs/commands.md."""
import json
import os
import re

from harness import PBFT, ROOT, SLOW, Cluster, Skip, blocked, retry, wait_for, wait_raised
from resp import Client, RespError, as_map, encode
from streams_compare import Redis, Replies, consumer_creations, documented, steps_of
from streams_script import SCENARIOS
from support.blocking import waits
from test_drivers import node_modules, run


def without(*fields):
    """The replies of XINFO without the values of some fields, at any depth."""
    def forgive(reply, ours):
        if isinstance(reply, dict):
            return {name: forgive(value, ours) for name, value in reply.items() if name not in fields}
        if isinstance(reply, list) and reply and reply[0] in ('name', 'length'):
            return forgive(as_map(reply), ours)
        return [forgive(item, ours) for item in reply] if isinstance(reply, list) else reply
    return forgive


def is_error(reply, _):
    return isinstance(reply, str) and reply.startswith('-')


def unbalanced(reply, _):
    return re.sub(r"(Unbalanced )'?(XREAD|xread|xreadgroup)'?( .* an ID or ').'", r"\1\3'", reply)


# name: (how its row begins in docs/commands.md, what makes both replies equal (reply, is it Synaxis')), or None: a test of its own below.
KNOWN = {
    'several': ('XREADGROUP of several streams', lambda reply, ours: is_error(reply, ours) != ours),
    'exact': ('Trimming with `~`', lambda reply, ours: reply == (2 if ours else 5)),
    'radix': ('XINFO', None),
    'reads': ('XINFO', without('entries-read', 'lag')),
    'limit': ('Reply sizes', None),
    'cut': ('Reply sizes', None),
    'words': ('Replies of Redis 7.4', unbalanced),
    'inactive': ('Replies of Redis 7.4', without('inactive', 'active-time')),
    'last': ('Replies of Redis 7.4', lambda reply, ours: is_error(reply, ours) != ours),
    'names': ('Names', lambda reply, ours: is_error(reply, ours) == ours),
    'pending': ('Pending entries', None),  # See test_stream_sizes.py.
    'lower': ('XSETID', lambda reply, ours: is_error(reply, ours) == ours),
    'woken': ('Waking blocked readers', None),
    'empty': ('Waking blocked readers', None),
}


def doc_rows():
    return documented('streams')


def test_streams_differences_are_documented():
    """Every row of the table is a known difference that a test looks at, and every known difference is a row of the table."""
    rows = doc_rows()
    for name, (begins, _) in KNOWN.items():
        assert any(row.startswith(begins) for row in rows), f'docs/commands.md has no row that begins with {begins!r} ({name})'
    for row in rows:
        assert any(row.startswith(begins) for begins, _ in KNOWN.values()), f'no test looks at the difference {row!r}'
    used = {name for script in SCENARIOS.values() for _, known, _ in steps_of(script) for name in known}
    wanted = {name for name, (_, forgive) in KNOWN.items() if forgive}
    assert used == wanted, f'differences without a step, or steps without a difference: {used ^ wanted}'


def forgiven(reply, known, ours):
    for name in known:
        reply = KNOWN[name][1](reply, ours)
    return reply


def differs(step, theirs, ours):
    """What is wrong with a pair of replies; None: nothing."""
    line, known, _ = step
    if not known:
        return None if theirs == ours else f'{line}\n    Redis:   {theirs}\n    Synaxis: {ours}'
    if theirs == ours:
        return f'{line}\n    no longer differs ({", ".join(known)}): take it out of KNOWN and of docs/commands.md\n    both:    {ours}'
    theirs, ours = forgiven(theirs, known, False), forgiven(ours, known, True)
    return None if theirs == ours else f'{line}\n    differs in more than {", ".join(known)}\n    Redis:   {theirs}\n    Synaxis: {ours}'


def oracle_step(redis, line):
    """Returns the reply of Redis 7.0, and creates the consumers that a later version would have created."""
    reply = redis.step(line)
    for words in [] if is_error(reply, False) else consumer_creations(line.split()):
        redis.step(' '.join(words))
    return reply


def run_scenario(name, script, redis, synaxis):
    wrong = []
    for step in steps_of(script):
        theirs, ours = oracle_step(redis, step[0]), synaxis.step(step[0])
        why = differs(step, theirs, ours)
        wrong += [f'[{name}] {why}'] if why else []
    return wrong


def compare(proto):
    wrong, steps = [], 0
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        for number, (name, script) in enumerate(SCENARIOS.items()):
            prefix = f'scenario-{number}:'
            with Replies(redis.port, proto, prefix) as theirs, Replies(cluster.nodes[0].resp, proto, prefix) as ours:
                wrong += run_scenario(name, script, theirs, ours)
                steps += len(steps_of(script))
    assert not wrong, f'{len(wrong)} of {steps} replies:\n' + '\n'.join(wrong)


def test_streams_as_redis_resp2():
    compare(2)


def test_streams_as_redis_resp3():
    compare(3)


def both(script):
    """Runs script(client) against Redis and Synaxis; both results."""
    out = []
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        for port in (redis.port, cluster.nodes[0].resp):
            with Client(port, timeout=20 * SLOW) as client:
                out.append(script(client))
    return out


def answer(client, *words):
    try:
        return client.cmd(*words)
    except RespError as error:
        return '-' + error.text


def test_streams_nothing_is_nil():
    """RESP2 has one null for a missing array and another for a missing string."""
    def script(client):
        client.cmd('XADD', 's', '1-1', 'f', 'v')
        client.cmd('XGROUP', 'CREATE', 's', 'g', '0')
        client.send(b''.join(encode(*line.split()) for line in (
            'XREAD STREAMS s 1-1', 'XREAD STREAMS none 0', 'XREAD BLOCK 1 STREAMS s $', 'XRANGE s - + COUNT 0', 'XPENDING s g',
            'XADD none NOMKSTREAM * f v', 'XREADGROUP GROUP g c STREAMS s >', 'XREADGROUP GROUP g c STREAMS s >',
            'XREADGROUP GROUP g c STREAMS s s > >', 'XDEL s 1-1', 'XREADGROUP GROUP g c STREAMS s 0', 'MULTI', 'XREAD STREAMS s 0', 'EXEC',
            'PING')))
        wait_for('all replies', lambda: client.buffer.endswith(b'+PONG\r\n') or client._fill(None))
        return client.buffer
    theirs, ours = both(script)
    assert theirs.startswith(b'*-1\r\n') and ours == theirs, (theirs, ours)


def test_streams_count_a_blocked_client_once():
    with Cluster(1) as cluster, cluster.nodes[0].client() as reader, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        reader_id = reader.cmd('CLIENT', 'ID')
        reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', 'a', 'b', 'c', 0, 0, 0))
        wait_for('a request for each stream', lambda: waits(client, reader_id) and blocked(cluster.nodes[0]) == 3)
        assert 'blocked_clients:1\r' in client.cmd('INFO', 'clients')
        client.cmd('XADD', 'b', '1-1', 'f', 'v')
        assert reader.cmd_reply() == [['b', [['1-1', ['f', 'v']]]]]
        assert 'blocked_clients:0\r' in client.cmd('INFO', 'clients')


def test_streams_that_are_large():
    """KNOWN radix, limit: what a reply holds at most, and figures of a tree that is not there."""
    def script(client):
        for i in range(1, 1202):
            client.send(encode('XADD', 'many', f'{i}-1', 'f', 'v'))
        for _ in range(1, 1202):
            client.cmd_reply()
        client.cmd('XGROUP', 'CREATE', 'many', 'g', '0')
        read = [len(client.cmd(*words)[0][1]) for words in (
            ('XREAD', 'STREAMS', 'many', '0'), ('XREAD', 'COUNT', '1100', 'STREAMS', 'many', '0'), ('XREAD', 'COUNT', '0', 'STREAMS', 'many', '0'),
            ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'many', '>'), ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'many', '>'))
            if words[0] == 'XREAD' or client.cmd('XPENDING', 'many', 'g')[0] < 1201]
        radix = as_map(client.cmd('XINFO', 'STREAM', 'many'))['radix-tree-keys']
        for i in range(1, 5):
            client.cmd('XADD', 'fat', f'{i}-1', 'f', 'v' * 900_000)
        fat = answer(client, 'XRANGE', 'fat', '-', '+')
        return read, radix, fat if isinstance(fat, str) else len(fat), len(client.cmd('XRANGE', 'fat', '-', '+', 'COUNT', '2'))
    theirs, ours = both(script)
    assert theirs[0] == [1201, 1100, 1201, 1201] and ours[0] == theirs[0], (theirs, ours)
    assert theirs[1] == 13 and ours[1] == 1, (theirs, ours)
    assert theirs[2:] == (4, 2) == ours[2:], (theirs, ours)


def test_streams_pending_that_is_large():
    """KNOWN cut. What a consumer has pending comes back whole, whatever its size: too much for one reply is not the same as deleted."""
    def script(client):
        for i in range(1, 9):
            client.cmd('XADD', 's', f'{i}-1', 'f', str(i) * 600_000)
        client.cmd('XGROUP', 'CREATE', 's', 'g', '0')
        wait_for('all to be taken', lambda: client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>') is None and
                 client.cmd('XPENDING', 's', 'g')[0] == 8)
        client.cmd('XDEL', 's', '4-1', '8-1')
        seen, after = [], '0'
        while True:
            entries = client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', after)[0][1]
            if not entries:
                return seen
            seen += [(i, fields and fields[1][:1]) for i, fields in entries]
            after = entries[-1][0]
    theirs, ours = both(script)
    assert theirs == [(f'{i}-1', None if i in (4, 8) else str(i)) for i in range(1, 9)], theirs
    assert ours == theirs, ours


def test_streams_pending_that_are_many():
    """More than fits into one page, or one frame between nodes; and all but ten of them trimmed away meanwhile."""
    def script(client):
        for begin in range(1, 75_001, 5000):
            client.send(b''.join(encode('XADD', 's', f'{i}-1', 'f', 'v') for i in range(begin, begin + 5000)))
            for _ in range(5000):
                client.cmd_reply()
        client.cmd('XGROUP', 'CREATE', 's', 'g', '0')
        while client.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', '10000', 'STREAMS', 's', '>'):
            pass
        return [[row[:2] if isinstance(row, list) else row for row in client.cmd(*line.split())] for line in (
            'XPENDING s g', 'XPENDING s g 74990 + 3', 'XPENDING s g 2 74000 100000',
            'XREADGROUP GROUP g c COUNT 2 STREAMS s 70000-1', 'XAUTOCLAIM s g e 0 74000 COUNT 2 JUSTID')
        ] + [client.cmd(*line.split()) for line in (
            'XDEL s 74999-1', 'XCLAIM s g d 0 74999-1 74998-1 5-1 JUSTID', 'XTRIM s MAXLEN 10', 'XAUTOCLAIM s g e 0 0 COUNT 3',
            'XAUTOCLAIM s g e 0 4-1 COUNT 3', 'XAUTOCLAIM s g e 0 74993 COUNT 2', 'XCLAIM s g d 0 100-1', 'XAUTOCLAIM s g e 0 74980 COUNT 1')]
    theirs, ours = both(script)
    for their, our in zip(theirs, ours):
        assert our == their, f'Redis {their}, Synaxis {our}'


def test_streams_take_topics_of_one_partition():
    """The stream commands refuse a topic with several partitions, and treat a topic with one as a stream."""
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        client.cmd('QUEUE.CREATE', 'four', 'PARTITIONS', '4')
        client.cmd('QUEUE.CREATE', 'one', 'PARTITIONS', '1')
        for words in (('XADD', 'four', '*', 'f', 'v'), ('XLEN', 'four'), ('XREAD', 'STREAMS', 'four', '0'),
                      ('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'four', '>'), ('XINFO', 'STREAM', 'four')):
            said = answer(client, *words)
            assert isinstance(said, str) and said.startswith('-WRONGTYPE ') and '4 partitions' in said, (words, said)
        client.cmd('QUEUE.PUBLISH', 'one', 'hello', 'KEY', 'k')
        assert client.cmd('XRANGE', 'one', '-', '+')[0][1] == ['payload', 'hello', 'key', 'k']


def test_streams_read_what_comes_next():
    """XREAD BLOCK $ on one node is woken by an XADD at another."""
    with Cluster(3) as cluster, cluster.nodes[1].client() as reader, cluster.nodes[2].client() as writer:
        writer.cmd('XADD', 's', '1-1', 'f', 'old')
        reader.send(encode('XREAD', 'BLOCK', '0', 'STREAMS', 's', '$'))
        sent = iter(range(2, 10_000))

        def woken():
            writer.cmd('XADD', 's', f'{next(sent)}-1', 'f', 'new')
            try:
                return reader.cmd_reply(timeout=0.05)
            except TimeoutError:
                return None
        [[key, entries]] = wait_for('a blocked reader to be woken', woken)
        assert key == 's' and entries[0][1] == ['f', 'new'], entries


def test_a_reader_makes_nothing_of_what_is_not_there():
    """It hears all the same of an XADD or RENAME at another node, also when a group has another leader since."""
    with Cluster(3) as cluster:
        wait_raised(cluster)
        writer, reader = cluster.nodes[0].client(timeout=20 * SLOW), cluster.nodes[1].client(timeout=20 * SLOW)
        for i in range(50):
            assert reader.cmd('XREAD', 'BLOCK', 1, 'STREAMS', f'user:{i}', '$') is None
        assert writer.cmd('QUEUE.LIST') == []
        names = [f'key{i}' for i in range(12)]
        observer, reader_id = cluster.nodes[1].client(), reader.cmd('CLIENT', 'ID')
        for number, key in enumerate(names):
            reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', *names, *['$'] * len(names)))
            # The count also includes the requests that resolve $ and those left from the previous XREAD. The flag is set only once $ is resolved.
            wait_for('it to wait', lambda: waits(observer, reader_id) and blocked(cluster.nodes[1]) >= len(names))
            if number == 1 and not PBFT:
                cluster.nodes[2].kill()
            assert retry(writer.cmd, 'XADD', key, '1-1', 'f', 'v') == '1-1'
            assert reader.cmd_reply() == [[key, [['1-1', ['f', 'v']]]]]
            assert retry(writer.cmd, 'DEL', key) == 1
        wait_for('the requests of answered commands to end', lambda: blocked(cluster.nodes[1]) == 0)
        retry(writer.cmd, 'XADD', '{r}a', '1-1', 'f', 'v')
        reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', '{r}b', '0'))
        wait_for('it to wait', lambda: blocked(cluster.nodes[1]) > 0)
        assert retry(writer.cmd, 'RENAME', '{r}a', '{r}b') == 'OK'
        assert reader.cmd_reply() == [['{r}b', [['1-1', ['f', 'v']]]]]


def both_run(*program, **options):
    """Runs one program against Redis and against a cluster of three; it must print the same of both.
    Its last arguments are the port and, if the server uses TLS, the file of the CA."""
    printed = []
    with Redis() as redis, Cluster(3) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[1]
        for server in ([redis.port], [node.resp, node.env['TLS_CA']] if node.tls() else [node.resp]):
            done = run(*program, *server, **options)
            assert done.returncode == 0, done.stdout[-300:] + done.stderr[-1500:]
            printed.append(json.loads(done.stdout))
    redis_said, ours = printed
    assert ours == redis_said, {key: (value, ours.get(key)) for key, value in redis_said.items() if value != ours.get(key)}


def test_streams_read_only_greater_ids():
    """Who waits behind an id that the stream has not reached is given nothing that comes below it."""
    with Cluster(3) as cluster:
        node = cluster.nodes[0]
        with node.client() as reader, node.client() as writer:
            reader.send(encode('XREAD', 'BLOCK', 30000, 'STREAMS', 's', '5-0'))
            wait_for('it to wait', lambda: blocked(node) > 0)
            for number in ('1-1', '5-0', '6-1'):
                assert writer.cmd('XADD', 's', number, 'f', 'v') == number
            assert reader.cmd_reply(timeout=20 * SLOW) == [['s', [['6-1', ['f', 'v']]]]]
            greatest = f'{2 ** 64 - 1}-{2 ** 64 - 1}'
            assert reader.cmd('XREAD', 'STREAMS', 's', greatest) is None
            assert reader.cmd('XREAD', 'BLOCK', 10, 'STREAMS', 's', greatest) is None


def test_streams_do_not_wake_a_reader_with_an_empty_list():
    """An XADD that trims its own entry leaves the reader blocked. Redis 7.0 wakes it (the difference "empty")."""
    with Cluster(1) as cluster, cluster.nodes[0].client() as reader, cluster.nodes[0].client() as writer:
        wait_raised(cluster)
        writer.cmd('XADD', 's', '1-1', 'f', 'v')
        reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', 's', '1-1'))
        wait_for('the reader to block', lambda: blocked(cluster.nodes[0]) > 0)
        assert writer.cmd('XADD', 's', 'MINID', '3', '2-1', 'f', 'v') == '2-1'
        writer.cmd('XADD', 's', '3-1', 'f', 'v')
        assert reader.cmd_reply(timeout=20 * SLOW) == [['s', [['3-1', ['f', 'v']]]]]


def test_streams_named_twice_are_listed_once_after_a_wait():
    """The reply is that of Redis 7.0, whether the stream exists all along, is created, or is deleted and created again."""
    with Cluster(1) as cluster, cluster.nodes[0].client() as reader, cluster.nodes[0].client() as writer:
        wait_raised(cluster)
        reader_id = reader.cmd('CLIENT', 'ID')
        for key, exists, deleted in (('kept', True, False), ('created', False, False), ('replaced', True, True)):
            if exists:
                writer.cmd('XADD', key, '1-1', 'f', 'v')
            reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', key, key, '1-1', '1-1'))
            wait_for('the reader to block', lambda: waits(writer, reader_id) and blocked(cluster.nodes[0]) == 2)
            if deleted:
                writer.cmd('DEL', key)
            writer.cmd('XADD', key, '2-1', 'f', 'v')
            row = [key, [['2-1', ['f', 'v']]]]
            assert reader.cmd_reply(timeout=20 * SLOW) == [row]
            assert reader.cmd('XREAD', 'BLOCK', 0, 'STREAMS', key, key, '1-1', '1-1') == [row, row]
            wait_for('its requests to end', lambda: blocked(cluster.nodes[0]) == 0)


def test_streams_named_twice_wake_a_reader_after_either_id():
    """Redis 7.0 ignores the second ID, and leaves the reader blocked."""
    with Cluster(1) as cluster, cluster.nodes[0].client() as reader, cluster.nodes[0].client() as writer:
        wait_raised(cluster)
        writer.cmd('XADD', 's', '1-1', 'f', 'v')
        reader.send(encode('XREAD', 'BLOCK', 0, 'STREAMS', 's', 's', '9-1', '1-1'))
        wait_for('the reader to block', lambda: blocked(cluster.nodes[0]) == 2)
        writer.cmd('XADD', 's', '2-1', 'f', 'v')
        assert reader.cmd_reply(timeout=20 * SLOW) == [['s', [['2-1', ['f', 'v']]]]]


def test_streams_by_a_python_program():
    """redis-py, as any Streams tutorial uses it."""
    if run('/usr/bin/python3', '-c', 'import redis').returncode:
        raise Skip('python3-redis is not installed')
    both_run('/usr/bin/python3', os.path.join(ROOT, 'tests', 'process', 'streams_program.py'))


def test_streams_by_a_node_program():
    """ioredis, likewise."""
    both_run('node', 'streams.mjs', cwd=node_modules())


def test_streams_by_redis_benchmark():
    """redis-benchmark -t xadd fills a stream whole."""
    with Cluster(3) as cluster:
        server = ['-p', cluster.nodes[2].resp, *cluster.nodes[2].tls_options()]
        done = run('redis-benchmark', *server, '-q', '-c', 20, '-P', 8, '-n', 20_000, 'XADD', 'bench', '*', 'field', '__rand_int__')
        assert done.returncode == 0 and 'requests per second' in done.stdout, done.stdout[-300:] + done.stderr[-300:]
        with cluster.nodes[0].client() as client:
            assert client.cmd('XLEN', 'bench') == 20_000
