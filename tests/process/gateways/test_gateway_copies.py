"""Gateways keep copies of the strings in chosen databases, and their reads are never stale."""
import concurrent.futures
import signal
import threading

from harness import CALM, Cluster, expect_error, needs_one_program, released, retry, wait_for, wait_raised
from resp import as_map, encode
from security.test_acl import as_user, set_user
from support.gateway_links import ProxiedGatewayCluster
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended')
SECRET = {'GATEWAY_SECRET': 'sixteen bytes and more'}


def in_database(node, database=1, proto=2):
    client = node.client(proto, timeout=60)
    client.cmd('SELECT', database)
    return client


def turn_on(cluster):
    needs_one_program('it has no copies at gateways', since=13)
    admin = in_database(cluster.nodes[0])
    assert retry(admin.cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'yes') == 'OK'
    return admin


def stats(client):
    return as_map(client.cmd('CACHE.STATS'))


def hits(client, *command):
    """Returns how many keys the command has read from the gateway's copies."""
    before = stats(client)['hits']
    client.cmd(*command)
    return stats(client)['hits'] - before


def cache(client, *keys):
    wait_for(f'copies of {keys}', lambda: hits(client, 'MGET', *keys) == len(keys), timeout=60)


def test_every_kind_of_write_invalidates_the_copies():
    writes = {
        'set': (('SET', 'set', 'new'), 'new'),
        'append': (('APPEND', 'append', '+'), 'old+'),
        'delete': (('DEL', 'delete'), None),
        'rename': (('RENAME', 'source', 'rename'), 'old source'),
        'script': (('EVAL', "return redis.call('SET', 'script', 'new')", 0), 'new'),
        'expire': (('PEXPIREAT', 'expire', 1), None),
        'absent': (('SET', 'absent', 'new'), 'new'),
        'own': (('SET', 'own', 'new'), 'new'),
        'flush': (('FLUSHDB',), None),
    }
    with behind_gateways(2) as (cluster, *gateways):
        admin, readers = turn_on(cluster), [in_database(gateway) for gateway in gateways]
        admin.cmd('MSET', 'source', 'old source', *(word for key in writes if key != 'absent' for word in (key, 'old')))
        for key, (command, value) in writes.items():
            for reader in readers:
                cache(reader, key)
            (readers[0] if key == 'own' else admin).cmd(*command)
            assert [reader.cmd('GET', key) for reader in readers] == [value, value], key


def test_only_strings_of_chosen_databases_are_copied():
    with behind_gateways(members=1) as (cluster, gateway):
        admin, reader, other = turn_on(cluster), in_database(gateway), in_database(gateway, 2)
        assert as_map(admin.cmd('CONFIG', 'GET', 'gateway-copies-db[12]')) == {'gateway-copies-db1': 'yes', 'gateway-copies-db2': 'no'}
        other.cmd('SET', 'k', 'other')
        admin.cmd('HSET', 'hash', 'field', 1)
        admin.cmd('SET', 'large', 'x' * (2 << 20))
        admin.cmd('MSET', 'k', 'v', 'l', 'w')
        cache(reader, 'k', 'l')
        for command in ('GET', 'k'), ('CACHE.LEASE', 'k'), ('STRLEN', 'l'):
            wait_for(f'a hit of {command}', lambda command=command: hits(reader, *command) == 1)
        assert as_map(reader.cmd('CACHE.LEASE', 'k'))['value'] == 'v'
        for _ in range(3):
            assert hits(other, 'GET', 'k') == hits(reader, 'GET', 'large') == hits(reader, 'EXISTS', 'hash') == 0
            assert reader.cmd('MGET', 'k', 'hash', 'l') == ['v', None, 'w'] and len(reader.cmd('GET', 'large')) == 2 << 20
            expect_error('WRONGTYPE', reader.cmd, 'GET', 'hash')
        reader.send(encode('GET', 'k') + encode('SET', 'k', 'new') + encode('GET', 'k') + encode('MGET', 'k', 'l'))
        assert [reader.cmd_reply() for _ in range(4)] == ['v', 'OK', 'new', ['new', 'w']]
        reader.cmd('CONFIG', 'SET', 'gateway-copies-db1', 'no')
        assert hits(reader, 'GET', 'l') == 0


def test_the_setting_outlasts_a_restart_and_names_its_neighbours():
    with Cluster(1, env={'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        node, admin = cluster.nodes[0], turn_on(cluster)
        expect_error('ERR', admin.cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'maybe')
        admin.cmd('CONFIG', 'SET', 'gateway-copies-db2', 'yes', 'maxmemory-db2', '1gb', 'gateway-copies-db3', 'yes')
        admin.cmd('CONFIG', 'SET', 'gateway-copies-db2', 'no')
        admin.cmd('SET', 'page', 1)
        in_database(node, 0).cmd('LPUSH', 'jobs', 1)
        wait_for('the warning', lambda: 'database 0 shares this Raft group with database 1' in node.log())
        node.terminate()
        node.start()
        cluster.wait_ready()
        wait_for('the setting', lambda: as_map(node.client().cmd('CONFIG', 'GET', 'gateway-copies-db[123]')) == {
            'gateway-copies-db1': 'yes', 'gateway-copies-db2': 'no', 'gateway-copies-db3': 'yes'})


def test_the_setting_is_refused_where_it_cannot_work():
    with Cluster(1, env={'CACHE_WRITE_POLICY': 'back'}) as cluster:
        wait_raised(cluster)
        assert 'CACHE_WRITE_POLICY' in expect_error('ERR', cluster.nodes[0].client().cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'yes')
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0].start(released('d033241'))
        cluster.wait_ready()
        node.terminate()
        node.start()
        cluster.wait_ready()
        assert 'version 13' in expect_error('LOADING', node.client().cmd, 'CONFIG', 'SET', 'gateway-copies-db1', 'yes')


def test_a_frozen_gateway_delays_a_write_and_then_reads_the_new_value():
    with behind_gateways(members=1) as (cluster, gateway):
        admin, reader = turn_on(cluster), in_database(gateway)

        def write_waits_for_the_lease():
            value = admin.cmd('INCR', 'k')
            cache(reader, 'k')
            gateway.freeze()
            reader.send(encode('GET', 'unrelated'))
            admin.cmd('INCR', 'k')
            reader.send(encode('GET', 'k'))
            gateway.signal(signal.SIGCONT)
            assert [reader.cmd_reply(), reader.cmd_reply()] == [None, str(value + 1)]
            return stats(admin)['gateway_waits'] > 0

        # On a busy machine, the lease may have expired before the write arrives.
        wait_for('a write that waits', write_waits_for_the_lease, timeout=90)
        member = cluster.nodes[0]
        assert member.metric('synaxis_cache_gateway_waits_total') > 0
        wait_for('the name in the log', lambda: f'writes waited for the lease of gateway {gateway.name} ' in member.log())


def test_readers_see_no_stale_value_while_leaders_fail():
    with behind_gateways(2) as (cluster, *gateways), concurrent.futures.ThreadPoolExecutor() as pool:
        turn_on(cluster).close()
        writer, reader, done = in_database(gateways[0]), in_database(gateways[1]), threading.Event()
        keys = [f'key{number}' for number in range(60)]

        def keep_reading():
            with in_database(gateways[1]) as client:
                while not done.wait(0.01):
                    client.cmd('MGET', *keys)

        reading = pool.submit(keep_reading)
        try:
            for number, stop in enumerate(('terminate', 'kill')):
                cache(reader, *keys)
                name = as_map(retry(in_database(cluster.nodes[0]).cmd, 'CACHE.STATE', 'key0'))['home']
                leader = next((node for node in cluster.nodes if node.name == name), cluster.nodes[0])
                getattr(leader, stop)()
                for key in keys:
                    writer.cmd('SET', key, number)
                    assert reader.cmd('GET', key) == str(number), (stop, key)
                leader.start()
                cluster.wait_ready()
        finally:
            done.set()
        reading.result()


def test_copies_respect_access_rules_expiry_and_tracking():
    with behind_gateways(0, members=1, env=SECRET) as (cluster,):
        admin, gateway = turn_on(cluster), cluster.gateway(**SECRET)
        reader, tracker = in_database(gateway), in_database(gateway, proto=3)
        set_user(cluster.nodes[0], 'ann', 'on', '>pw', '~public*', '+@all')
        admin.cmd('MSET', 'secret', 1, 'tracked', 1, 'mortal', 1)
        cache(reader, 'secret', 'tracked', 'mortal')
        with retry(as_user, gateway, 'ann', 'pw') as ann:
            ann.cmd('SELECT', 1)
            for command in 'GET', 'MGET', 'CACHE.LEASE':
                expect_error('NOPERM', ann.cmd, command, 'secret')
        tracker.cmd('CLIENT', 'TRACKING', 'ON')
        assert hits(tracker, 'GET', 'tracked') == hits(tracker, 'CACHE.LEASE', 'tracked') == 0
        admin.cmd('SET', 'tracked', 2)
        assert tracker.read_push(60)[1] in (['tracked'], None)
        admin.cmd('PEXPIRE', 'mortal', 2500)
        while admin.cmd('EXISTS', 'mortal'):
            reader.cmd('GET', 'mortal')
        assert reader.cmd('GET', 'mortal') is None


def test_hits_count_as_uses_for_eviction_and_copies_stay_within_their_limit():
    with behind_gateways(0, members=1) as (cluster,):
        admin, reader = turn_on(cluster), in_database(cluster.gateway(CACHE_SIZE='64kb'))
        admin.cmd('CONFIG', 'SET', 'maxmemory-policy-db1', 'allkeys-lfu')
        keys = [f'key{number}' for number in range(200)]
        admin.cmd('MSET', 'hot', 1, *(word for key in keys for word in (key, 'x' * 1000)))
        cache(reader, 'hot')
        wait_for('the policy', lambda: as_map(reader.cmd('CONFIG', 'GET', 'maxmemory-policy'))['maxmemory-policy'] == 'allkeys-lfu')

        def frequency_after_hits():
            cache(reader, 'hot')
            reader.send(encode('GET', 'hot') * 1000)
            assert {reader.cmd_reply() for _ in range(1000)} == {'1'}
            return admin.cmd('OBJECT', 'FREQ', 'hot')

        # The count rises with the square root of the uses, so the few reads at the leader cannot reach this.
        wait_for('the reports', lambda: frequency_after_hits() >= 60, timeout=60)
        wait_for('evictions', lambda: all(reader.cmd('GET', key) for key in keys) and stats(reader)['evicted'] > 0)
        assert stats(reader)['bytes'] <= 64 << 10


def test_a_gateway_reads_at_the_leader_over_a_relayed_link():
    with ProxiedGatewayCluster(3, {'GROUPS': '1', 'REQUEST_TIMEOUT': '30s', **CALM}) as cluster:
        wait_raised(cluster)
        cluster.settle_leaders()
        admin, gateway = turn_on(cluster), cluster.gateway()
        reader = in_database(gateway)
        admin.cmd('SET', 'k', 'old')
        cache(reader, 'k')
        cluster.break_link(gateway, cluster.leader())
        admin.cmd('SET', 'k', 'new')
        assert reader.cmd('GET', 'k') == 'new' and not any(hits(reader, 'GET', 'unwritten') for _ in range(200))
        cluster.proxy.heal()
        cache(reader, 'k')


@traits(tier='full', long_timeout=True)
def test_hundreds_of_gateways_neither_stop_writes_nor_take_the_slots_of_members():
    with behind_gateways(0, env={'GROUPS': '1', **CALM}) as (cluster,):
        cluster.settle_leaders()
        admin, newcomer = turn_on(cluster), cluster.followers()[-1]
        for wave in range(10):
            key, gateways = f'key{wave}', [cluster.start_gateway() for _ in range(30)]
            cluster.wait_ready(gateways)
            readers = [in_database(gateway) for gateway in gateways]
            for reader in readers:
                cache(reader, key)
            for reader in readers:
                reader.cmd('GET', key)  # This keeps the leases of the first ones alive.
            for gateway in gateways[:10]:
                gateway.freeze()
            for gateway in gateways[10:20]:
                gateway.kill()
            admin.cmd('SET', key, 'new')
            for gateway in gateways[:10]:
                gateway.signal(signal.SIGCONT)
            assert {reader.cmd('GET', key) for reader in readers[:10] + readers[20:]} == {'new'}
            for reader in readers:
                reader.close()
        member = in_database(newcomer)
        wait_for('a copy at a member', lambda: hits(member, 'GET', 'key0') == 1)
