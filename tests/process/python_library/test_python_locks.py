"""Tests the Python library's locks. Where time matters, the test sets the clock by which they are renewed and lost."""
import errno
import threading
from queue import SimpleQueue
from unittest import mock

from harness import wait_for
from support.python_client_help import LONG, PATIENCE, Relay, addresses, ask, in_background, one_node, raises, synaxis, wait_for_waiters
from traits import traits


def manual_clock():
    """Stops the clock of locks at 0. Assign seconds to its `return_value`."""
    return mock.patch('synaxis._lock.now', return_value=0)


def test_modes_and_owners():
    with one_node() as (node, client):
        with client.lock('stock', shared=True), client.lock('stock', shared=True, wait=0):
            for wait in (0, 0.05):
                with raises(synaxis.LockedError):
                    client.lock('stock', wait=wait)
        with client.lock('stock', owner='ann', wait=0) as lock:
            with raises(synaxis.LockedError):
                client.lock('stock', owner='ann')
            with client.lock('bill', owner='bob'):
                waiter = in_background(client.lock, 'bill', owner='ann')
                wait_for_waiters(node, 'bill', 1)
                with raises(synaxis.RefusedError, 'DEADLOCK'):
                    client.lock('stock', owner='bob')
            waiter.result(PATIENCE).release()
        lock.release()
        with raises(synaxis.LockLostError, 'released'):
            client.cache.set('key', 'value', fence=lock)


@traits(tier='extended')
def test_waiters_are_served_in_order_and_can_stop():
    with one_node() as (node, client):
        stop, waiters = threading.Event(), []
        with client.lock('nightly', ttl=LONG):
            for event in (stop, None, None):
                waiters.append(in_background(client.lock, 'nightly', ttl=LONG, stop=event))
                wait_for_waiters(node, 'nightly', len(waiters))
            stop.set()
            with raises(synaxis.StoppedError):
                waiters[0].result(PATIENCE)
            wait_for_waiters(node, 'nightly', 2)
        for waiter in waiters[1:]:
            waiter.result(PATIENCE).release()


def test_a_loss_is_counted_from_when_the_last_confirmed_renewal_was_sent():
    with one_node() as (node, _), manual_clock() as clock:
        relay, notices = Relay(node), SimpleQueue()
        slow, unanswered = relay.hold('LOCK.RENEW'), relay.hold('LOCK.RENEW')
        lock = synaxis.connect(addresses(relay)).lock('nightly', ttl=1000, on_lost=notices.put)
        clock.return_value = 250
        slow.wait()
        clock.return_value = 500
        slow.deliver()
        unanswered.wait()
        clock.return_value = 250 + 799
        assert not lock.wait_lost(0) and notices.empty()
        clock.return_value = 250 + 800
        assert notices.get(timeout=PATIENCE) is lock
        unanswered.deliver()
        assert lock.wait_lost()
        with raises(synaxis.LockLostError, 'no renewal was confirmed'):
            lock.release()


def test_a_lock_that_is_granted_after_a_long_wait_has_its_whole_ttl():
    with one_node() as (node, client), manual_clock() as clock:
        with client.lock('nightly', ttl=10 * LONG):
            waiter = in_background(client.lock, 'nightly', ttl=1000)
            wait_for_waiters(node, 'nightly', 1)
            clock.return_value = 2000
        assert not waiter.result(PATIENCE).lost


def test_a_lock_keeps_a_connection_when_no_more_can_be_opened():
    with one_node() as (node, _):
        client = synaxis.connect(addresses(node, node))
        with mock.patch('socket.socket', side_effect=OSError(errno.EMFILE, 'Too many open files')) as new_socket:
            with client.lock('nightly', ttl=LONG):
                waiter = in_background(client.lock, 'nightly', ttl=LONG)
                wait_for('the waiter to run out of sockets', lambda: new_socket.call_count > 2)
            waiter.result(PATIENCE).release()


def test_a_forced_lock_is_fenced_and_reported():
    with one_node() as (_, client), manual_clock() as clock:
        notices = SimpleQueue()
        writes = (lambda lock: client.cache.set('report', lock.token, fence=lock), lambda lock: client.queue('{mail}').publish('text', fence=lock))
        with raises(synaxis.LockLostError, 'STALE'), client.lock('nightly', ttl=1000, on_lost=notices.put) as old:
            client.command('LOCK.FORCE', 'nightly', 'REASON', 'test')
            with client.lock('nightly', on_lost=notices.put) as new:
                for write in writes:
                    write(new)
                    with raises(synaxis.LockLostError, 'FENCED'):
                        write(old)
            clock.return_value = 250
            assert notices.get(timeout=PATIENCE) is old
        with raises(KeyError), client.lock('nightly'):
            client.command('LOCK.FORCE', 'nightly', 'REASON', 'test')
            raise KeyError('the loss must not hide this exception')


def test_lost_replies_are_retried_with_the_same_id():
    with one_node() as (node, _):
        relay = Relay(node)
        relay.hold('LOCK.ACQUIRE').lose()
        relay.hold('LOCK.ACQUIRE').deliver(b'-UNBLOCKED an earlier attempt has taken the place\r\n')
        relay.hold('LOCK.RELEASE').lose()
        synaxis.connect(addresses(relay)).lock('nightly', ttl=LONG).release()
        assert not ask(node, 'LOCK.INFO', 'nightly')['holders']


def test_a_grant_that_is_lost_before_its_reply_is_requested_again():
    with one_node() as (node, other):
        relay = Relay(node)
        grant = relay.hold('LOCK.ACQUIRE')
        acquired = in_background(synaxis.connect(addresses(relay)).lock, 'nightly', ttl=LONG)
        grant.wait()
        other.command('LOCK.FORCE', 'nightly', 'REASON', 'test')
        grant.lose()
        acquired.result(PATIENCE).release()


def test_an_unanswered_acquisition_has_an_unknown_outcome():
    with one_node() as (node, _), manual_clock() as clock:
        relay = Relay(node)
        grant = relay.hold('LOCK.ACQUIRE')
        acquired = in_background(synaxis.connect(addresses(relay)).lock, 'nightly', wait=0)
        grant.wait()
        clock.return_value = 30
        grant.lose()
        with raises(synaxis.UnknownOutcomeError, 'may have been granted'):
            acquired.result(PATIENCE)
