"""INFO and CONFIG: command and error counters match those of Redis, and Redis settings report this server's values."""
import os
import re

from harness import SLOW, Cluster, expect_error, wait_for, wait_raised
from resp import Client, as_map, encode
from streams_compare import Redis
from support.compat_data import make_snapshots, speaker
from traits import traits

TRAITS = traits(pbft=True)

WORK = ['GET a', 'GET', 'GET b x', 'SET a x', 'INCR a', 'NOSUCH', 'MULTI', 'GET a', 'GET', 'EXEC', 'MULTI', 'GET a', 'INCR a', 'EXEC', 'MULTI', 'SET a 1',
        'DISCARD', 'EXEC', 'PING', 'MGET a b', 'SETEX a 0 x', 'CLIENT ID', 'XINFO STREAM s', 'XINFO STREAM']


def counted(client):
    """Returns {command: (calls, rejected, failed)} and {error code: count}, from INFO."""
    said = client.cmd('INFO', 'commandstats', 'errorstats')
    rows = re.findall(r'cmdstat_([a-z|]+):calls=(\d+),usec=\d+,usec_per_call=\d+\.\d\d,rejected_calls=(\d+),failed_calls=(\d+)\r\n', said)
    return {row[0]: row[1:] for row in rows if row[0] not in ('info', 'config|resetstat')}, dict(re.findall(r'errorstat_(\w+):count=(\d+)\r\n', said))


def test_commands_are_counted_as_in_redis():
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        seen = []
        for port in redis.port, cluster.nodes[0].resp:
            with Client(port, timeout=10 * SLOW) as client:
                client.cmd('PING')
                client.cmd('CONFIG', 'RESETSTAT')
                for _ in range(3):
                    client.send('\r\n'.join([*WORK, '']).encode())
                    for _ in WORK:
                        client.read()
                seen.append(counted(client))
        assert seen[0] == seen[1] and seen[0][0]['get'] == ('6', '9', '0'), seen
        with cluster.nodes[0].client() as client:
            client.cmd('CONFIG', 'RESETSTAT')
            assert counted(client) == ({}, {}) and 'total_commands_processed:2\r' in client.cmd('INFO', 'stats')


def test_a_wait_counts_until_its_answer():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        client.cmd('XREAD', 'BLOCK', 50, 'STREAMS', 's', '$')
        assert int(re.search(r'cmdstat_xread:calls=1,usec=(\d+)', client.cmd('INFO', 'commandstats'))[1]) >= 50000
        client.cmd('CONFIG', 'SET', 'latency-tracking-info-percentiles', '100')
        assert float(fields(client, 'latencystats')['latency_percentiles_usec_xread'].removeprefix('p100=')) >= 50000


def test_sections_of_info():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        def sections(*words):
            return re.findall(r'^# (\w+)', client.cmd('INFO', *words), re.M)
        usual, everything = sections(), sections('everything')
        assert sections('SERVER', 'cpu', 'nosuch') == ['Server', 'CPU'] and sections('nosuch') == []
        assert sections('default') == usual and sections('all') == everything
        assert set(everything) - set(usual) == {'Commandstats', 'Latencystats', 'Databases'}
        assert sections('commandstats', 'latencystats', 'databases', 'default') == everything and 'cluster_enabled:0' in client.cmd('INFO', 'cluster')


def fields(client, *sections):
    return dict(line.split(':', 1) for line in client.cmd('INFO', *sections).splitlines() if ':' in line)


def test_lookups_errors_and_watches_are_counted():
    lines = ['SET a 1', 'HSET h f v', 'GET a', 'GET a', 'GET b', 'GET b', 'HGET h f', 'HGET g f', 'MGET a c d', 'INCR a', 'NOSUCH',
             'INCR h', 'AUTH nobody x', "EVAL return(redis.call('GET','a')) 0", 'WATCH a b a']
    expected = {'keyspace_hits': '5', 'keyspace_misses': '5', 'total_error_replies': '3', 'acl_access_denied_auth': '1',
                'watching_clients': '1', 'total_watched_keys': '2', 'number_of_cached_scripts': '1'}
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('GET', 'uncounted')
        client.cmd('CONFIG', 'RESETSTAT')
        for line in lines:
            client.send(encode(*line.split()))
            client.read()
        info = fields(client, 'all')
        assert {name: info[name] for name in expected} == expected, info
        assert re.fullmatch(r'p50=[\d.]+,p99=[\d.]+,p99.9=[\d.]+', info['latency_percentiles_usec_get'])
        assert re.search(r' watch=2 qbuf=26 .* cmd=client\|info ', client.cmd('CLIENT', 'INFO'))
        client.cmd('WATCH', 'one more')
        assert ' watch=3 ' in client.cmd('CLIENT', 'INFO')


@traits(tier='extended')
def test_info_describes_the_process_and_the_data():
    with Cluster(1, env={'REQUEST_TIMEOUT': '60s'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        before = fields(client)
        assert before['arch_bits'] == '64' and os.uname().release in before['os']
        assert os.path.exists(f'/proc/{before["process_id"]}')
        for line in ('SET a 1 EX 100000', 'SET a 2 NX', 'SET b 1 PX 1', 'HSET h f 1 g 1 i 1', 'HPEXPIRE h 1 FIELDS 2 f g', 'DEL c'):
            client.cmd(*line.split())
        client.cmd('EVAL', "for i = 1, 1000 do redis.call('SET', 'a', 2, 'NX') end", 0)  # This changes nothing.
        wait_for('the expiry', lambda: (info := fields(client))['expired_keys'] == '1' and info['expired_subkeys'] == '2')
        after = fields(client)
        assert 4 <= int(after['rdb_changes_since_last_save']) - int(before['rdb_changes_since_last_save']) < 1000
        assert 90_000_000 < int(after['db0'].split('avg_ttl=')[1]) <= 100_000_000
        for name in ('master_repl_offset', 'used_memory_dataset', 'total_net_input_bytes'):
            assert int(after[name]) > int(before[name]), name
        client.cmd('HEXPIRE', 'h', 100000, 'FIELDS', 1, 'i')
        client.cmd('RENAME', 'h', 'g')
        assert fields(client)['db0'].endswith(',subexpiry=1')
        for _ in range(10):
            client.cmd('EVAL', "for i = 1, 1000 do redis.call('INCR', 'n') end", 0)
        assert int(fields(client)['rdb_changes_since_last_save']) > 10000
        make_snapshots(speaker(cluster.nodes[0]), cluster.all, ['a'])
        wait_for('the snapshot', lambda: int(fields(client)['rdb_changes_since_last_save']) < 10000)


def test_config():
    with Cluster(1, env={'CACHE_MEMORY': '64mb'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)

        def shown(*patterns):
            return as_map(client.cmd('CONFIG', 'GET', *patterns))
        assert shown('maxmemory', 'max*policy') == {'maxmemory': str(64 << 20), 'maxmemory-policy': 'noeviction'}
        assert shown('APPEND*') == {'appendonly': 'yes', 'appendfsync': 'always'}
        assert shown('s[a]ve', 'timeout', 'notify-keyspace-events', 'proto-max-bulk-len', 'nosuch') == \
            {'save': '', 'timeout': '0', 'notify-keyspace-events': '', 'proto-max-bulk-len': str(512 << 20)}
        assert shown('port') == {'port': str(cluster.nodes[0].resp)} and set(shown('*')) >= {'databases', 'maxclients', 'request-timeout', 'lock-ttl'}
        for words in (['maxmemory-policy', 'noeviction'], ['maxmemory', '64mb'], ['save', '', 'appendonly', 'YES'], ['request-timeout', '4000']):
            assert client.cmd('CONFIG', 'SET', *words) == 'OK', words
        fixed = {'save': '60 1', 'appendonly': 'no', 'notify-keyspace-events': 'Q', 'maxmemory': 'x', 'groups': '9', 'maxmemory-policy': 'x'}
        for name, value in fixed.items():
            assert f"'{name}'" in expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'request-timeout', '5000', name, value), name
        assert shown('request-timeout') == {'request-timeout': '4000'}, 'all or nothing'


def test_config_mistyped():
    lines = ('CONFIG', 'CONFIG FOO', 'CONFIG GET', 'CONFIG SET', 'CONFIG SET a', 'CONFIG SET a b', 'CONFIG SET a b c', 'CONFIG SET save "" save ""',
             'CONFIG RESETSTAT x', 'CONFIG REWRITE', 'CONFIG GET nosuch')
    with Redis() as redis, Cluster(1) as cluster, Client(redis.port) as theirs, cluster.nodes[0].client() as ours:
        for line in lines:
            replies = []
            for client in theirs, ours:
                client.send(line.encode() + b'\r\n')
                replies.append(str(client.read()))
            assert replies[0] == replies[1], (line, replies)


def test_a_refused_config_set_names_its_argument_and_changes_nothing():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        for name, value, why in (('port', 1, 'Unable to listen'), ('maxmemory-clients', '101%', 'percentage argument'),
                                 ('maxmemory-clients', '100%', 'it cannot be set')):
            assert f"'{name}') - {why}" in expect_error('ERR', client.cmd, 'CONFIG', 'SET', 'slowlog-max-len', 1, name, value)
        assert client.cmd('CONFIG', 'GET', 'slowlog-max-len')[1] == '128'
