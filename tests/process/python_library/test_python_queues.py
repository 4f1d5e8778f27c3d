"""Tests the Python library's producers and workers."""
import dataclasses
import os
import pickle
import signal
import subprocess
import sys
import threading
from datetime import timedelta
from queue import SimpleQueue
from unittest import mock

from harness import BINARY, blocked, wait_for
from resp import as_map
from support.python_client_help import LONG, PATIENCE, Relay, addresses, in_background, one_node, raises, synaxis, working
from traits import traits


def remaining(client, topic):
    """Returns the payloads that the consumer group has not acknowledged. The topic must have one partition."""
    client.queue(topic).publish('end')
    received = SimpleQueue()
    with working(client.queue(topic), lambda message: received.put(message.payload)):
        return list(iter(lambda: received.get(timeout=PATIENCE), b'end'))


def create(client, topic):
    client.command('QUEUE.CREATE', topic, 'PARTITIONS', 1, 'BACKOFF', 1, 'MAXDELIVER', 2)
    return client.queue(topic)


def test_a_message_arrives_with_its_fields():
    with one_node() as (_, client):
        mail, received = create(client, 'mail'), SimpleQueue()
        mail.publish('next year', delay=timedelta(days=365))
        plain = mail.publish(b'')
        urgent = mail.publish(b'\0\xff', key='ann', headers={'to': 'köln'}, priority=3)
        with working(mail, received.put):
            assert received.get(timeout=PATIENCE) == synaxis.Message(b'\0\xff', urgent, 'ann', {'to': 'köln'})
            assert received.get(timeout=PATIENCE) == synaxis.Message(b'', plain)
        assert remaining(client, 'mail') == []


def test_a_repeated_publish_adds_one_message():
    with one_node() as (node, client):
        relay = Relay(node)
        mail = create(synaxis.connect(addresses(relay)), 'mail')
        relay.hold('QUEUE.PUBLISH').lose()
        mail.publish('retried')
        assert mail.publish('repeated', id='7') == mail.publish('repeated', id='7')
        assert remaining(client, 'mail') == [b'retried', b'repeated']


def test_more_threads_than_partitions_work_at_once():
    with one_node() as (_, client):
        mail, barrier = create(client, 'mail'), threading.Barrier(9, timeout=PATIENCE)
        with working(mail, lambda message: barrier.wait(), concurrency=8):
            for number in range(8):
                mail.publish(number)
            barrier.wait()


def test_failures_are_retried_and_become_dead_letters():
    def handler(message):
        raise synaxis.DeadLetter('no such town') if message.payload == b'fatal' else OSError('x' * 5000)

    with one_node() as (node, client), node.client(3) as raw:
        mail = create(client, 'mail')
        mail.publish('fatal')
        mail.publish('failing')
        with working(mail, handler):
            wait_for('two dead letters', lambda: len(raw.cmd('QUEUE.DLQ', 'mail', 'GROUP', 'workers')) == 2)
        letters = map(as_map, raw.cmd('QUEUE.DLQ', 'mail', 'GROUP', 'workers'))
        assert [(letter['deliveries'], letter['reason'][:12]) for letter in letters] == [(1, 'no such town'), (2, 'OSError: xxx')]


def test_a_delivery_is_extended_until_its_receipt_is_stale():
    with (one_node() as (node, client), mock.patch('synaxis._worker.now', return_value=0) as clock,
          mock.patch('synaxis._delivery.now', clock), mock.patch('synaxis._consumer.now', clock),
          mock.patch('synaxis._extension.now', clock), mock.patch('synaxis._extension.TIMEOUT_MAX', LONG)):
        relay, received, finish = Relay(node), SimpleQueue(), threading.Event()
        mail = create(synaxis.connect(addresses(relay)), 'mail')
        mail.publish('slow')
        with working(mail, lambda message: (received.put(message), finish.wait(PATIENCE)), visibility=900):
            message = received.get(timeout=PATIENCE)
            for clock.return_value, extension in zip((300, 600, 900, 1200), [relay.hold('QUEUE.EXTEND') for _ in range(4)]):
                extension.wait()
                assert not message.lost
                extension.deliver()
            client.command('QUEUE.PURGE', 'mail')
            clock.return_value = 1500
            wait_for('the loss to be reported', lambda: message.lost)
            finish.set()


def test_a_message_in_a_lost_reply_comes_back_before_its_visibility_timeout():
    with one_node() as (node, client):
        relay, received = Relay(node), SimpleQueue()
        create(client, 'mail').publish('text')
        relay.hold('QUEUE.CONSUME').lose()
        relay.hold('QUEUE.ACK').lose()
        with working(synaxis.connect(addresses(relay)).queue('mail'), received.put):
            assert received.get(timeout=PATIENCE).payload == b'text'


def test_a_signal_lets_the_running_handler_finish():
    def handler(message):
        os.kill(os.getpid(), signal.SIGTERM)
        wait_for('the signal to be handled', message._delivery.worker.should_stop)
        finished.append(message.payload)

    with one_node() as (_, client):
        mail, finished = create(client, 'mail'), []
        mail.publish('text')
        mail.work(handler, concurrency=2, visibility=LONG)
        assert finished == [b'text'] and remaining(client, 'mail') == []
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def test_a_process_that_a_handler_forks_can_be_terminated_or_exit():
    def handler(message):
        for end in (lambda: signal.raise_signal(signal.SIGTERM), lambda: sys.exit(7), lambda: None):
            if (child := os.fork()) == 0:
                return end()
            codes.append(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        codes.append(pickle.loads(pickle.dumps(message)) == message and dataclasses.asdict(message)['payload'] == b'text')
        return client.close()

    with one_node() as (_, client):
        codes = []
        client.queue('mail').publish('text')
        client.queue('mail').work(handler)
        assert codes == [-signal.SIGTERM, 7, 0, True]


def test_a_pickled_message_does_not_expire_while_its_worker_extends_it():
    with one_node() as (_, client):
        mail, copies = create(client, 'mail'), SimpleQueue()
        mail.publish('text')
        with working(mail, lambda message: copies.put(pickle.dumps(message))):
            copy = pickle.loads(copies.get(timeout=PATIENCE))
        with mock.patch('synaxis._delivery.now', return_value=1e12):
            assert not copy.lost


def test_abandoned_handlers_are_bounded():
    with one_node() as (_, client), mock.patch('synaxis._worker.ABANDONED_MAX', 2):
        mail, started, finish = client.queue('mail'), [], threading.Semaphore(0)
        mail.create(max_deliveries=1)
        mail.publish_batch(range(4))
        with working(mail, lambda message: (started.append(message), finish.acquire()), visibility=LONG, time_limit=0.01):
            wait_for('three failed deliveries', lambda: len(started) >= 3 and len(mail.dead_letters()) >= 3)
            assert len(started) == 3
            finish.release()
            wait_for('the fourth handler', lambda: len(started) == 4)


def test_a_batch_of_any_size_can_be_repeated():
    with one_node() as (_, client):
        mail = client.queue('mail')
        for batch_id, payloads in (('many', range(2500)), ('large', [b'x' * 400000, b'y' * (1 << 20), b'z']), ('empty', [])):
            ids = mail.publish_batch(payloads, id=batch_id)
            assert len(set(ids)) == len(payloads) and mail.publish_batch(payloads, id=batch_id) == ids
            assert mail.cancel(*ids) == len(ids)
        for options in ({}, {'payloads': 'text'}, {'json': {'to': 'ann'}}, {'payloads': [], 'json': []}):
            with raises(TypeError):
                mail.publish_batch(**options)


@traits(tier='extended')
def test_schedules_follow_their_zone_and_are_shared_with_the_command_line():
    with one_node() as (node, client):
        for topic in ('reports', '{shop}reports', 'stray}brace', 'empty{}tag'):
            queue = client.queue(topic)
            schedules = [queue.schedule(f'month{month}', json=None, cron=f'0 6 15 {month} *', tz='Europe/Berlin') for month in (1, 7)]
            wait_for('the next occurrences', lambda: all(row.next for row in queue.schedules()))
            assert [(row.payload, row.next.hour) for row in queue.schedules()] == [(b'null', 5), (b'null', 4)]
            subprocess.run([BINARY, 'queue', 'unschedule', topic, 'month1', '--nodes', addresses(node)], check=True, capture_output=True)
            assert [queue.unschedule(schedule.name) for schedule in schedules] == [False, True]
            for schedule in schedules:
                schedule.stop()
        for options in ({'cron': 'daily at six'}, {'cron': '0 6 * * *', 'tz': 'Europe/Nowhere'}, {'every': 0}):
            with raises(ValueError):
                queue.schedule('wrong', **options)


@traits(tier='extended')
def test_a_worker_outlasts_a_restart_and_stops_when_its_client_is_closed():
    with one_node() as (node, client):
        received = SimpleQueue()
        worker = in_background(client.queue('mail').work, received.put, visibility=5)
        wait_for('the worker to wait', lambda: blocked(node))
        node.kill()
        node.start()
        client.queue('mail').publish('text')
        assert received.get(timeout=PATIENCE).payload == b'text'
        client.close()
        worker.result(PATIENCE)


def test_errors_that_retrying_cannot_cure_end_the_worker():
    async def asynchronous(message):
        pass

    with one_node() as (node, client):
        client.command('QUEUE.JOIN', create(client, 'assigned').topic, 'GROUP', 'workers', 'CONSUMER', 'other')
        with raises(synaxis.RefusedError):
            in_background(client.queue('assigned').work, print, concurrency=2).result(PATIENCE)
        client.command('ACL', 'SETUSER', 'ann', 'on', 'nopass')
        with raises(synaxis.DeniedError):
            in_background(synaxis.connect(addresses(node), user='ann').queue('mail').work, print).result(PATIENCE)
        mail, received = client.queue('mail'), SimpleQueue()
        mail.publish('text')
        for handler in (asynchronous, lambda message: asynchronous(message)):
            with raises(TypeError):
                in_background(mail.work, handler, visibility=LONG).result(PATIENCE)
        with working(mail, received.put):
            assert received.get(timeout=PATIENCE).payload == b'text'
