"""Checks that a frozen or cut-off node serves no stale value under the default, short leases.

No step depends on a duration. Each read at the failed node is sent after a survivor has acknowledged the write.
"""
import signal

from harness import SLOW, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import RespError, as_map, encode

ENV = {'GROUPS': '1', 'REQUEST_TIMEOUT': '500ms'}
REFUSALS = ('LOADING', 'NOQUORUM', 'NOREPLICAS', 'UNCERTAIN', 'CLUSTERDOWN', 'BUSY')


def hits(client):
    return as_map(client.cmd('CACHE.STATS'))['hits']


def cache_at(client, key, value):
    """Reads the key until the node answers from its own copy."""

    def is_hit():
        before = hits(client)
        assert retry(client.cmd, 'GET', key, words=REFUSALS) == value
        return hits(client) > before

    wait_for(f'a cache hit of {key}', is_hit)


def check_no_stale_read(choose_victim, freeze):
    with ProxiedCluster(3, ENV) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            retry(client.cmd, 'MSET', 'read early', 'old', 'read late', 'old', words=REFUSALS)
        victim = choose_victim(cluster)
        survivor = next(node for node in cluster.nodes if node is not victim)
        with victim.client() as reader, survivor.client() as writer:
            cache_at(reader, 'read late', 'old')
            cache_at(reader, 'read early', 'old')
            # A frozen node is cut off too, so that the invalidations cannot reach it before the read does.
            if freeze:
                victim.signal(signal.SIGSTOP)
            cluster.proxy.isolate(victim.name)
            retry(writer.cmd, 'MSET', 'read early', 'new', 'read late', 'new', words=REFUSALS)
            reader.send(encode('GET', 'read early'))
            victim.signal(signal.SIGCONT)
            reply = reader.read(20 * SLOW)
            assert isinstance(reply, RespError) and reply.word in REFUSALS, reply

            # The node may still keep its copy of the other key, which must not become valid with the next lease.
            cluster.proxy.heal()
            cache_at(reader, 'read early', 'new')
            cache_at(reader, 'read late', 'new')


def test_a_frozen_leader_serves_no_stale_value():
    check_no_stale_read(lambda cluster: cluster.leader(), freeze=True)


def test_a_frozen_follower_serves_no_stale_value():
    check_no_stale_read(lambda cluster: cluster.followers()[0], freeze=True)


def test_a_cut_off_leader_serves_no_stale_value():
    check_no_stale_read(lambda cluster: cluster.leader(), freeze=False)


def test_a_cut_off_follower_serves_no_stale_value():
    check_no_stale_read(lambda cluster: cluster.followers()[0], freeze=False)
