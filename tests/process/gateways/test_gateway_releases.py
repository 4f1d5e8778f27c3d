"""Tests gateways and members of different releases together."""
import contextlib
from collections.abc import Iterator

from harness import BINARY, FLOOR, Node, acquire, cluster_version, needs_raft, released, wait_for, wait_raised
from resp import RespError, as_map, encode
from support.blocking import info
from support.gateways import GatewayCluster
from support.status import run
from support.upgrades import start_as, stop
from traits import traits

TRAITS = traits(tier='extended')

SECRET = {'GATEWAY_SECRET': 'a secret of the gateways, which is long enough'}
SETTINGS = {'GROUPS': '2', 'REQUEST_TIMEOUT': '30s', **SECRET}
LONG_MS = 600_000


class Application:
    """Keeps its connections to one gateway, and tolerates no error, loss or repetition."""

    def __init__(self, gateway: Node) -> None:
        self.gateway, self.name, self.rounds = gateway, gateway.name, 0
        self.writer, self.subscriber, self.popper, self.consumer, self.locker = (gateway.client(timeout=60) for _ in range(5))
        self.writer.cmd('QUEUE.CREATE', f'{self.name}-topic', 'PARTITIONS', 1, 'VISIBILITY', LONG_MS)
        self.subscriber.cmd('SUBSCRIBE', self.name)
        self.lock = acquire(self.writer, self.name, 'TTL', LONG_MS)

    @contextlib.contextmanager
    def waiting(self) -> Iterator[None]:
        """Lets clients wait in every service while the block runs, and serves them afterwards."""
        self.rounds += 1
        name, topic, jobs, number = self.name, f'{self.name}-topic', f'{self.name}-jobs', str(self.rounds)
        self.popper.send(encode('BLPOP', jobs, 0))
        self.consumer.send(encode('QUEUE.CONSUME', topic, 'GROUP', 'g', 'CONSUMER', 'c', 'SHARED', 'BLOCK', LONG_MS))
        self.locker.send(encode('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', number, 'TTL', LONG_MS, 'WAIT', LONG_MS))
        wait_for('the clients to block', lambda: int(info(self.gateway, 'clients', 'blocked_clients')) == 3)
        yield
        assert self.writer.cmd('EVAL', "return redis.call('INCR', KEYS[1])", 1, name) == self.rounds
        for command in ('RPUSH', jobs, number), ('PUBLISH', name, number), ('QUEUE.PUBLISH', topic, number):
            self.writer.cmd(*command)
        assert self.writer.cmd('LOCK.RELEASE', name, self.lock['lock_id']) == 1
        assert self.popper.cmd_reply() == [jobs, number]
        assert self.subscriber.cmd_reply() == ['message', name, number]
        assert [as_map(message)['payload'] for message in self.consumer.cmd_reply()] == [number]
        self.lock = as_map(self.locker.cmd_reply())
        assert self.writer.cmd('GET', name) == number


def start_old_members(cluster: GatewayCluster) -> str:
    """Starts the members as the last release, and returns its program."""
    needs_raft('there are no gateways')
    old: str = released()
    start_as(cluster, old)
    wait_raised(cluster)
    return old


def restart(cluster: GatewayCluster, member: Node, binary: str) -> None:
    stop(member)
    cluster.wait_ready([member.start(binary)])


def try_upgrade(member: Node) -> str:
    with member.client() as client:
        try:
            return str(client.cmd('CLUSTER.UPGRADE'))
        except RespError as error:
            return str(error)


def test_gateways_serve_through_an_upgrade_and_a_rollback() -> None:
    with GatewayCluster(3, SETTINGS, start=False) as cluster:
        old = start_old_members(cluster)
        at_old, at_new = (Application(cluster.gateway(binary, **SECRET)) for binary in (old, BINARY))
        with at_old.waiting(), at_new.waiting():
            assert info(at_new.gateway, 'memory', 'used_memory')
        first = cluster.nodes[0]
        for member, binary in [(first, BINARY), (first, old), *((member, BINARY) for member in cluster.nodes)]:
            with at_old.waiting(), at_new.waiting():
                assert member.refused('forward') == 0
                restart(cluster, member, binary)
        latecomer = Application(cluster.gateway(old, **SECRET))
        with at_old.waiting(), at_new.waiting(), latecomer.waiting():
            cluster.leader().kill()
        assert [node.refused('forward') for node in cluster.nodes if node.alive()] == [0, 0]


def test_the_cluster_version_waits_for_an_old_gateway() -> None:
    with GatewayCluster(1, SETTINGS, start=False) as cluster:
        old, member = start_old_members(cluster), cluster.nodes[0]
        restart(cluster, member, BINARY)
        at_old, at_new = (Application(cluster.gateway(binary, **SECRET)) for binary in (old, BINARY))
        with at_old.waiting():
            assert f'upgrade them first: {at_old.name}' in try_upgrade(member)
            checked = run([member], 'cluster', 'upgrade', '--check')
            assert checked.returncode == 1 and f'gateway {at_old.name} does not yet support' in checked.stderr, checked
            assert cluster_version(member) == FLOOR
        with at_new.waiting():
            at_old.gateway.kill()
            wait_for('the check to pass', lambda: run([member], 'cluster', 'upgrade', '--check').returncode == 0, 60)
            wait_for('the version to rise', lambda: try_upgrade(member) == 'OK', 60)
        refused = cluster.start_gateway(old, **SECRET)
        wait_for('the refusal', lambda: 'upgrade the gateway' in refused.log())
        assert member.refused('forward') == 0
