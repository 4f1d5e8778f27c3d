"""The command line's views of queues, keys and locks, queue purge, and options before the command."""
import json
import os
import signal
import subprocess
import time

from harness import BINARY, CALM, SLOW, Cluster, acquire, expect_error, needs_raft, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from queue_help import spread
from resp import as_map
from test_cli import environment, synaxis
from traits import traits


def output(cluster, *words):
    done = synaxis(cluster, *words)
    assert done.returncode == 0, done
    return done.stdout


def figures(cluster, *words):
    rows = json.loads(output(cluster, *words, 'queue', 'list', '--json'))
    return {row['topic']: [row[name] for name in ('depth', 'groups', 'lag', 'in_flight', 'dead')] for row in rows}


def consume(client, topic, group, count):
    messages = client.cmd('QUEUE.CONSUME', topic, 'GROUP', group, 'CONSUMER', 'c', 'COUNT', count, 'BLOCK', 10000)
    return [as_map(message) for message in messages]


def test_options_may_precede_the_command():
    with Cluster(1, start=False) as cluster:
        for words in ['--json', 'version'], ['--json', '--version'], ['--user', 'server', '-t', '1s', '--json', 'version']:
            assert 'version' in json.loads(output(cluster, *words))
        assert 'usage: synaxis lock run' in output(cluster, '--help', 'lock', '--ttl', '5s', 'run')
        for words in (['--node-id', 'server', 'server', '--print-config'], ['--print-config', 'server', '--node-id', 'server'],
                      ['server', '--node-id', 'server', '--print-config']):
            assert [line for line in output(cluster, *words).splitlines() if line.startswith('NODE_ID') and 'server' in line], words
        for words, said in ((['--nodez', 'x', 'status'], 'did you mean --nodes'), (['--dot', 'status'], 'status takes no option --dot'),
                            (['--json', 'lock'], 'which of its commands'), (['--json', 'stauts'], "did you mean 'status'"),
                            (['--nodes'], 'Commands:'), (['lock', '--ownr', 'ann', 'run'], 'did you mean --owner'),
                            (['--wait', 'cluster', 'add'], 'cluster add: too few'), (['--wait', '1s', 'lock', 'run'], 'lock run: too few')):
            done = synaxis(cluster, *words)
            assert done.returncode == 2 and said in done.stderr, done
        for words in ['--typo', 'status', '--check'], ['--check', '--typo', 'status'], ['--nodes', 'status', '--check'], ['status', '--check=1']:
            done = synaxis(cluster, *words)
            assert done.returncode == 3 and done.stdout.startswith('SYNAXIS UNKNOWN - invalid arguments'), done
        typed = 'COMP_WORDS=(synaxis --nodes a : 1 user p); COMP_CWORD=6; _synaxis; echo "${COMPREPLY[@]}"'
        assert subprocess.check_output(['bash', '-c', output(cluster, 'completion', 'bash') + typed], text=True).split() == ['password']


def test_queue_groups_shows_a_group_that_was_only_created_by_a_seek():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        retry(client.cmd, 'QUEUE.CREATE', 'orders', 'PARTITIONS', 3, *spread(client.cmd))
        client.cmd('QUEUE.JOIN', 'orders', 'GROUP', 'workers', 'CONSUMER', 'c', 'TTL', 600000)
        client.cmd('QUEUE.SEEK', 'orders', 'GROUP', 'workers', 'BEGIN')
        client.cmd('QUEUE.SEEK', 'orders', 'GROUP', 'audit', 'BEGIN')
        client.cmd('QUEUE.SEEK', 'orders', 'GROUP', 'replay', 'BEGIN', 'PARTITION', 2)
        rows = json.loads(output(cluster, 'queue', 'groups', 'orders', '--json'))
        assert [(row['group'], row['members']) for row in rows] == [('workers', 1), ('audit', 0), ('replay', 0)]


@traits(tier='extended', pbft=True)
def test_queues_are_listed_and_purged():
    with Cluster(3, env=CALM) as cluster, cluster.nodes[1].client(timeout=30) as client:
        wait_raised(cluster)
        client.cmd('QUEUE.CREATE', 'orders', 'PARTITIONS', 3, 'MAXDELIVER', 1, *spread(client.cmd))
        client.cmd('QUEUE.CREATE', 'audit', 'RETENTION', 1000000)
        for number in range(10):
            client.cmd('QUEUE.PUBLISH', 'orders', number, 'KEY', 'a', 'HEADER', 'kind', 'test')
            client.cmd('QUEUE.PUBLISH', 'audit', number)
        client.cmd('QUEUE.SEEK', 'orders', 'GROUP', 'slow', 'BEGIN')
        fast, slow = consume(client, 'orders', 'fast', 4), consume(client, 'orders', 'slow', 2)
        client.cmd('QUEUE.NACK', 'orders', 'GROUP', 'fast', fast[0]['receipt'])
        client.cmd('QUEUE.PUBLISH', 'orders', 'later', 'KEY', 'b', 'DELAY', 600000)
        client.cmd('XADD', 'log', '*', 'f', 'v')
        assert figures(cluster) == {'orders': [11, 2, 9, 5, 1], 'audit': [10, 0, None, 0, 0], 'log': [1, 0, None, 0, 0]}
        assert as_map(client.cmd('QUEUE.LAG', 'orders', 'GROUP', 'slow'))['lag'] == 9
        assert as_map(client.cmd('QUEUE.LIST')[0]).items() <= json.loads(output(cluster, 'queue', 'list', '--json'))[0].items()
        assert output(cluster, 'queue', 'list').splitlines()[1].split()[:10] == 'orders queue 3 11 2 9 5 1 8 1'.split()
        info, peeked = output(cluster, 'queue', 'info', 'orders'), output(cluster, 'queue', 'peek', 'orders', *fast[0]['id'].split(':')[1:])
        assert '{' not in info + peeked and 'REDELIVERED' in info and ' slow ' in info and 'kind=test' in peeked, info + peeked

        client.cmd('ACL', 'SETUSER', 'ann', 'on', 'nopass', '%R~audit', '+@read')
        login = ['--user', 'ann', '--password', 'any']
        assert figures(cluster, *login)['orders'] == [None] * 5 and figures(cluster, *login)['audit'][0] == 10
        done = synaxis(cluster, *login, 'queue', 'list')
        assert done.stdout.splitlines()[1].split()[3:] == ['unknown'] * 9 and 'NOPERM' in done.stderr, done

        assert synaxis(cluster, 'queue', 'purge', 'orders').returncode == 2 and figures(cluster)['orders'][0] == 11
        expect_error('WRONGTYPE', client.cmd, 'QUEUE.PURGE', 'log')
        for topic, count in ('orders', 11), ('audit', 10), ('log', 1), ('orders', 0):
            assert output(cluster, 'queue', 'purge', topic, '--yes') == f'{count}\n'
        assert 'NOTOPIC' in synaxis(cluster, 'queue', 'purge', 'none', '--yes').stderr
        expect_error('STALERECEIPT', client.cmd, 'QUEUE.ACK', 'orders', 'GROUP', 'slow', slow[0]['receipt'])
        partitions = json.loads(output(cluster, 'queue', 'info', 'audit', '--json'))['partition_list']
        assert not any(partition['expired'] for partition in partitions)
        for node in cluster.all:
            node.kill()
        cluster.start()
        assert figures(cluster) == {'orders': [0, 2, 0, 0, 0], 'audit': [0, 0, None, 0, 0], 'log': [0, 0, None, 0, 0]}
        output(cluster, 'queue', 'publish', 'orders', 'after')
        assert output(cluster, 'queue', 'consume', 'orders', '-g', 'slow', '--consumer', 'c', '--count', 1) == 'after\n'


def test_new_topics_are_reported_and_keys_are_listed():
    with Cluster(1) as cluster, cluster.nodes[0].client(timeout=30) as client:
        wait_raised(cluster)

        def said(*words):
            done = synaxis(cluster, 'queue', *words)
            assert done.returncode == 0, done
            return done.stderr
        assert "creating topic 'orders'" in said('publish', 'orders', 'x')
        assert said('publish', 'orders', 'x') == said('consume', 'orders', '-g', 'billing', '--count', 1) == ''
        assert "topic 'ordrs', which does not exist yet (did you mean 'orders'?)" in said('consume', 'ordrs', '-g', 'g', '--block', 0)
        assert "did you mean 'billing'" in said('consume', 'orders', '-g', 'biling', '--block', 0)
        assert "group 'billings', which does not exist yet (did you mean 'billing'?)" in said('seek', 'orders', 'END', '-g', 'billings', '--yes')
        assert synaxis(cluster, 'queue', 'seek', 'orders', int(time.time()) - 3600, '-g', 'billing').returncode == 2
        assert said('seek', 'orders', 'END', '-g', 'billing', '--yes') == said('lag', 'orders', '-g', 'billings') == ''
        for command, code in (['lag'], 1), (['dlq'], 1), (['redrive'], 0), (['forget', '--yes'], 0):
            done = synaxis(cluster, 'queue', *command, 'orders', '-g', 'audit')
            assert done.returncode == code and "consumer group 'audit' does not exist" in done.stderr, done
        assert said('consume', 'other', '-g', 'g', '--block', 0, '--quiet') == ''

        keys = {f'price:{number}' for number in range(2500)}
        client.cmd('MSET', *[word for key in keys for word in (key, 1)])
        client.cmd('SET', 'two\nlines', 1)
        assert sorted(output(cluster, 'cache', 'keys', 'price:*').split()) == sorted(keys)
        assert set(json.loads(output(cluster, 'cache', 'keys', '--type', 'string', '--json'))) == keys | {'two\nlines'}
        assert output(cluster, 'cache', 'keys', '--match', 'two*') == 'two\\x0alines\n'
        assert len(output(cluster, 'cache', 'keys', '--count', 3).split()) == 3
        assert output(cluster, '--db', 1, 'cache', 'keys', '--json') == output(cluster, 'cache', 'keys', '--type', 'hash', '--json') == '[]\n'
        assert synaxis(cluster, 'cache', 'keys', '--type', 'hsah').returncode == 2


@traits(tier='full')
def test_commands_leave_a_node_that_is_cut_off():
    with ProxiedCluster(3, env={'REQUEST_TIMEOUT': f'{int(500 * SLOW)}ms'}) as cluster:
        wait_raised(cluster)
        alone = cluster.all[0]
        retry(alone.client().cmd, 'QUEUE.CREATE', 'orders')
        cluster.proxy.isolate(alone.name)
        wait_for('the refusal', lambda: 'NOQUORUM' in synaxis(cluster, 'lock', 'info', 'job', '--timeout', f'{int(2 * SLOW)}s').stderr, 60)
        nodes = ['--nodes', ','.join(f'127.0.0.1:{node.resp}' for node in cluster.all), '--timeout', f'{int(15 * SLOW)}s']
        for command in 'user list', 'cache set key 1 --nx', 'lock run job -- true', 'queue publish orders x --quiet', 'queue list':
            output(cluster, *nodes, *command.split())
        assert 'trying on' not in synaxis(cluster, *nodes, 'backup', os.path.join(cluster.base, 'backup')).stderr
        assert os.path.exists(os.path.join(cluster.base, 'backup'))
        alone.kill()
        output(cluster, *nodes, 'cache', 'set', 'key', 2, '--xx')


@traits(tier='full')
def test_a_watch_follows_failures_and_nothing_is_zero_without_a_majority():
    needs_raft('it counts on a majority of two')
    with Cluster(3, env={**CALM, 'REQUEST_TIMEOUT': '1000'}) as cluster, cluster.nodes[2].client(timeout=30) as client:
        wait_raised(cluster)
        for command in 'QUEUE.PUBLISH orders x', 'SET key 1', 'SESSION.CREATE TTL 600000':
            retry(client.cmd, *command.split())
        nodes = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
        with subprocess.Popen([BINARY, '--nodes', nodes, 'lock', 'watch', 'job', '--json', '--interval', '100ms'], stdout=subprocess.PIPE,
                              text=True, env=environment(cluster)) as child:
            def expect(**fields):
                while not fields.items() <= (event := json.loads(child.stdout.readline())).items():
                    assert event['event'] in ('unknown', 'current'), event
            try:
                expect(event='current', owners=[])
                acquire(client, 'job', 'OWNER', 'ann', 'TTL', 600000)
                expect(event='granted', owner='ann')
                cluster.nodes[0].kill()
                expect(event='unknown')
                expect(event='current', owners=['ann'])
                retry(client.cmd, 'LOCK.FORCE', 'job', 'REASON', 'test')
                expect(event='forced')
                cluster.nodes[2].kill()
                expect(event='unknown')
            finally:
                child.send_signal(signal.SIGINT)
            assert child.wait(20 * SLOW) == 0
        wait_for('the last node to notice', lambda: not cluster.nodes[1].ready())
        commands = ('queue list', 'queue info orders', 'queue groups orders', 'queue lag orders -g g', 'queue dlq orders -g g',
                    'queue peek orders 0 0', 'queue tail orders', 'queue purge orders --yes', 'queue redrive orders -g g',
                    'queue consume orders -g g --block 0', 'cache keys', 'cache keys --json', 'cache get none',
                    'cache del none', 'cache invalidate key', 'lock list', 'lock graph', 'lock graph --dot', 'lock info job',
                    'lock check job 1', 'lock watch job', 'session list', 'user list', 'user remove ann')
        children = {command: subprocess.Popen([BINARY, '--timeout', '3s', *command.split()], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                              text=True, env=environment(cluster, 1)) for command in commands}
        results = {command: (*child.communicate(timeout=30 * SLOW), child.returncode) for command, child in children.items()}
        wrong = {command: result for command, result in results.items() if result[0] or not result[1] or result[2] not in (3, 124)}
        assert not wrong, wrong
        done = synaxis(cluster, 'cache', 'state', 'key', '--json', node=1)
        versions = {row['node']: row['version'] for row in json.loads(done.stdout)['nodes']}
        assert versions['n1'] is None and versions['n3'] is None and 'unknown' in done.stderr, done


def test_a_renewal_without_a_ttl_does_not_shorten_a_lock():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        lock_id = str(acquire(client, 'report', 'TTL', 3600000)['lock_id'])

        def remaining_ms():
            return json.loads(output(cluster, 'lock', 'info', 'report', '--json'))['holders'][0]['ttl_ms']
        output(cluster, 'lock', 'renew', 'report', lock_id)
        assert remaining_ms() > 3000000
        output(cluster, 'lock', 'renew', 'report', lock_id, '--ttl', '20min')
        assert 600000 < remaining_ms() <= 1200000
