"""Peer authentication keys (PEER_KEYS): generation, rotation, errors for wrong keys, and detection of tampering."""
import os
import shutil
import stat
import subprocess
import tempfile

from harness import BINARY, CALM, SLOW, Cluster, acquire, released, retry, wait_for, wait_raised
from history import Load
from proxy import ProxiedCluster
from support.pbft import copy, keyed, keygen
from support.tampering_proxy import TamperingProxy
from traits import traits


def contents(folder):
    return {name: open(os.path.join(folder, name), encoding='ascii').read() for name in sorted(os.listdir(folder))}


def test_keygen_makes_keys_that_only_their_owner_reads_and_overwrites_none():
    with tempfile.TemporaryDirectory() as base:
        keys = os.path.join(base, 'keys')
        assert keygen('n1', 'n2', cwd=base).returncode == 0
        made = contents(keys)
        assert list(made) == ['n1.key', 'n1.pub', 'n2.key', 'n2.pub'] and len(set(made.values())) == 4
        assert stat.S_IMODE(os.stat(keys).st_mode) == 0o700
        assert stat.S_IMODE(os.stat(os.path.join(keys, 'n1.key')).st_mode) == 0o600
        again = keygen('n3', 'n2', cwd=base)
        assert again.returncode == 1 and 'keys/n2.pub' in again.stderr and contents(keys) == made
        assert keygen('../n4', cwd=base).returncode == 1 and os.listdir(base) == ['keys']


def test_keygen_rotates_one_key_and_the_old_one_stays_good():
    with tempfile.TemporaryDirectory() as base:
        assert keygen('n1', 'n2', '--out', 'k', cwd=base).returncode == 0
        before = contents(os.path.join(base, 'k'))
        for _ in range(2):
            assert keygen('n2', '--rotate', '--out', 'k', cwd=base).returncode == 0
            after = contents(os.path.join(base, 'k'))
            assert list(after) == list(before) and after['n1.pub'] == before['n1.pub'] and after['n2.key'] != before['n2.key']
            lines = after['n2.pub'].splitlines()
            assert len(lines) == 2 and lines[1] == before['n2.pub'].splitlines()[0] != lines[0]
            before = after
        assert keygen('n3', '--rotate', '--out', 'k', cwd=base).returncode == 1


def refusals(cluster):
    return sum(n.refused(why) for n in cluster.nodes if n.alive() for why in ('peer', 'peer_key', 'peer_code'))


def restart(cluster, node):
    assert node.terminate() == 0
    node.start()
    cluster.wait_ready()


def test_a_node_with_a_key_that_is_not_right_does_not_start():
    with keyed(Cluster(3, start=False)) as cluster:
        node = cluster.nodes[0]
        own, public, other = (os.path.join(node.env['PEER_KEYS'], name) for name in ('n1.key', 'n1.pub', 'n3.pub'))
        good = contents(node.env['PEER_KEYS'])

        def refuses(*words):
            checked = subprocess.run([BINARY, 'server', '--check-config'], env={**node.env, 'PATH': os.environ['PATH']}, capture_output=True, text=True,
                                     timeout=20 * SLOW, check=False)
            before = len(node.log()) if os.path.exists(node.log_path) else 0
            assert node.start().wait() == checked.returncode == 2
            assert node.log()[before:] == checked.stderr and len(checked.stderr.splitlines()) == 1
            assert all(word in checked.stderr for word in ('PEER_KEYS', *words)), checked.stderr
            for name, text in good.items():
                with open(os.path.join(node.env['PEER_KEYS'], name), 'w', encoding='ascii') as file:
                    file.write(text)
            os.chmod(own, 0o600)

        os.unlink(own)
        refuses(own, 'is missing', 'copy')
        os.unlink(other)
        refuses(other, 'is missing', 'copy')
        os.chmod(own, 0o604)
        refuses(own, 'chmod 600')
        shutil.copy(os.path.join(cluster.base, 'keys', 'n2.key'), own)
        refuses(own, 'the key of n2')
        shutil.copy(own, public)
        refuses(public, 'other kind')
        assert keygen('n1', '--out', 'foreign', cwd=cluster.base).returncode == 0
        copy(cluster, node, 'n1.key', source='foreign')
        refuses('n1.key', 'n1.pub', 'do not match')
        with open(own, 'r+b') as file:
            file.truncate(40)
        refuses(own, 'damaged')
        cluster.start()


def test_a_node_with_the_keys_of_another_cluster_is_named_and_kept_out():
    with keyed(Cluster(3, start=False, env=CALM)) as cluster:
        *others, odd = cluster.nodes
        assert keygen('n1', 'n2', 'n3', '--out', 'foreign', cwd=cluster.base).returncode == 0
        cluster.start()
        assert refusals(cluster) == 0
        odd.kill()
        copy(cluster, odd, 'n1.pub', 'n2.pub', 'n3.pub', 'n3.key', source='foreign')
        odd.start()
        for node in others:
            wait_for('it to be refused', lambda node=node: node.refused('peer_key') > 0)
            assert 'closing link with n3: its key does not match its public key in PEER_KEYS' in node.log()
        acquire(others[0].client(), 'on', 'OWNER', 'a')
        odd.kill()
        copy(cluster, odd, 'n1.pub', 'n2.pub', 'n3.pub', 'n3.key')
        odd.start()
        cluster.wait_ready()


@traits(tier='extended')
def test_a_key_is_changed_while_the_cluster_runs():
    """Only the node whose key changes is restarted. The others reread PEER_KEYS when it reconnects."""
    with keyed(Cluster(3, start=False)) as cluster:
        cluster.start()
        two = cluster.nodes[1]
        shutil.copytree(os.path.join(cluster.base, 'keys'), os.path.join(cluster.base, 'old'))
        with Load(cluster.nodes) as load:
            assert keygen('n2', '--rotate', cwd=cluster.base).returncode == 0
            for node in cluster.nodes:
                copy(cluster, node, 'n2.pub')
            restart(cluster, two)
            copy(cluster, two, 'n2.key')
            restart(cluster, two)
            begun = load.count()
            wait_for('clients to go on', lambda: load.moved_on(begun, 100), 40)
            load.stop()
            load.check()
        assert two.terminate() == 0
        copy(cluster, two, 'n2.key', source='old')
        two.start()
        wait_for('the old key to be refused', lambda: cluster.nodes[0].refused('peer_key') > 0)
        assert 'closing link with n2: it uses an old key' in cluster.nodes[0].log()


@traits(tier='full')
def test_a_restarted_node_still_refuses_a_replaced_key():
    with keyed(Cluster(3, start=False)) as cluster:
        one, two = cluster.nodes[:2]
        shutil.copytree(os.path.join(cluster.base, 'keys'), os.path.join(cluster.base, 'old'))
        assert keygen('n2', '--rotate', cwd=cluster.base).returncode == 0
        for node in cluster.nodes:
            copy(cluster, node, 'n2.pub')
        copy(cluster, two, 'n2.key')
        cluster.start()
        wait_raised(cluster)
        wait_for('n1 to link with n2', lambda: 'linked with n2' in one.log())
        assert two.terminate() == 0
        assert one.terminate() == 0
        one.start()
        copy(cluster, two, 'n2.key', source='old')
        two.start()
        wait_for('the old key to be refused', lambda: 'closing link with n2: it uses an old key' in one.log())


def test_a_new_member_brings_its_key():
    with keyed(Cluster(4, start=False)) as cluster:
        *founders, four = cluster.nodes
        members = four.env['CLUSTER_NODES'].split(',')
        for node in founders:
            node.env['CLUSTER_NODES'] = ','.join(members[:3])
            os.unlink(os.path.join(node.env['PEER_KEYS'], 'n4.pub'))
            node.start()
        cluster.wait_ready(founders)
        assert retry(founders[0].client().cmd, 'CLUSTER.ADD', members[3]) == 'OK'
        four.start()
        wait_for('its key to be missed', lambda: founders[0].refused('peer_key') > 0)
        assert 'its public key is not in PEER_KEYS' in founders[0].log()
        for node in founders:
            copy(cluster, node, 'n4.pub')
        cluster.wait_ready()


@traits(tier='full')
def test_from_a_secret_to_keys_node_by_node():
    """Rolls from the earlier release with a secret to this binary, then to a secret plus keys, then to keys only."""
    secret = {'PEER_SECRET': 'a secret of all nodes'}
    with keyed(Cluster(3, start=False, env=secret)) as cluster:
        folders = {node.name: node.env.pop('PEER_KEYS') for node in cluster.nodes}
        old = released()
        for node in cluster.nodes:
            node.start(old)
        cluster.wait_ready()
        for change in (lambda env, name: None, lambda env, name: env.update(PEER_KEYS=folders[name]), lambda env, name: env.pop('PEER_SECRET')):
            for node in cluster.nodes:
                change(node.env, node.name)
                restart(cluster, node)
                acquire(node.client(), f'lock{node.name}', 'OWNER', 'a', 'IDEM', f'{node.name}{len(node.env)}')
        assert refusals(cluster) == 0


def tampered(env, keys):
    cluster = ProxiedCluster(3, {**CALM, **env}, start=False, proxy=TamperingProxy)
    return keyed(cluster) if keys else cluster


def changes(body):
    return [body[:len(body) // 2] + bytes([body[len(body) // 2] ^ 1]) + body[len(body) // 2 + 1:]]


def check_tampering(env, keys):
    """Changes, then repeats, then drops every hundredth frame. Links must reconnect, and clients see no anomaly."""
    with tampered(env, keys) as cluster, Load(cluster.nodes, workers=8) as load:
        cluster.start()
        for way in (changes, lambda body: [body, body], lambda body: []):
            before, begun = sum(n.refused('peer_code') for n in cluster.nodes), load.count()
            cluster.proxy.tamper = lambda pair, number, body, way=way: way(body) if number % 100 == 99 else None
            wait_for('wrong codes', lambda before=before: sum(n.refused('peer_code') for n in cluster.nodes) >= before + 5, 60)
            cluster.proxy.tamper = None
            wait_for('clients to go on', lambda begun=begun: load.moved_on(begun, 100), 40)
        load.stop()
        load.check()
        assert any('a peer message failed authentication' in n.log() for n in cluster.nodes)


@traits(tier='full')
def test_tampered_frames_are_detected_with_a_secret():
    check_tampering({'PEER_SECRET': 'a secret of all nodes'}, keys=False)


@traits(tier='full')
def test_tampered_frames_are_detected_with_keys():
    check_tampering({}, keys=True)


@traits(tier='full')
def test_a_proxy_cannot_downgrade_a_link_to_frames_without_macs():
    """A bit in the HELLO nonce says whether the sender supports MACs. Tampering with it must make the link fail."""
    def older(pair, number, body):
        return [body[:-1] + bytes([body[-1] | 1])] if set(pair) == {'n1', 'n2'} and number < 2 else None
    with tampered({'PEER_SECRET': 'a secret of all nodes'}, keys=False) as cluster:
        cluster.start()
        one, two = cluster.nodes[:2]
        cluster.proxy.tamper = older
        assert two.terminate() == 0
        two.start()
        wait_for('the links to be refused', lambda: one.refused('peer') >= 3)
        assert 'closing link with n2: its PEER_SECRET differs' in one.log() and 'linked with n1' not in two.log().split('synaxis 0.')[-1]
        cluster.proxy.tamper = None
        cluster.wait_ready()


def test_a_pbft_cluster_runs_with_generated_keys():
    with keyed(Cluster(4, start=False, env={'CONSENSUS_TYPE': 'pbft'})) as cluster:
        cluster.start()
        tokens = [acquire(node.client(), f'lock{node.name}', 'OWNER', 'a')['token'] for node in cluster.nodes]
        assert tokens == sorted(set(tokens))
        assert len(cluster.nodes[0].client().cmd('LOCK.LIST')[1]) == 4


@traits(tier='full')
def test_pbft_accepts_certificates_signed_before_a_key_rotation():
    """Nothing is written after the key rotation, so later views rely on certificates signed with the old key."""
    with keyed(Cluster(4, start=False, env={'CONSENSUS_TYPE': 'pbft'})) as cluster:
        cluster.start()
        with Load(cluster.nodes, workers=16) as load:
            wait_for('checkpoints', lambda: load.count() > 600, 60)
        load.check()
        assert keygen('n2', '--rotate', cwd=cluster.base).returncode == 0
        for node in cluster.nodes:
            copy(cluster, node, 'n2.pub')
        copy(cluster, cluster.nodes[1], 'n2.key')
        for node in (cluster.nodes[1], *cluster.nodes):
            restart(cluster, node)
        acquire(cluster.nodes[0].client(), 'on', 'OWNER', 'a')
