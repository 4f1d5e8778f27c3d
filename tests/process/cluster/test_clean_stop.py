"""A node that is told to stop answers every command that it has executed (docs/internals/shutdown.md)."""
import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import re
import signal

from faults import Faults
from harness import CALM, SLOW, Cluster, acquire, blocked, expect_error, needs_raft, retry, wait_for, wait_raised
from queue_help import consume
from resp import ProtocolError, encode
from support.programs import Process, javascript, leader_of_database_0
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

PATIENT = {**CALM, 'REQUEST_TIMEOUT': '60s'}
CLOSED = (OSError, ProtocolError, http.client.HTTPException)


def commands(node, key, heard):
    with node.client(timeout=60) as client:
        while True:
            heard[key] = client.cmd('INCR', key)


def pipelines(node, key, heard):
    """Keeps sending while replies are outstanding, as ioredis does."""
    with node.client(timeout=60) as client:
        client.send(encode('INCR', key) * 200)
        while True:
            heard[key] = client.cmd_reply()
            client.send(encode('INCR', key))


def transactions(node, key, heard):
    with node.client(timeout=60) as client:
        while True:
            client.cmd('MULTI')
            client.cmd('INCR', key)
            heard[key] = client.cmd('EXEC')[0]


def scripts(node, key, heard):
    with node.client(timeout=60) as client:
        while True:
            heard[key] = client.cmd('EVAL', 'return redis.call("incr", KEYS[1])', 1, key)


def http_requests(node, key, heard):
    with contextlib.closing(node.http_connection(60)) as connection:
        for value in itertools.count(1):
            connection.request('POST', '/cache', json.dumps({'key': key, 'value': str(value)}))
            response = connection.getresponse()
            body = json.loads(response.read())
            if response.status == 503 and body['code'] == 'LOADING':
                return
            assert response.status < 300, body
            heard[key] = value


def until_closed(writer, *arguments):
    with contextlib.suppress(*CLOSED):
        writer(*arguments)


def stop_under_load(cluster, nodes, round_name):
    """Stops the nodes while clients of every kind write to them, and checks each key against its last reply."""
    writers = {f'{round_name}:{node.name}:{writer.__name__}:{i}': (writer, node)
               for node in nodes for writer in (commands, pipelines, transactions, scripts, http_requests) for i in range(2)}
    heard = dict.fromkeys(writers, 0)
    with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(until_closed, writer, node, key, heard) for key, (writer, node) in writers.items()]
        try:
            wait_for('every client to write', lambda: min(heard.values()) >= 5, 60)
        finally:
            for node in nodes:
                node.signal(signal.SIGTERM)
        for each in running:
            each.result()
    assert [node.wait(30) for node in nodes] == [0] * len(nodes)
    cluster.start()
    with nodes[0].client(timeout=60) as client:
        stored = {key: int(retry(client.cmd, 'GET', key)) for key in heard}
    assert stored == heard, {key: (stored[key], heard[key]) for key in heard if stored[key] != heard[key]}


@traits(redis_store=True, tls=True)
def test_every_executed_command_is_answered():
    with Cluster(3, PATIENT) as cluster:
        wait_raised(cluster)
        stop_under_load(cluster, [leader_of_database_0(cluster)], 'leader')
        leader = leader_of_database_0(cluster)
        stop_under_load(cluster, [next(node for node in cluster.nodes if node is not leader)], 'follower')


def test_a_removed_node_answers_sentinel_drivers_before_it_sends_them_away():
    needs_raft('members cannot be removed')
    with Cluster(4, PATIENT) as cluster:
        wait_raised(cluster)
        node = leader_of_database_0(cluster)
        other = next(each for each in cluster.nodes if each is not node)
        writers = {f'{writer.__name__}:{i}': writer for writer in (commands, pipelines, transactions, scripts) for i in range(2)}
        heard = dict.fromkeys(writers, 0)
        with node.client() as sentinel, other.client(timeout=60) as client, concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
            sentinel.cmd('SUBSCRIBE', '+switch-master')  # The host's later connections count as those of drivers.
            running = [pool.submit(until_closed, writer, node, key, heard) for key, writer in writers.items()]
            try:
                wait_for('every client to write', lambda: min(heard.values()) >= 5, 60)
                retry(client.cmd, 'CLUSTER.REMOVE', node.name)
                for each in running:
                    each.result(60 * SLOW)
            finally:
                node.kill()
            assert {key: int(retry(client.cmd, 'GET', key)) for key in heard} == heard


@traits(tier='default')
def test_a_single_node_answers_too():
    with Cluster(1, PATIENT) as cluster:
        wait_raised(cluster)
        stop_under_load(cluster, cluster.nodes, 'single')


@traits(tls=True)
def test_blocked_commands_are_withdrawn_without_a_reply():
    """Their clients resend them to another node, so they must have had no effect."""
    with Cluster(3, PATIENT) as cluster, cluster.nodes[1].client(timeout=60) as other, contextlib.ExitStack() as stack:
        wait_raised(cluster)
        node = cluster.nodes[0]
        held = acquire(other, 'lock', 'TTL', 600_000)
        retry(other.cmd, 'QUEUE.CREATE', 'mail', 'PARTITIONS', 1)
        retry(other.cmd, 'XGROUP', 'CREATE', 'events', 'g', '$', 'MKSTREAM')
        waiters = []
        for command in ('BLPOP list 0', 'BLMOVE list moved LEFT LEFT 0', 'LOCK.ACQUIRE lock EXCLUSIVE WAIT 600000 TTL 600000',
                        'XREAD BLOCK 0 STREAMS events $', 'XREADGROUP GROUP g gone BLOCK 0 STREAMS events >',
                        'QUEUE.CONSUME mail GROUP g CONSUMER gone BLOCK 600000'):
            waiters.append(stack.enter_context(node.client(timeout=60)))
            waiters[-1].send(encode(*command.split()))
        wait_for('the clients to block', lambda: other_clients_are_blocked(node, len(waiters)))
        assert node.terminate(30) == 0 and 'may lack replies' not in node.log()
        for waiter in waiters:
            assert waiter.closed_by_server() and not waiter.buffer, (waiters.index(waiter), waiter.buffer)
        retry(other.cmd, 'LOCK.RELEASE', 'lock', held['lock_id'])
        acquire(other, 'lock')
        retry(other.cmd, 'RPUSH', 'list', 'element')
        retry(other.cmd, 'XADD', 'events', '*', 'field', 'value')
        retry(other.cmd, 'QUEUE.PUBLISH', 'mail', 'letter')
        assert other.cmd('LPOP', 'list') == 'element' and other.cmd('XPENDING', 'events', 'g')[0] == 0
        assert [message['payload'] for message in consume(other, 'mail', consumer='gone', block=20_000)] == ['letter']


def other_clients_are_blocked(node, count):
    with node.client() as client:
        return f'blocked_clients:{count}\r' in client.cmd('INFO', 'clients')


def test_a_slow_write_is_answered_and_a_later_command_is_not_executed():
    with Cluster(3, PATIENT, start=False) as cluster:
        faults = [Faults(node) for node in cluster.all]
        cluster.start()
        wait_raised(cluster)
        node = cluster.nodes[0]
        with node.client(timeout=60) as writer, node.client(timeout=60) as idle:
            assert retry(writer.cmd, 'INCR', 'key') == 1 and idle.cmd('PING') == 'PONG'
            for each in faults:
                each.set(sync_hangs=1)
            writer.send(encode('INCR', 'key'))
            wait_for('the write to begin', lambda: blocked(node) > 0)
            node.signal(signal.SIGTERM)
            assert idle.closed_by_server(20 * SLOW)
            writer.send(encode('INCR', 'key'))
            for each in faults:
                each.set(sync_hangs=0)
            assert writer.cmd_reply() == 2
            assert writer.closed_by_server(20 * SLOW) and not writer.buffer
        assert node.wait(30) == 0
        with cluster.nodes[1].client(timeout=60) as client:
            assert retry(client.cmd, 'GET', 'key') == '2'


def test_a_write_without_a_quorum_gets_an_error():
    with Cluster(3, PATIENT) as cluster:
        wait_raised(cluster)
        node = leader_of_database_0(cluster)
        others = [each for each in cluster.all if each is not node]
        with node.client(timeout=60) as writer:
            retry(writer.cmd, 'INCR', 'key')
            for other in others:
                other.signal(signal.SIGSTOP)
            writer.send(encode('INCR', 'key'))
            wait_for('the write to begin', lambda: blocked(node) > 0)
            node.signal(signal.SIGTERM)
            for other in others:
                other.kill()
            expect_error('UNCERTAIN NOQUORUM NOREPLICAS LOADING', writer.cmd_reply)
        assert node.wait(30) == 0


@traits(tier='full')
def test_a_rolling_restart_duplicates_and_stalls_no_bullmq_job():
    with Cluster(3, PATIENT) as cluster:
        wait_raised(cluster)
        env = {'NODE_PORTS': ' '.join(str(node.resp) for node in cluster.all)}
        with Process(javascript('bullmq_restart.mjs'), env) as program:
            def wait_for_new_jobs(when):
                before = len(program.jobs('ran'))
                wait_for(f'new jobs to run {when}', lambda: len(program.jobs('ran')) >= before + 200, 60)

            for node in cluster.all * 2:
                wait_for_new_jobs(f'before {node.name} stops')
                assert node.terminate(30) == 0
                wait_for_new_jobs(f'without {node.name}')
                cluster.start()
            program.child.stdin.close()
            assert program.child.wait(60 * SLOW) == 0
            runs = collections.Counter(int(number) for number in re.findall(r'\bran (\d+)\n', program.text()))
            assert runs == collections.Counter(program.jobs('added')), [number for number, count in runs.items() if count != 1]
            assert 'stalled' not in program.text() and 'Missing' not in program.text()
