"""Tests CLIENT TRACKING through a gateway. The simulator's scenario gateway-tracking checks its races and deadlines."""
import contextlib
import itertools
import os
import signal
from collections.abc import Callable, Iterator, Sequence

from harness import SLOW, Node, expect_error, wait_for
from resp import Client, encode
from support.blocking import info
from support.gateways import behind_gateways
from support.recent_python import recent_python
from test_drivers import node_modules, run
from traits import traits

Command = Sequence[str | int]
NULL = ['invalidate', None]
PATIENCE_S = 30 * SLOW
ATTEMPTS = 10


@contextlib.contextmanager
def tracked_cluster(sharded: bool = False) -> Iterator[tuple[Node, Node, Client]]:
    """Yields a member, its gateway and a client of the member."""
    with behind_gateways(members=1, sharded=sharded) as (cluster, gateway), cluster.all[0].client(timeout=PATIENCE_S) as writer:
        yield cluster.all[0], gateway, writer


def tracking(gateway: Node, *options: str | int) -> Client:
    client: Client = gateway.client(proto=3, timeout=PATIENCE_S)
    assert client.cmd('CLIENT', 'TRACKING', 'ON', *options) == 'OK'
    return client


def names_until(client: Client, last: str) -> set[str] | None:
    """Returns the keys that are invalidated up to `last`, or None after a null."""
    names: set[str] = set()
    while last not in names:
        push = client.read_push(PATIENCE_S)
        if push == NULL:
            return None
        names.update(push[1])
    return names


def without_gap(attempt: Callable[[], set[str] | None]) -> set[str]:
    """Repeats an attempt that ends with a null, which a stalled machine can cause at any time."""
    for _ in range(ATTEMPTS):
        if (names := attempt()) is not None:
            return names
    raise AssertionError('every attempt ended with a null')


def invalidated(gateway: Node, writer: Client, options: Command, reads: Sequence[Command], writes: Sequence[Command], last: str = 'k') -> set[str]:
    """Lets a new tracking client send `reads`, and the writer `writes`. Returns the invalidated keys up to `last`."""
    def attempt() -> set[str] | None:
        with tracking(gateway, *options) as client:
            for command in reads:
                client.cmd(*command)
            for command in writes:
                writer.cmd(*command)
            return names_until(client, last)
    return without_gap(attempt)


def test_each_mode_invalidates_only_its_keys() -> None:
    get_a, get_k = ('GET', 'a'), ('GET', 'k')
    modes: list[tuple[Command, list[Command], set[str]]] = [
        ((), [get_a, get_k], {'a', 'k'}),
        (('OPTIN',), [get_a, ('CLIENT', 'CACHING', 'YES'), ('MULTI',), ('PTTL', 'k'), get_k, ('EXEC',)], {'k'}),
        (('OPTOUT',), [('CLIENT', 'CACHING', 'NO'), get_a, get_k], {'k'}),
        (('NOLOOP',), [('GET', 'own'), get_k, ('SET', 'own', 1), ('SET', 'k', 1), get_k], {'k'}),
        (('BCAST', 'PREFIX', 'b', 'PREFIX', 'k'), [get_a], {'b', 'k'})]
    with tracked_cluster() as (_, gateway, writer):
        for client in writer, gateway.client(timeout=PATIENCE_S):
            for options, reads, expected in modes:
                assert invalidated(gateway, client, options, reads, [('SET', key, 1) for key in 'abk']) == expected, options
        assert invalidated(gateway, writer, ('BCAST', 'NOLOOP', 'PREFIX', 'x'), [('SET', 'x1', 1)], [('SET', 'x2', 1)], 'x2') == {'x2'}
        assert invalidated(gateway, writer, (), [('MULTI',), get_k, ('INCR', 'k'), ('EXEC',)], []) == {'k'}
        wait_for('the keys of closed clients to go', lambda: info(gateway, 'everything', 'tracking_total_keys') == 0)


def test_redirect_reaches_a_resp2_subscriber() -> None:
    with tracked_cluster() as (_, gateway, writer), gateway.client(timeout=PATIENCE_S) as target:
        with tracking(gateway, 'REDIRECT', target.cmd('CLIENT', 'ID')) as client:
            target.cmd('SUBSCRIBE', '__redis__:invalidate')

            def attempt() -> set[str] | None:
                client.cmd('GET', 'k')
                writer.cmd('INCR', 'k')
                kind, channel, keys = target.cmd_reply()
                assert (kind, channel) == ('message', '__redis__:invalidate')
                return set(keys) if keys else None
            assert without_gap(attempt) == {'k'}


def test_all_types_databases_and_shards() -> None:
    cases: list[tuple[Command, Command]] = [
        (('HGETALL',), ('HINCRBY', 'f', 1)), (('LLEN',), ('RPUSH', 1)), (('SCARD',), ('SADD', 1)), (('ZCARD',), ('ZINCRBY', 1, 'm')),
        (('XRANGE', '-', '+'), ('XADD', '*', 'f', 1)), (('MGET', 'x', 'y', 'z'), ('INCR',)), (('EXISTS',), ('INCR',))]
    with tracked_cluster(sharded=True) as (_, gateway, writer):
        for database, (read, write) in itertools.product((0, 3), cases):
            key, select = str(read[0]), ('SELECT', database)
            reads: list[Command] = [select, ('DEL', key), (read[0], key, *read[1:])]
            assert invalidated(gateway, writer, (), reads, [select, (write[0], key, *write[1:])], key) == {key}
        writer.cmd('SELECT', 0)
        for read in ('EVAL', 'return redis.call("GET", KEYS[1])', 1, 'k'), ('CACHE.GET', 'k'), ('CACHE.LEASE', 'k'):
            # The GET makes the member write through its cached copy.
            assert invalidated(gateway, writer, (), [read], [('GET', 'k'), ('INCR', 'k')]) == {'k'}, read


def test_expiry_eviction_and_flushes() -> None:
    with tracked_cluster() as (_, gateway, writer):
        # NOLOOP hides the write that sets the TTL, so the invalidation is that of the expiry.
        assert invalidated(gateway, writer, ('NOLOOP',), [('GET', 'k'), ('SET', 'k', 1, 'PX', 20)], []) == {'k'}
        field = [('HSET', 'h', 'f', 1, 'g', 1), ('HGET', 'h', 'f'), ('HPEXPIRE', 'h', 20, 'FIELDS', 1, 'f')]
        assert invalidated(gateway, writer, ('NOLOOP',), field, [], 'h') == {'h'}
        for options, flush in itertools.product(((), ('BCAST', 'PREFIX', 'other')), ('FLUSHDB', 'FLUSHALL')):
            writer.cmd('SET', 'k', 1)
            with tracking(gateway, *options) as client:
                client.cmd('GET', 'k')
                writer.cmd(flush)
                assert client.read_push(PATIENCE_S) == NULL
        writer.cmd('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru')
        reads: list[Command] = [('CONFIG', 'SET', 'maxmemory', 'default'), ('SET', 'k', 'x' * (3 << 20), 'EX', 3600), ('STRLEN', 'k')]
        assert invalidated(gateway, writer, (), reads, [('CONFIG', 'SET', 'maxmemory', '2mb')]) == {'k'}


def test_a_null_is_repeated_and_its_keys_stay_tracked() -> None:
    """node-redis stores a reply that arrives together with a null."""
    with tracked_cluster() as (_, gateway, writer):
        def attempt() -> set[str] | None:
            writer.cmd('SET', 'k', 1)
            with tracking(gateway) as client:
                client.cmd('GET', 'k')
                writer.cmd('FLUSHALL')
                assert client.read_push(PATIENCE_S) == client.read_push(PATIENCE_S) == NULL
                client.cmd('GET', 'last')  # If the machine stalls, this key gets a null.
                writer.cmd('INCR', 'k')
                writer.cmd('INCR', 'last')
                return names_until(client, 'last')
        assert without_gap(attempt) == {'k', 'last'}


def test_a_blocked_client_is_notified() -> None:
    with tracked_cluster() as (_, gateway, writer):
        def attempt() -> set[str] | None:
            with tracking(gateway) as client:
                client.send(encode('GET', 'k') + encode('BLPOP', 'list', 0))
                client.cmd_reply()
                writer.cmd('INCR', 'k')
                return names_until(client, 'k')
        assert without_gap(attempt) == {'k'}


def test_bcast_omits_the_keys_that_a_user_may_not_read() -> None:
    secret = {'GATEWAY_SECRET': 'the-secret-of-gateways'}
    with behind_gateways(0, members=1, env=secret) as (cluster,), cluster.all[0].client(timeout=PATIENCE_S) as writer:
        writer.cmd('ACL', 'SETUSER', 'app', 'on', '>password', '~k', '+@all')
        assert invalidated(cluster.gateway(**secret), writer, ('BCAST', 'PREFIX', 'h', 'PREFIX', 'k'), [('AUTH', 'app', 'password')],
                           [('SET', 'hidden', 1), ('SET', 'k', 1)]) == {'k'}


def test_a_frozen_gateway_delays_no_write_and_reports_the_overflow() -> None:
    with tracked_cluster() as (_, gateway, writer), tracking(gateway) as client, tracking(gateway, 'BCAST', 'PREFIX', 'k') as listener:
        client.cmd('GET', 'k')
        gateway.signal(signal.SIGSTOP)
        writer.cmd('EVAL', 'local name = string.rep("x", 1000); for i = 1, 20000 do redis.call("SET", name .. i % 2, i) end', 0)
        gateway.signal(signal.SIGCONT)
        assert client.read_push(PATIENCE_S) == listener.read_push(PATIENCE_S) == NULL
        assert invalidated(gateway, writer, (), [('GET', 'k')], [('INCR', 'k')]) == {'k'}


def test_a_silent_member_makes_clients_drop_everything() -> None:
    with tracked_cluster() as (member, gateway, writer), tracking(gateway) as client, tracking(gateway, 'BCAST') as listener:
        client.cmd('GET', 'k')
        member.signal(signal.SIGSTOP)
        assert client.read_push(PATIENCE_S) == listener.read_push(PATIENCE_S) == NULL
        member.signal(signal.SIGCONT)
        assert invalidated(gateway, writer, (), [('GET', 'k')], [('INCR', 'k')]) == {'k'}


@traits(tier='extended')
def test_a_full_table_invalidates_its_oldest_keys() -> None:
    with tracked_cluster() as (_, gateway, _writer), tracking(gateway) as client:
        client.cmd('GET', 'k')
        for batch in range(1400):
            client.cmd('EXISTS', *(f'{batch}:{i}:'.ljust(1000, 'x') for i in range(50)))
        assert client.read_push(PATIENCE_S) in (['invalidate', ['k']], NULL)
        assert info(gateway, 'everything', 'tracking_total_keys') < (64 << 20) // 1000


@traits(tier='extended')
def test_node_redis_has_its_cache() -> None:
    folder = node_modules()
    with tracked_cluster() as (member, gateway, _):
        done = run('node', 'client_cache.mjs', gateway.resp, member.resp, cwd=folder)
        assert done.returncode == 0, done.stderr


@traits(tier='extended')
def test_redis_py_has_its_cache() -> None:
    python = recent_python('redis.cache')
    with tracked_cluster() as (member, gateway, _):
        done = run(python, os.path.join(os.path.dirname(__file__), 'client_cache_program.py'), gateway.resp, member.resp)
        assert done.returncode == 0, done.stderr


@traits(tier='extended')
def test_node_redis_counts_with_its_cache() -> None:
    folder = node_modules()
    with tracked_cluster() as (_, gateway, _):
        done = run('node', 'cached_counter.mjs', gateway.resp, cwd=folder)
        assert done.returncode == 0, done.stderr


@traits(tier='extended')
def test_redis_py_counts_with_its_cache() -> None:
    python = recent_python('redis.cache')
    with tracked_cluster() as (_, gateway, _):
        done = run(python, os.path.join(os.path.dirname(__file__), 'cached_counter_program.py'), gateway.resp)
        assert done.returncode == 0, done.stderr


def has_heard_of(client: Client, key: str) -> bool:
    """Returns true if an invalidation of the key has preceded the client's last reply, and forgets the pushes."""
    pushes = list(client.pushes)
    client.pushes.clear()
    return any(push == NULL or key in push[1] for push in pushes)


def test_earlier_changes_precede_the_reply_to_an_ordering_command() -> None:
    requests: list[list[Command]] = [[('SET', 'other', 1)], [('WATCH', 'watched')], [('EVAL_RO', 'return 1', 0)], [('BLPOP', 'list', 0)],
                                     [('LOCK.ACQUIRE', 'lock', 'SHARED')], [('MULTI',), ('INCR', 'other'), ('PING',), ('EXEC',)]]
    with tracked_cluster(sharded=True) as (_, gateway, writer):
        writer.cmd('RPUSH', 'list', *range(10))
        for options, commands in itertools.product([(), ('BCAST', 'PREFIX', 'k')], requests):
            with tracking(gateway, *options) as client:
                for value in range(5):
                    client.cmd('GET', 'k')
                    client.pushes.clear()
                    writer.cmd('SET', 'k', value)
                    for command in commands:
                        client.cmd(*command)
                    assert has_heard_of(client, 'k'), (options, commands)


def test_an_ordering_command_catches_up_the_other_connections_of_a_pool() -> None:
    with tracked_cluster(sharded=True) as (_, gateway, writer), tracking(gateway) as reader, tracking(gateway) as sibling:
        for value in range(20):
            reader.cmd('GET', 'k')
            reader.pushes.clear()
            writer.cmd('SET', 'k', value)
            sibling.cmd('WATCH', 'k')
            reader.cmd('PING')
            assert has_heard_of(reader, 'k')


def test_a_write_that_returns_a_large_value_follows_an_invalidation() -> None:
    with tracked_cluster() as (_, gateway, writer), tracking(gateway) as client:
        for size in 1 << 20, (1 << 20) + 1:
            writer.cmd('SET', 'large', 'x' * size)
            client.cmd('GET', 'k')
            client.pushes.clear()
            writer.cmd('SET', 'k', size)
            assert len(client.cmd('GETDEL', 'large')) == size
            assert has_heard_of(client, 'k')


def test_a_write_invalidates_the_copies_of_its_gateways_clients_first() -> None:
    writes: list[list[Command]] = [[('RPUSH', 'k', 1, 2, 3)], [('BLPOP', 'k', 0)], [('MULTI',), ('RPUSH', 'k', 4), ('EXEC',)],
                                   [('EVAL', "return redis.call('RPUSH', KEYS[1], 5)", 1, 'k')], [('DEL', 'k')]]
    with tracked_cluster() as (_, gateway, _), gateway.client(timeout=PATIENCE_S) as writer:
        for options, database in itertools.product([(), ('BCAST',)], [0, 3]):
            with tracking(gateway, *options) as reader:
                for client in reader, writer:
                    client.cmd('SELECT', database)
                for commands in writes:
                    reader.cmd('LLEN', 'k')
                    reader.pushes.clear()
                    for command in commands:
                        writer.cmd(*command)
                    reader.cmd('PING')
                    assert has_heard_of(reader, 'k'), (options, database, commands)


def test_the_id_of_another_process_names_no_client() -> None:
    with tracked_cluster() as (member, gateway, at_member), tracking(gateway) as client:
        strangers = [gateway.client() for _ in range(20)]
        foreign = at_member.cmd('CLIENT', 'ID')
        assert all(0 < stranger.cmd('CLIENT', 'ID') < 2 ** 53 for stranger in strangers)
        expect_error('ERR', client.cmd, 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', foreign)
        assert client.cmd('CLIENT', 'UNBLOCK', foreign) == 0
        assert client.cmd('CLIENT', 'KILL', 'ID', foreign, 'SKIPME', 'no') == 0
        for stranger in strangers:
            stranger.close()
