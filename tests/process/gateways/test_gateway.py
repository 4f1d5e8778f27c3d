"""Tests what applications see through `synaxis gateway`, also while members and other gateways fail."""
import signal
import socket
import subprocess

from harness import BINARY, acquire, blocked, expect_error, free_port, wait_for
from queue_help import spread
from resp import as_map, encode
from support.blocking import info
from support.gateways import behind_gateways
from traits import traits

MIB = 1 << 20


def linked(member):
    return int(info(member, 'synaxis', 'gateways_linked'))


def check_nothing_was_refused(cluster):
    assert [member.refused('forward') for member in cluster.all] == [0] * len(cluster.all)


@traits(tier='extended')
def test_keys_transactions_and_large_values():
    with behind_gateways(2, sharded=True) as (cluster, first, second), first.client() as one, second.client() as other:
        assert one.cmd('WATCH', 'k') == other.cmd('SET', 'k', 1) == one.cmd('MULTI') == 'OK'
        one.cmd('INCR', 'k')
        assert one.cmd('EXEC') is None
        assert one.cmd('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'k') == 2
        with cluster.all[0].client() as caching:
            for value in ('3', '4'):
                caching.cmd('GET', 'k')
                one.cmd('SET', 'k', value)
                assert caching.cmd('GET', 'k') == other.cmd('GET', 'k') == value
        large = 'x' * (3 * MIB)
        assert one.cmd('SET', 'string', large) == 'OK' and one.cmd('RPUSH', 'list', large) == 1
        assert other.cmd('MGET', 'string', 'k') == [large, '4'] and other.cmd('BLPOP', 'list', 0) == ['list', large]
        assert first.request('GET', '/cache/k')[1]['value'] == '4'
        assert one.cmd('CACHE.INVALIDATE', 'never read') == 0
        assert first.request('GET', '/events')[0] == 404
        assert one.cmd('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru') == 'OK'
        wait_for('the policy', lambda: other.cmd('CONFIG', 'GET', 'maxmemory-policy')[1] == 'allkeys-lru')
        check_nothing_was_refused(cluster)


def test_cache_invalidate_counts_the_copies_that_it_drops() -> None:
    with behind_gateways(1) as (cluster, gateway), gateway.client() as client:
        def drops_copies(count: int) -> bool:
            client.cmd('SET', 'k', 'v')
            for member in cluster.all[:count]:
                with member.client() as reader:
                    assert as_map(reader.cmd('CACHE.GET', 'k'))['value'] == 'v'
            return bool(client.cmd('CACHE.INVALIDATE', 'k') == count)

        # A change of leader also drops the copies, so an attempt may find fewer.
        wait_for('one exclusive copy', lambda: drops_copies(1))
        wait_for('three shared copies', lambda: drops_copies(3))
        wait_for('no copies', lambda: client.cmd('CACHE.INVALIDATE', 'k') == 0)


@traits(tier='extended')
def test_clients_notice_no_failure_of_a_member():
    with behind_gateways(2) as (cluster, first, second), first.client(timeout=30) as producer:
        subscriber, worker, consumer = (second.client(timeout=30) for _ in range(3))
        assert subscriber.cmd('SUBSCRIBE', 'news') == ['subscribe', 'news', 1]
        lock = acquire(producer, 'resource', 'TTL', 600_000)
        producer.cmd('QUEUE.CREATE', 'topic', *spread(cluster.nodes[0].client().cmd))
        for turn, fault in enumerate((signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM)):
            victim = cluster.leader()
            worker.send(encode('BLPOP', 'jobs', 0))
            consumer.send(encode('QUEUE.CONSUME', 'topic', 'GROUP', 'g', 'CONSUMER', 'c', 'VISIBILITY', 600_000, 'BLOCK', 60_000))
            wait_for('the workers to block', lambda: int(info(second, 'clients', 'blocked_clients')) == 2)
            numbers = range(200 * turn + 1, 200 * turn + 201)
            for number in numbers:
                producer.send(encode('INCR', 'counter') + encode('PUBLISH', 'news', number))
                if number % 200 == 100:
                    victim.signal(fault)
            for number in numbers:
                assert producer.cmd_reply() == number
                producer.cmd_reply()
                assert subscriber.cmd_reply() == ['message', 'news', str(number)]
            producer.cmd('RPUSH', 'jobs', turn)
            producer.cmd('QUEUE.PUBLISH', 'topic', turn)
            assert worker.cmd_reply() == ['jobs', str(turn)]
            assert [as_map(message)['payload'] for message in consumer.cmd_reply()] == [str(turn)]
            victim.kill()
            cluster.start()
        assert producer.cmd('LOCK.RELEASE', 'resource', lock['lock_id']) in (1, 'OK')
        check_nothing_was_refused(cluster)


@traits(tier='extended')
def test_a_gateway_recovers_after_all_members_were_down():
    with behind_gateways(0, members=1) as (cluster,), cluster.gateway(REQUEST_TIMEOUT='2000').client() as client:
        wait_for('a write', lambda: client.cmd('SET', 'k', 1) == 'OK')
        cluster.all[0].kill()
        expect_error('NOREPLICAS', client.cmd, 'GET', 'k')
        expect_error('NOREPLICAS', client.cmd, 'FLUSHDB')
        assert not cluster.gateways[0].ready()
        cluster.start()
        assert wait_for('a read', lambda: client.cmd('GET', 'k')) == '1'
        assert client.cmd('FLUSHDB') == 'OK' and client.cmd('RANDOMKEY') is None


@traits(tier='extended')
def test_subscribers_are_counted_across_gateways_and_get_only_their_messages():
    with behind_gateways(2) as (cluster, first, second), first.client() as publisher:
        nodes = (first, second, cluster.all[1])
        subscribers = [node.client() for node in nodes]
        for subscriber in subscribers:
            subscriber.cmd('SUBSCRIBE', 'news')
        subscribers[1].cmd('PSUBSCRIBE', 'n*')
        subscribers[1].cmd('SUBSCRIBE', 'other')
        for node in nodes:
            with node.client() as client:
                wait_for('the count', lambda client=client: client.cmd('PUBSUB', 'NUMSUB', 'news', 'none') == ['news', 3, 'none', 0])
                wait_for('the names', lambda client=client: client.cmd('PUBSUB', 'CHANNELS') == ['news', 'other'])
        received = second.metric('synaxis_peer_bytes_in_total')
        large = 'x' * (3 * MIB)
        assert publisher.cmd('PUBLISH', 'unheard', large) == 0
        publisher.cmd('PUBLISH', 'other', 'short')
        assert subscribers[1].cmd_reply() == ['message', 'other', 'short']
        assert second.metric('synaxis_peer_bytes_in_total') < received + MIB
        publisher.cmd('PUBLISH', 'other', large)
        assert subscribers[1].cmd_reply() == ['message', 'other', large]
        for number in range(20):
            subscribers[1].cmd('SUBSCRIBE', f'result-{number}')
            publisher.cmd('PUBLISH', f'result-{number}', 'done')
            assert subscribers[1].cmd_reply() == ['message', f'result-{number}', 'done']
        wait_for('all receivers', lambda: publisher.cmd('PUBLISH', 'news', 1) == 4)
        second.kill()
        wait_for('the subscribers of the dead gateway to go', lambda: publisher.cmd('PUBLISH', 'news', 1) == 2)


def test_scripts_and_transactions_count_the_subscribers_of_other_gateways():
    script = "return redis.call('PUBLISH', ARGV[1], 'x')"
    with behind_gateways(2, members=1) as (_, first, second), first.client() as publisher:
        def counts(channel):
            publisher.cmd('MULTI')
            publisher.cmd('PUBLISH', channel, 'x')
            publisher.cmd('EVAL', script, 0, channel)
            return [*publisher.cmd('EXEC'), publisher.cmd('EVAL', script, 0, channel)]

        assert counts('news') == [0, 0, 0]
        subscribers = [second.client() for _ in range(2)]
        for subscriber in subscribers:
            subscriber.cmd('SUBSCRIBE', 'news')
        with second.client() as crowd:
            for channels in (45, 200):  # The counts of 200 channels do not fit into a unit.
                crowd.cmd('SUBSCRIBE', *range(channels))
                wait_for('the counts', lambda last=channels - 1: counts('news') + counts(last) == [2, 2, 2, 1, 1, 1])
                assert counts('none') == [0, 0, 0]
                publisher.send(encode('EVAL', script, 0, 'none') * 3000)
                assert not any(publisher.cmd_reply() for _ in range(3000))
        for command in ('WATCH k', 'SET k 1', 'MULTI', 'PUBLISH news x'):
            publisher.cmd(*command.split())
        assert publisher.cmd('EXEC') is None and publisher.cmd('PING') == 'PONG'


def test_a_new_subscriber_gets_no_earlier_message():
    with behind_gateways(members=1) as (_, gateway), gateway.client() as publisher, gateway.client() as subscriber:
        subscriber.cmd('SUBSCRIBE', 'first')
        received = []
        for channel in range(20):
            publisher.cmd('PUBLISH', channel, 'old')
            subscriber.cmd('SUBSCRIBE', channel)
            publisher.cmd('PUBLISH', channel, 'new')
            while (message := subscriber.cmd_reply()[2]) != 'new':
                received.append(message)
        assert len(received) < 10  # A gateway that lags may deliver some, as a member may.


@traits(tier='extended')
def test_counts_recover_after_too_many_patterns():
    with behind_gateways(2, members=1) as (cluster, *gateways), cluster.all[0].client() as client:
        subscribers = [gateway.client() for gateway in gateways]
        for subscriber in subscribers:
            subscriber.cmd('PSUBSCRIBE', *(f'app:*:events:{number:05}:*' for number in range(650)))
        expect_error('LIMIT', client.cmd, 'PUBSUB', 'NUMPAT')
        assert client.cmd('PUBSUB', 'CHANNELS') == [] and client.cmd('PUBSUB', 'NUMSUB', 'none') == ['none', 0]
        for subscriber in subscribers:
            subscriber.close()
        wait_for('the right count', lambda: client.cmd('PUBLISH', 'none', 1) == 0, timeout=60)


def test_a_pause_ends_when_all_members_restart():
    with behind_gateways(members=1) as (cluster, gateway), gateway.client(timeout=30) as writer:
        with cluster.all[0].client() as admin:
            admin.cmd('CLIENT', 'UNPAUSE')
            wait_for('the pause', lambda: admin.cmd('CLIENT', 'PAUSE', 600_000, 'WRITE') == 'OK')
        cluster.all[0].kill()
        cluster.start()
        assert writer.cmd('INCR', 'k') == 1


def test_the_first_seed_may_be_down():
    with behind_gateways(0, members=1) as (cluster,):
        with cluster.gateway(CLUSTER_NODES=f'a@127.0.0.1:{free_port()},b@127.0.0.1:{cluster.all[0].peer}').client() as client:
            assert client.cmd('INCR', 'k') == 1


@traits(tier='extended')
def test_the_waiters_of_a_frozen_gateway_are_cancelled():
    with behind_gateways(2, members=1) as (cluster, frozen, healthy), frozen.client() as waiter, healthy.client() as holder:
        acquire(holder, 'resource', 'TTL', 600_000)
        waiter.send(encode('LOCK.ACQUIRE', 'resource', 'EXCLUSIVE', 'TTL', 600_000, 'WAIT', 600_000))
        wait_for('the waiter', lambda: as_map(holder.cmd('LOCK.INFO', 'resource'))['waiters'])
        status = subprocess.run([BINARY, 'status', '--nodes', f'127.0.0.1:{cluster.all[0].resp}'], capture_output=True, text=True, check=True)
        assert 'Gateways: 2.' in status.stdout, status.stdout
        frozen.freeze()
        assert holder.cmd('SET', 'k', 1) == 'OK'
        wait_for('the waiter to go', lambda: not as_map(holder.cmd('LOCK.INFO', 'resource'))['waiters'])
        wait_for('the gateway to be unlinked', lambda: linked(cluster.all[0]) == cluster.all[0].metric('synaxis_gateway_links') == 1)


def test_empty_polls_write_no_log_entries():
    script = "return redis.call('RPOP', KEYS[1])"
    with behind_gateways(members=1, env={'GROUPS': '1'}) as (cluster, gateway), gateway.client() as client:
        for poll in (('RPOP', 'jobs'), ('EVAL', script, 1, 'jobs')):
            client.cmd('RPUSH', 'jobs', *range(100))
            assert [client.cmd(*poll) for _ in range(101)] == [*map(str, reversed(range(100))), None]
            entries = cluster.all[0].raft()['commit_index']
            assert [client.cmd(*poll) for _ in range(200)] == [None] * 200
            assert cluster.all[0].raft()['commit_index'] - entries < 20  # The node writes a few entries of its own.


def test_a_pause_holds_the_writes_of_old_and_new_gateways():
    with behind_gateways() as (cluster, early), cluster.all[0].client() as admin:
        wait_for('the pause', lambda: admin.cmd('CLIENT', 'PAUSE', 600_000, 'WRITE') == 'OK')
        gateways = [early, cluster.gateway()]
        writers = [gateway.client() for gateway in gateways]
        for gateway, writer in zip(gateways, writers):
            writer.cmd('GET', 'k')
            writer.send(encode('INCR', 'k'))
            wait_for('the write to be held', lambda gateway=gateway: blocked(gateway) == 1)
        assert admin.cmd('GET', 'k') is None
        admin.cmd('CLIENT', 'UNPAUSE')
        assert sorted(writer.cmd_reply() for writer in writers) == [1, 2]


@traits(tier='extended')
def test_a_stopping_gateway_serves_until_its_clients_have_gone():
    with behind_gateways(0, members=1) as (cluster,):
        path = f'{cluster.base}/gateway.sock'
        patient, hasty = cluster.gateway(GATEWAY_GRACE_PERIOD='600000', UNIX_SOCKET=path), cluster.gateway(GATEWAY_GRACE_PERIOD='100ms')
        with patient.client() as worker, hasty.client() as other, socket.socket(socket.AF_UNIX) as late:
            assert worker.cmd('PING') == other.cmd('PING')
            patient.signal(signal.SIGTERM)
            assert hasty.terminate() == 0
            wait_for('the signal', lambda: 'stopping when the clients' in patient.log())
            assert worker.cmd('INCR', 'k') == 1
            late.connect(path)
            late.sendall(encode('INCR', 'k'))
            assert late.recv(100) == b':2\r\n'
        assert patient.wait() == 0
