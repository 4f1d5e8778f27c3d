"""Tests a gateway while its members, its cluster or its secret change, and while it stops."""
import contextlib
import os
import pathlib
import signal
import time

from gateways.test_gateway_access import NEW_SECRET, SECRET, logs_in, restart
from harness import CALM, Node, free_port, retry, wait_for, wait_raised
from resp import as_map
from support.gateway_links import ProxiedGatewayCluster
from support.gateways import FrameRelay, behind_gateways
from support.growth import groups_of, grow
from traits import traits

TRAITS = traits(tier='extended')


def increment(node: Node) -> int:
    with node.client(timeout=60) as client:
        return int(client.cmd('INCR', 'counter'))


def wait_until_asked(seed: FrameRelay, times: int) -> None:
    """Waits for further connections to a seed. A gateway opens one a second at most, after the last has ended."""
    for _ in range(times):
        wait_for('the gateway to ask its seed', lambda last=seed.upstream: seed.upstream is not last)


def test_gateways_reach_a_leader_that_is_being_removed() -> None:
    with ProxiedGatewayCluster(2, {**CALM, 'GROUPS': '1', 'REPLICATION_FACTOR': '1', 'REQUEST_TIMEOUT': '30s'}) as cluster:
        wait_raised(cluster)
        running, leaving = cluster.gateway(), cluster.leader()
        [staying] = cluster.followers()
        with leaving.client() as client:
            for key in range(40):
                client.cmd('SET', key, os.urandom(100_000))
            cluster.proxy.set(leaving.name, staying.name, bytes_per_s=60_000)
            retry(client.cmd, 'CLUSTER.REMOVE', leaving.name)
        with staying.client() as client:
            wait_for('the new member list', lambda: len(client.cmd('CLUSTER.NODES')) == 1)
        gateways = [running, *(cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{seed.peer}') for seed in (staying, leaving))]
        assert [increment(gateway) for gateway in gateways] == [1, 2, 3]
        cluster.proxy.heal()
        wait_for('the replica to move', lambda: [as_map(row)['state'] for row in groups_of(staying)[0]['replicas']] == ['self'], 60)
        wait_for('the removed member to give up its replica', lambda: groups_of(leaving)[0]['role'] == 'NONE', 60)
        leaving.kill()
        assert [increment(gateway) for gateway in gateways] == [4, 5, 6]


def test_a_gateway_follows_a_changed_address() -> None:
    with behind_gateways(members=2) as (cluster, gateway):
        moved, port = cluster.all[1], free_port()
        moved.env['PEER_PORT'] = str(port)
        restart(cluster, CLUSTER_NODES=moved.env['CLUSTER_NODES'].replace(f':{moved.peer}', f':{port}'))
        with gateway.client() as client:
            wait_for('the new address', lambda: f'127.0.0.1:{port}' in [as_map(row)['address'] for row in client.cmd('CLUSTER.NODES')])
        wait_for('the link', lambda: moved.metric('synaxis_gateway_links') == 1)
        assert increment(gateway) == 1


def test_a_gateway_finds_its_cluster_after_all_members_were_replaced() -> None:
    with behind_gateways(0, members=1) as (cluster,), FrameRelay(free_port(), cluster.all[0]) as seed:
        first, gateway = cluster.all[0], cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{seed.port}')
        gateway.freeze()
        wait_for('the link to end', lambda: first.metric('synaxis_gateway_links') == 0)
        [seed.member] = grow(cluster, ['n2'])
        with first.client() as client:
            retry(client.cmd, 'CLUSTER.REMOVE', first.name)
        wait_for('the replicas to move', lambda: all(row['role'] == 'NONE' for row in groups_of(first)), 60)
        first.kill()
        gateway.signal(signal.SIGCONT)
        assert increment(gateway) == 1


def test_a_gateway_exits_after_a_switch_but_not_for_a_stranger() -> None:
    with behind_gateways(0, members=1, env={'GATEWAY_SECRET': SECRET}) as (old,), \
            behind_gateways(0, members=1, env={'GATEWAY_SECRET': NEW_SECRET}) as (new,), \
            FrameRelay(free_port(), old.all[0]) as seed, old.all[0].client(3) as admin:
        gateway = old.gateway(CLUSTER_NODES=f'127.0.0.1:{seed.port}', GATEWAY_SECRET=SECRET)
        switch = admin.cmd('CLUSTER.SWITCH', 'BEGIN')['id']
        wait_for('the commit', lambda: admin.cmd('CLUSTER.SWITCH', 'COMMIT', switch, 7))
        wait_until_asked(seed, 1)
        seed.member = new.all[0]
        wait_for('the refusal', lambda: 'its GATEWAY_SECRET differs' in gateway.log())
        wait_until_asked(seed, 1)
        restart(new, GATEWAY_SECRET=SECRET)
        assert gateway.wait(30) == 69 and 'another cluster' in gateway.log()


def test_a_stray_seed_does_not_end_a_gateway_within_its_request_timeout() -> None:
    with behind_gateways(0, members=1) as (own,), behind_gateways(0, members=1) as (other,):
        port = free_port()
        gateway = own.gateway(CLUSTER_NODES=f'127.0.0.1:{own.all[0].peer},127.0.0.1:{port}', REQUEST_TIMEOUT='10m')
        with FrameRelay(port, other.all[0]) as stray, gateway.client(timeout=60) as client:
            assert client.cmd('INCR', 'counter') == 1
            own.all[0].kill()
            wait_until_asked(stray, 4)
            own.start()
            assert client.cmd('INCR', 'counter') == 2
            client.cmd('CONFIG', 'SET', 'request-timeout', 1000)
            own.all[0].kill()
            assert gateway.wait(30) == 69


def test_a_gateway_follows_its_secret_file() -> None:
    with behind_gateways(0, members=2, env={'GATEWAY_SECRET': SECRET, 'REQUIREPASS': 'password'}) as (cluster,):
        path = pathlib.Path(cluster.base, 'secret')
        path.write_text(SECRET, encoding='ascii')
        gateway = cluster.gateway(GATEWAY_SECRET_FILE=str(path))

        def store(secret: str, expected: str) -> None:
            before = gateway.log().count(expected)
            path.write_text(secret + '\n', encoding='ascii')
            wait_for(f'the gateway to log "{expected}"', lambda: gateway.log().count(expected) > before)

        def check_serves() -> None:
            wait_for('all links', lambda: all(member.metric('synaxis_gateway_links') == 1 for member in cluster.all))
            assert client.cmd('INCR', 'counter') and logs_in(gateway, 'password') and not logs_in(gateway, 'wrong')

        with gateway.client(timeout=60) as client:
            client.cmd('AUTH', 'password')
            store('short', 'the earlier secret stays in use')
            for secret in ('a-secret-that-nobody-has', NEW_SECRET):
                store(secret, 'no linked member accepts the secret')
            for member in cluster.all:  # The file has changed first, and no member ever has both secrets.
                member.env['GATEWAY_SECRET'] = NEW_SECRET
                restart(cluster)
                check_serves()
            wait_for('the end of the rotation', lambda: 'all links use the new' in gateway.log())
            restart(cluster, GATEWAY_SECRET=SECRET, GATEWAY_SECRET_OLD=NEW_SECRET)  # Now the members change first.
            check_serves()
            store(SECRET, 'all links use the new')
            check_serves()
            restart(cluster, GATEWAY_SECRET_OLD='', REQUIREPASS='another')
            assert client.sock.recv(1) == b''


def test_short_connections_keep_a_stopping_gateway_but_probes_do_not() -> None:
    idle_s = 3
    with behind_gateways(0, members=1) as (cluster,):
        used, probed = (cluster.gateway(GATEWAY_GRACE_PERIOD='600000') for _ in range(2))
        last_use = time.monotonic()
        used.signal(signal.SIGTERM)
        probed.signal(signal.SIGTERM)

        def probed_has_exited() -> bool:
            nonlocal last_use
            with contextlib.suppress(OSError):
                begun = time.monotonic()
                increment(used)
                last_use = begun
            if probed.ready():
                with probed.client() as client:
                    assert client.cmd('PING') and client.cmd('INFO', 'server')
            return not probed.alive()

        wait_for('the probed gateway to exit', probed_has_exited, 60)
        assert probed.wait() == used.wait(30) == 0
        assert time.monotonic() - last_use > idle_s - 1  # A slow machine only makes this time longer.
