"""Tests that `synaxis promote` compares a standby's secrets and certificates with the old cluster's."""
import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from backups.test_replay import Standby, address
from backups.test_switch_checks import state
from harness import Cluster, expect_error, needs_raft, released, tls_settings, wait_raised
from support.archiver import Archiver
from support.backups import tool
from support.gateways import GatewayCluster
from traits import traits

TRAITS = traits(tier='extended')

PASSWORD, SECRET, OTHER = 'the old password', 'the old secret of the gateways', 'another value for either secret'
SECRETS = {'REQUIREPASS': PASSWORD, 'GATEWAY_SECRET': SECRET}


class Switch:
    """An old cluster and its standby, whose settings each `promote` may override."""

    def __init__(self, old: GatewayCluster, new: GatewayCluster, standby: Standby) -> None:
        self.old, self.new, self.standby, self.nodes = old, new, standby, address(old)
        self.login = {'SYNAXIS_PASSWORD': old.nodes[0].env.get('REQUIREPASS', '')}

    def promote(self, *options: str, code: int = 0, **settings: str) -> str:
        env = {name: value for name, value in {**self.standby.node.env, **self.login, **settings}.items() if value}
        return str(tool('promote', *options, code=code, env=env))

    def check(self, code: int = 0, **settings: str) -> str:
        return self.promote('--check', *self.nodes, code=code, **settings)


@contextlib.contextmanager
def switch(env: dict[str, str], tls: bool = False, binary: str | None = None) -> Iterator[Switch]:
    needs_raft('PBFT has no archive')
    with GatewayCluster(1, env, tls=tls, start=False) as old, GatewayCluster(1, env, tls=tls, start=False) as new:
        old.nodes[0].start(binary)
        old.wait_ready()
        if binary is None:
            wait_raised(old)
        archive = Archiver(old)
        archive.env = {'SYNAXIS_PASSWORD': env.get('REQUIREPASS', '')}
        with archive, Standby(archive.path, new.nodes[0]) as standby:
            standby.reach(archive.catch_up())
            yield Switch(old, new, standby)


def test_a_standby_with_other_secrets_is_not_committed() -> None:
    with switch(SECRETS) as s:
        assert s.check().strip() == 'the check passed: nothing was changed'
        for name, users in ('REQUIREPASS', 'clients'), ('GATEWAY_SECRET', 'gateways'):
            for value in OTHER, '':
                said = s.check(1, **{name: value})
                assert f'failed: this standby would refuse {users}' in said and said.count('failed:') == 1, said
        assert s.check(1, REQUIREPASS=SECRET, GATEWAY_SECRET=PASSWORD).count('failed:') == 2
        assert 'not checked: that REQUIREPASS' in s.promote('--check', '--old-cluster-stopped', REQUIREPASS=OTHER)

        tool('switch', *s.nodes, env=s.login)
        assert 'nothing was changed' in s.promote(*s.nodes, code=1, REQUIREPASS=OTHER) and state(s.old) == 'sealed'
        rotated = {'REQUIREPASS': OTHER, 'REQUIREPASS_OLD': PASSWORD, 'GATEWAY_SECRET': OTHER, 'GATEWAY_SECRET_OLD': SECRET}
        assert 'would refuse' not in s.promote(*s.nodes, code=0, **rotated)
        s.new.nodes[0].env.update(rotated)
        s.new.start()
        with s.new.gateway(GATEWAY_SECRET=SECRET).client() as client:
            client.cmd('AUTH', PASSWORD)
            assert client.cmd('DBSIZE') == 0


def test_a_standby_may_add_only_what_nobody_would_miss() -> None:
    with switch({}) as s:
        s.check(GATEWAY_SECRET=SECRET, PEER_SECRET=OTHER)
        assert 'would refuse clients' in s.check(1, REQUIREPASS=PASSWORD)
        s.old.gateway()
        s.check()
        assert 'would refuse gateways' in s.check(1, GATEWAY_SECRET=SECRET)
        assert 'admits no gateway' in s.check(1, PEER_SECRET=OTHER)
        s.nodes = ['--nodes', f'redis://127.0.0.1:{s.old.nodes[0].resp}']
        certificate = tls_settings(s.new.base, ['n1'])['n1']
        assert 'failed: clients reach the old cluster without TLS' in s.check(1, **certificate)
        assert 'not checked: the certificates' in s.check(0, TLS_PLAIN='clients', **certificate)
        tool('switch', *s.nodes)
        assert 'warning: this standby would refuse clients' in s.promote('--force', *s.nodes, REQUIREPASS=PASSWORD)


def test_a_standby_needs_an_acl_file_that_it_would_accept() -> None:
    users = 'user default on nopass ~* &* +@all\nuser intern on >leaked\n'
    for binary in None, released('d033241'):
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder, 'users.acl')
            path.write_text(users)
            with switch({'ACL_FILE': str(path)}, binary=binary) as s:
                for text, refuses in (users.replace('leaked', 'fresh'), 1), (users, 0):
                    path.write_text(text)
                    s.standby.wait(lambda status, refuses=refuses: status['refuses_acl_file'] == refuses)
                    assert s.check(refuses).count('its ACL_FILE differs') == refuses
                tool('switch', *s.nodes)
                s.promote(*s.nodes)
                s.new.start()
                assert s.new.nodes[0].client().cmd('ACL', 'USERS') == ['default', 'intern']


def test_a_standby_needs_the_old_authority() -> None:
    with switch({}, tls=True) as s:
        assert "failed: clients and gateways would refuse this standby's TLS_CERT" in s.check(1)
        assert 'failed: clients reach the old cluster with TLS' in s.check(1, TLS_CERT='', TLS_KEY='', TLS_CA='')
        signed = tls_settings(s.old.base, ['west'])['west']
        assert s.check(0, **signed).strip() == 'the check passed: nothing was changed'
        assert 'requires client certificates' in s.check(1, TLS_AUTH_CLIENTS='yes', **signed)
        both = Path(s.new.base, 'both.crt')
        both.write_bytes(b''.join(Path(cluster.nodes[0].env['TLS_CA']).read_bytes() for cluster in (s.old, s.new)))
        s.nodes[-1] = str(both)
        assert "failed: this standby would refuse the gateways' certificates" in s.check(1)
        assert 'warning: another CA' in s.check(TLS_CA=str(both))


def test_a_standby_admits_plain_clients_if_the_old_cluster_does() -> None:
    with switch({'TLS_PLAIN': 'clients'}, tls=True) as s:
        signed = tls_settings(s.old.base, ['west'])['west']
        s.check(0, **signed)
        assert 'failed: only the old cluster admits clients without TLS' in s.check(1, TLS_PLAIN='', **signed)


def test_a_previous_secret_that_would_be_refused_is_a_warning() -> None:
    with switch({**SECRETS, 'GATEWAY_SECRET_OLD': OTHER}) as s:
        assert 'warning' not in s.check()
        assert 'warning: this standby would refuse gateways' in s.check(GATEWAY_SECRET_OLD='')
        assert 'failed: this standby would refuse gateways' in s.check(1, GATEWAY_SECRET=OTHER, GATEWAY_SECRET_OLD='')


@traits(tier='default')
def test_a_member_blinds_each_answer_anew_and_refuses_bad_points() -> None:
    needs_raft('PBFT has no switch')
    generator = bytes.fromhex('e2f2ae0a6abc4e71a884a961c500515f58e30b6aa582dd8db6a65945e08d2d76')  # RFC 9496, A.1
    with Cluster(1, SECRETS) as cluster, cluster.nodes[0].client(2) as client:
        wait_raised(cluster)
        first, second = (client.cmd('CLUSTER.SWITCH', 'COMPARE', generator * 4) for _ in range(2))
        assert first[:3:2] == ['caller', 'node'] and first[1] != second[1] and first[3] != second[3]
        for points in b'', generator, generator * 5, generator * 3 + bytes(32), b'\xff' * 128:
            expect_error('ERR', client.cmd, 'CLUSTER.SWITCH', 'COMPARE', points)
        client.cmd('ACL', 'SETUSER', 'app', 'on', '>app', '~*', '+@all', '-@dangerous')
        client.cmd('AUTH', 'app', 'app')
        expect_error('NOPERM', client.cmd, 'CLUSTER.SWITCH', 'COMPARE', generator * 4)
