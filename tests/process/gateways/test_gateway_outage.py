"""Tests what a gateway with a long REQUEST_TIMEOUT hides. The simulator's scenario gateway-timers covers more timers."""
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from harness import expect_error, needs_one_program, wait_for
from resp import encode
from support.gateways import behind_gateways
from traits import traits

SECRET = {'GATEWAY_SECRET': 'the-secret-of-gateways'}


def test_a_subscriber_gets_a_message_from_before_a_restart() -> None:
    with behind_gateways(members=1) as (cluster, gateway), gateway.client() as subscriber:
        subscriber.cmd('SUBSCRIBE', 'news')
        gateway.freeze()
        with cluster.all[0].client() as publisher:
            for number in range(100):
                publisher.cmd('PUBLISH', 'news', number)
            for _ in range(40):  # Otherwise the messages would be in the log's tail, which is not replayed at start-up.
                publisher.cmd('SET', 'filler', 'x' * 100_000)
        cluster.all[0].kill()
        cluster.start()
        gateway.signal(signal.SIGCONT)
        assert [int(subscriber.read()[2]) for _ in range(100)] == list(range(100))


@traits(tier='extended')
def test_logins_and_long_values_wait_for_the_access_rules() -> None:
    with behind_gateways(0, members=1, env={**SECRET, 'REQUIREPASS': 'password'}) as (cluster,):
        with cluster.all[0].client() as admin:
            admin.cmd('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+@all')
        gateway = cluster.gateway(REQUEST_TIMEOUT='120s', **SECRET)
        with gateway.client() as writer, ThreadPoolExecutor() as pool:
            writer.cmd('AUTH', 'app', 'secret')
            cluster.all[0].kill()
            wait_for('the rules to lapse', lambda: 'cannot confirm its ACL rules' in gateway.log(), timeout=60)
            written = pool.submit(writer.cmd, 'SET', 'long', b'x' * (2 << 20), timeout=120)
            with gateway.client() as newcomer, gateway.client() as stranger:
                newcomer.send(encode('AUTH', 'app', 'secret'))
                assert stranger.closed_by_server(60)  # The time for a login has passed.
                cluster.start()
                assert newcomer.cmd_reply() == 'OK'
                assert written.result() == 'OK'
                assert newcomer.cmd('STRLEN', 'long') == 2 << 20


@traits(tier='full')
def test_each_refusal_takes_the_timeout_in_a_cluster_with_users() -> None:
    """BullMQ repeats a refused command at once. A slow machine can only lengthen the waits that are measured here."""
    needs_one_program('it refuses most commands at once', since=13)
    with behind_gateways(0, members=1, env=SECRET) as (cluster,):
        with cluster.all[0].client() as admin:
            admin.cmd('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+@all')
        gateway = cluster.gateway(REQUEST_TIMEOUT='1s', **SECRET)
        with gateway.client(timeout=60) as worker:
            wait_for('a login', lambda: worker.cmd('AUTH', 'app', 'secret'))
            cluster.all[0].kill()
            wait_for('the rules to lapse', lambda: 'cannot confirm its ACL rules' in gateway.log(), timeout=60)
            for command in ('SET', 'k', 'v'), ('SET', 'k', b'x' * (2 << 20)), ('AUTH', 'app', 'secret'), ('HELLO', 3, 'AUTH', 'app', 'secret'):
                for _ in range(2):
                    began = time.monotonic()
                    expect_error('NOQUORUM NOREPLICAS LOADING', worker.cmd, *command)
                    assert time.monotonic() - began > 0.9, command[0]
