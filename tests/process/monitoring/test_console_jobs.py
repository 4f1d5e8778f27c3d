"""The console's views of job queues and databases, checked against the counts of the real libraries."""
import base64
import contextlib
import json
import re

from harness import HEAVY, RETRY_WORDS, Cluster, needs_raft, retry, wait_for, wait_raised
from resp import encode
from support.events import Events
from support.programs import Process, celery_worker, javascript, leader_of_database_0, python, sidekiq_commands
from traits import traits

TRAITS = traits(tier='full')

COUNTS = ('waiting', 'active', 'delayed', 'retrying', 'failed', 'paused')


@contextlib.contextmanager
def started(count=3, **options):
    with Cluster(count, **options) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        yield cluster, client


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [client.cmd_reply() for _ in commands]


def counts_in(view, library, db=0):
    """Returns the counts of a library's queues by their prefixed names. The row without a queue has the empty name."""
    return {queue['prefix'] + (queue['queue'] or ''): {name: queue[name] for name in COUNTS if name in queue}
            for queue in view['queues'] if (queue['library'], queue['db']) == (library, db)}


def expect_counts(seen, library, expected, db=0):
    try:
        return seen.view('jobs', lambda view: counts_in(view, library, db) == expected and not view['unseen'] + view['scanning'])
    except AssertionError as error:
        raise AssertionError(f'expected {expected} in database {db}: {error}') from None


def run_library(stack, node, db, program, worker=None, **env):
    """Starts a program *_counts of tests/programs/job_queues, and returns the counts that the library itself reports."""
    env.update(dict.fromkeys(('REDIS_URL', 'RQ_REDIS_URL'), f'redis://127.0.0.1:{node.resp}/{db}'))
    running = [stack.enter_context(Process(command, env)) for command in (program, worker) if command]

    def printed():
        assert all(each.child.poll() is None for each in running), 'the program or its worker ended'
        return re.search(r'^counts (.*)\n', running[0].text(), re.M)
    return json.loads(wait_for('the counts', printed, 60)[1])


def check_library(library, program, worker=None, **env):
    """Runs a library in database 5 of a sharded cluster. The libraries cannot run in its database 0, but a copy of
    their keys there is spread over all groups, and must give the same counts."""
    with contextlib.ExitStack() as stack:
        cluster, client = stack.enter_context(started(env={'KEYSPACE': 'sharded'}))
        expected = run_library(stack, cluster.nodes[1], 5, program, worker, **env)
        seen = stack.enter_context(Events(cluster.nodes[0], 'jobs'))
        view = expect_counts(seen, library, expected, 5)
        assert {queue['library'] for queue in view['queues']} == {library}, view
        client.cmd('SELECT', 5)
        keys = client.cmd('KEYS', '*')
        client.send(b''.join(encode('DUMP', key) for key in keys))
        dumps = {key: client.read() for key in keys}  # Unlike cmd(), this returns bytes.
        client.cmd('SELECT', 0)
        pipeline(client, [('RESTORE', key, 0, dump) for key, dump in dumps.items() if dump])
        expect_counts(seen, library, expected)
        return expected


def backlog(cluster):
    return sum(node.metric('synaxis_queue_backlog') for node in cluster.nodes)


@traits(pbft=True)
def test_bullmq():
    with contextlib.ExitStack() as stack:
        cluster, _ = stack.enter_context(started(env={'KEYSPACE': 'sharded'}))
        seen = stack.enter_context(Events(cluster.nodes[0], 'jobs'))
        for db, prefix in ((3, 'bull'), (0, 'shop:{jobs}')):
            expected = run_library(stack, cluster.nodes[1], db, javascript('bullmq_counts.mjs', prefix))
            assert expected[f'{prefix}:mail'] == {'waiting': 11, 'active': 2, 'delayed': 5, 'failed': 3}, expected
            view = expect_counts(seen, 'BullMQ', expected, db)
        assert (view['totals']['waiting'], view['totals']['incomplete']) == (34, {}), view
        assert backlog(cluster) == 0, 'the events of jobs count as waiting messages'


def test_celery():
    counts = check_library('Celery', python('celery', 'celery_counts.py'), celery_worker('celery_counts'))
    assert [counts[queue]['waiting'] for queue in ('celery', 'bülk', 'video')] == [4, 500, 7], counts


def test_celery_with_a_prefix_and_its_own_priorities():
    options = {'global_keyprefix': 'shop:', 'priority_steps': list(range(10)), 'sep': ':'}
    check_library('Celery', python('celery', 'celery_counts.py'), celery_worker('celery_counts'), TRANSPORT_OPTIONS=json.dumps(options))


def test_rq():
    counts = check_library('RQ', python('rq', 'rq_counts.py'), python('rq', '-m', 'rq.cli', 'worker', 'mail'))
    assert counts['mail'] == {'waiting': 5, 'active': 1, 'delayed': 2, 'failed': 3} and 'idle' in counts, counts


def test_sidekiq():
    program, worker = sidekiq_commands('sidekiq_counts.rb')
    counts = check_library('Sidekiq', program, [*worker, '-c', '2', '-q', 'default', '-q', 'mail'])
    assert counts['mail'] == {'waiting': 5, 'active': 2, 'delayed': 0, 'retrying': 2, 'failed': 3}, counts


def bullmq_queue(name, waiting=1):
    return [('HSET', f'bull:{name}:meta', 'opts.maxLenEvents', 10000), ('RPUSH', f'bull:{name}:wait', *range(1, waiting + 1))]


def sidekiq_job(queue, number=0, padding=''):
    return json.dumps({'args': [{'queue': 'other'}, padding], 'queue': queue, 'jid': str(number)}, separators=(',', ':'))


def bullmq_counts(waiting, **others):
    return {'waiting': waiting, 'active': 0, 'delayed': 0, 'failed': 0, **others}


@traits(tier='default', pbft=True)
def test_a_user_sees_only_the_counts_of_readable_keys():
    with started(1) as (cluster, client):
        client.cmd('SELECT', 2)
        pipeline(client, [*bullmq_queue('mail', 3), *bullmq_queue('secret', 5), ('ZADD', 'bull:mail:failed', 1, 'a'),
                          ('RPUSH', 'queue:web', sidekiq_job('web')), ('ZADD', 'dead', 1, sidekiq_job('secret'))])
        client.cmd('ACL', 'SETUSER', 'ann', 'on', '>pw', '+@read', '+select', '~bull:mail:wait', '~bull:mail:p*', '~queue:web')
        ann = {'Authorization': 'Basic ' + base64.b64encode(b'ann:pw').decode()}
        with Events(cluster.nodes[0], 'jobs') as admin, Events(cluster.nodes[0], headers=ann) as seen:
            admin.view('jobs', lambda view: (view['totals']['waiting'], view['totals']['failed'], view['restricted']) == (9, 2, False))
            view = expect_counts(seen, 'BullMQ', {'bull:mail': bullmq_counts(3, active=None, delayed=None, failed=None)}, 2)
            assert view['queues'][0]['incomplete'] == dict.fromkeys(('active', 'delayed', 'failed'), 'forbidden'), view
            assert counts_in(view, 'Sidekiq', 2) == {'web': {**dict.fromkeys(COUNTS[:5]), 'waiting': 1}}, view
            assert (view['totals']['waiting'], view['totals']['failed'], view['restricted']) == (4, None, True), view
            assert 'secret' not in json.dumps(seen.views) and 'databases' not in seen.views
            # An open stream follows a change of rights, although no count changes.
            client.cmd('ACL', 'SETUSER', 'ann', 'resetkeys', '~bull:mail:*')
            assert len(expect_counts(seen, 'BullMQ', {'bull:mail': bullmq_counts(3, failed=1)}, 2)['queues']) == 1
            client.cmd('ACL', 'SETUSER', 'ann', '-zcard')
            expect_counts(seen, 'BullMQ', {'bull:mail': bullmq_counts(3, delayed=None, failed=None)}, 2)
            client.cmd('ACL', 'SETUSER', 'ann', 'resetkeys', '~other:*')
            seen.view('jobs', lambda view: not view['queues'])
        assert client.cmd('ACL', 'LOG') == []
        client.cmd('ACL', 'SETUSER', 'ann', '-llen')
        for name in ('jobs', 'databases'):
            assert cluster.nodes[0].request('GET', f'/events?views={name}', headers=ann)[0] == 403


@traits(tier='default')
def test_a_user_sees_only_the_databases_that_she_can_reach():
    with started(1) as (cluster, client):
        pipeline(client, [command for db in (0, 2, 3) for command in (('SELECT', db), *bullmq_queue('mail', db + 1))])
        for rules, databases in ((('~bull:*', '-select'), [0]), (('~bull:*', '-select', '+select|3'), [0, 3]),
                                 (('~{db#2}*',), [2]), (('~*', '-select'), [0, 2, 3])):
            client.cmd('ACL', 'SETUSER', 'ann', 'reset', 'on', '>pw', '+@read', '+@connection', *rules)
            with Events(cluster.nodes[0], 'jobs', headers={'Authorization': 'Basic ' + base64.b64encode(b'ann:pw').decode()}) as seen:
                view = seen.view('jobs', lambda view: not view['unseen'] + view['scanning'])
            assert [(queue['db'], queue['incomplete']) for queue in view['queues']] == [(db, {}) for db in databases], (rules, view)
            assert view['totals']['waiting'] == sum(db + 1 for db in databases), (rules, view)


@traits(tier='default')
def test_a_sidekiq_job_with_long_arguments_and_a_long_error():
    job = {'retry': 0, 'queue': 'web', 'args': ['x' * 20000], 'class': 'Job', 'jid': '1', 'error_message': 'x' * 10000}
    with started(1) as (cluster, client), Events(cluster.nodes[0], 'jobs') as seen:
        client.cmd('ZADD', 'dead', 1, json.dumps(job, separators=(',', ':')))
        expect_counts(seen, 'Sidekiq', {'web': {**dict.fromkeys(COUNTS[:5], 0), 'failed': 1}})


@traits(tier='default')
def test_a_report_of_long_names_fits_into_a_message():
    with started() as (cluster, client), contextlib.ExitStack() as stack:
        client.cmd('SADD', 'p' * 16000 + ':rq:queues', *(f'rq:queue:{number}' for number in range(3000)))
        for seen in [stack.enter_context(Events(node, 'jobs')) for node in cluster.nodes]:
            seen.view('jobs', lambda view: view['truncated'] and view['queues'] and not view['unseen'])


def test_too_many_queues_hide_neither_jobs_nor_other_groups():
    with started(1, env={'GROUPS': '6'}) as (cluster, client):
        pipeline(client, [('SADD', 'rq:queues', *(f'rq:queue:{number}' for number in range(2500))), ('RPUSH', 'rq:queue:2499', 1, 2, 3),
                          ('SELECT', 1), *(command for number in range(1000) for command in bullmq_queue(number, 2)),
                          ('SELECT', 2), *bullmq_queue('mail', 7), *bullmq_queue('web', 8)])
        with Events(cluster.nodes[0], 'jobs') as seen:
            view = seen.view('jobs', lambda view: view['truncated'] == 2 and not view['scanning'] and counts_in(view, 'RQ') and counts_in(view, 'BullMQ', 1))
            assert counts_in(view, 'RQ')['2499']['waiting'] == 3, view
            assert counts_in(view, 'BullMQ', 2) == {'bull:mail': bullmq_counts(7), 'bull:web': bullmq_counts(8)}, view
            client.cmd('SELECT', 0)
            client.cmd('FLUSHDB')
            view = seen.view('jobs', lambda view: view['truncated'] == 1 and not counts_in(view, 'RQ'))
            # A queue whose counts were cut in the middle would be listed without its jobs.
            assert view['totals']['waiting'] == 15 + 2 * (len(view['queues']) + view['more'] - 2), view


@traits(tier='default')
def test_other_keys_are_not_mistaken_for_queues():
    odd = ['', '{', '"', '{"jid"', '{"jid":1,"queue":"', '{"jid":1,"queue":"\\', '{"jid":1,"queue":"\\x"}', '["delivery_tag"', '[\\"delivery_tag"\\""']
    with started(1) as (cluster, client), Events(cluster.nodes[0], 'jobs') as seen:
        pipeline(client, [('HSET', 'page:1:meta', 'title', 'x'), ('RPUSH', 'page:1:wait', 1), ('RPUSH', 'queue:mine', '{"id":1}'),
                          ('SADD', 'queues', 'mine'), ('ZADD', 'retry', 1, 'x'), ('SET', 'rq:queue:text', 'x'), ('RPUSH', '', 1),
                          ('RPUSH', 'celery', 'x'), ('HSET', ':meta', 'opts.maxLenEvents', 1), ('RPUSH', 'rq:queue:', 1),
                          ('RPUSH', 'torq:queue:mine', 1), ('RPUSH', 'rq:queue:json', '{"id":1}'),
                          ('ZADD', 'dead', 0, '{"jid":0}', *(word for text in odd for word in (1, text))),
                          ('HSET', 'unacked', *(word for n, text in enumerate(odd) for word in (n, '["delivery_tag"' + text))),
                          ('RPUSH', b'rq:queue:\xff', 1)])
        view = seen.view('jobs', lambda view: view['totals']['waiting'] and view['totals']['failed'] and view['totals']['active'])
        assert [(queue['library'], queue['queue']) for queue in view['queues']] == [
            ('Celery', None), ('RQ', {'encoding': 'base64', 'data': '/w=='}), ('Sidekiq', None)], view
        assert [view['totals'][state] for state in ('waiting', 'active', 'failed')] == [1, len(odd), len(odd) + 1], view


def test_counts_beyond_the_limits_are_marked():
    with started(1) as (cluster, client), Events(cluster.nodes[0], 'jobs') as seen:
        jobs = (word for number in range(3000) for word in (number, sidekiq_job('web', number, 'x' * 1000)))
        pipeline(client, [('ZADD', 'dead', *jobs), ('RPUSH', 'queue:idle', sidekiq_job('idle'))])
        view = seen.view('jobs', lambda view: len(view['queues']) == 3)
        counts = counts_in(view, 'Sidekiq')
        assert counts['idle']['failed'] is None and 0 < counts['web']['failed'] == 3000 - counts['']['failed'] < 3000, view
        assert (view['totals']['failed'], view['totals']['incomplete'], view['queues'][2]['incomplete']) == (3000, {}, {'failed': 'partial'})
        client.cmd('FLUSHALL')
        pipeline(client, [command for number in range(150) for command in bullmq_queue(number, number + 1)])
        view = seen.view('jobs', lambda view: view['more'] == 50 and view['totals']['waiting'] == 150 * 151 // 2)
        assert sorted(queue['waiting'] for queue in view['queues']) == list(range(51, 151))
        pipeline(client, [command for number in range(150, 2500) for command in bullmq_queue(number)])
        view = seen.view('jobs', lambda view: view['truncated'])
        assert (view['totals']['failed'], view['totals']['incomplete']['waiting']) == (None, 'partial'), view['totals']


def test_counts_survive_their_leader_and_are_unknown_without_a_quorum():
    needs_raft('three nodes are too few')
    with started() as (cluster, client):
        pipeline(client, bullmq_queue('mail', 4))
        leader = leader_of_database_0(cluster)
        watched, other = (node for node in cluster.all if node is not leader)
        with Events(watched, 'jobs,databases') as seen:
            expect_counts(seen, 'BullMQ', {'bull:mail': bullmq_counts(4)})
            leader.kill()
            with watched.client() as survivor:
                retry(survivor.cmd, 'ZADD', 'bull:mail:failed', 1, 'a', words=(*RETRY_WORDS, 'UNCERTAIN'))
            expect_counts(seen, 'BullMQ', {'bull:mail': bullmq_counts(4, failed=1)})
            other.kill()
            seen.view('jobs', lambda view: view['unseen'] and view['totals']['waiting'] is None and not view['queues'])
            seen.view('databases', lambda view: all(len(db['groups']) < db['total_groups'] for db in view['databases']))


def test_keys_and_memory_by_database():
    with started(env={'KEYSPACE': 'sharded', 'CACHE_MEMORY': '64mb'}) as (cluster, client), Events(cluster.nodes[0], 'databases,cache') as seen:
        pipeline(client, [*(('SET', f'k{number}', 'v', *(('EX', 1000) if number < 10 else ())) for number in range(100)),
                          ('SELECT', 3), ('SET', 'large', 'x' * 3000000), ('SELECT', 4), ('RPUSH', 'list', *['x' * 1000] * 1000),
                          ('SELECT', 15), ('XADD', 'stream', '*', 'field', 'value')])
        expected = {0: (100, 10, 5000, 20000), 3: (1, 0, 3000000, 3100000), 4: (1, 0, 1000000, 1200000), 15: (1, 0, 1024, 2048)}

        def is_right(db):
            keys, expiring, least, most = expected.get(db['db'], (0, 0, 0, 0))
            return len(db['groups']) == db['total_groups'] and (db['keys'], db['expiring']) == (keys, expiring) and least <= db['bytes'] <= most
        view = seen.view('databases', lambda view: len(view['databases']) == 16 and all(map(is_right, view['databases'])))
        total = sum(db['bytes'] for db in view['databases'])
        seen.view('cache', lambda view: not view['unseen'] and all(
            node['memory_limit'] == 64 << 20 and total <= node['memory_bytes'] < total * 1.05 for node in view['nodes']))


@traits(tier='default')
def test_only_undelivered_messages_are_backlog():
    with started(1) as (cluster, client):
        steps = [(0, *[('XADD', 'log', f'{number}-1', 'a', 'b') for number in range(1, 6)]),
                 (5, ('XGROUP', 'CREATE', 'log', 'readers', 0)),
                 (3, ('XREADGROUP', 'GROUP', 'readers', 'ann', 'COUNT', 2, 'NOACK', 'STREAMS', 'log', '>')),
                 (1, ('XGROUP', 'SETID', 'log', 'readers', '4-1')),
                 (0, ('XGROUP', 'DESTROY', 'log', 'readers')),
                 (2, ('QUEUE.CREATE', 'kept', 'PARTITIONS', 1, 'MAXAGE', 3600000), *[('QUEUE.PUBLISH', 'kept', 'x')] * 2),
                 (1, ('QUEUE.CONSUME', 'kept', 'GROUP', 'readers', 'CONSUMER', 'ann', 'COUNT', 1, 'BLOCK', 5000))]
        for expected, *commands in steps:
            for command in commands:
                client.cmd(*command)
            wait_for(f'a backlog of {expected} after {commands[-1]}', lambda expected=expected: backlog(cluster) == expected)


def test_a_million_keys_with_many_watchers():
    needs_raft('the scan is the same, and loading the keys takes long')
    with started(1, env={**HEAVY, 'CACHE_MEMORY': '1gb'}) as (cluster, client), contextlib.ExitStack() as stack:
        for first in range(0, 1000000, 5000):
            client.cmd('MSET', *(word for number in range(first, first + 5000) for word in (f'k{number}', 'v')))
        pipeline(client, [*bullmq_queue('mail', 4), ('SADD', 'rq:queues', 'rq:queue:web'), ('RPUSH', 'rq:queue:web', 1)])
        seen = stack.enter_context(Events(cluster.nodes[0], 'jobs,databases'))
        early = seen.view('jobs')
        assert early['scanning'] and counts_in(early, 'RQ') == {'web': {'waiting': 1, **dict.fromkeys(('active', 'delayed', 'failed'))}}, early
        assert seen.view('databases')['databases'][0]['unmeasured'] == 1
        others = [stack.enter_context(Events(cluster.nodes[0], 'jobs')) for _ in range(60)]
        wait_for('the scan to end', lambda: not seen.views['jobs']['scanning'], 90)
        for each in (seen, *others):
            expect_counts(each, 'BullMQ', {'bull:mail': bullmq_counts(4)})
        seen.view('databases', lambda view: view['databases'][0]['keys'] == 1000004 and view['databases'][0]['bytes'] > 40000000)


@traits(tier='default')
def test_nodes_that_store_no_keys():
    for node_type in ('lock_manager', 'queue_node'):
        with started(1, env={'NODE_TYPE': node_type}) as (cluster, _), Events(cluster.nodes[0], 'jobs,databases') as seen:
            seen.view('jobs', lambda view: view['totals']['waiting'] == 0)
            seen.view('databases', lambda view: all(len(db['groups']) == db['total_groups'] for db in view['databases']))
