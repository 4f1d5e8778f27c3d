"""Tests LOCK.VERIFY, and the CLI's --verify against a Byzantine node that forges replies to clients (tests/liar)."""
import contextlib
import json
import os
import signal
import subprocess

from harness import BINARY, CALM, SLOW, Cluster, Skip, acquire, expect_error, retry, wait_for, wait_raised
from resp import as_map
from support.pbft import LIAR
from traits import traits

NO_QUORUM, NOT_ACQUIRED, LOCK_LOST, NO_KEY = 3, 4, 5, 6


def command(nodes, group, verb, *words):
    addresses = ','.join(f'127.0.0.1:{node.resp}' for node in nodes)
    patience = [] if '--timeout' in words else ['--timeout', f'{int(20 * SLOW)}s']
    return [BINARY, group, verb, '--nodes', addresses, *patience, *map(str, words)]


def synaxis(nodes, *words):
    return subprocess.run(command(nodes, *words), capture_output=True, text=True, timeout=120 * SLOW, check=False, stdin=subprocess.DEVNULL)


@contextlib.contextmanager
def with_a_liar(lies):
    """Yields the nodes of a PBFT cluster, the liar first, and a client of an honest one."""
    if not os.path.exists(LIAR):
        raise Skip('tests/liar/synaxis-liar is not built')
    with Cluster(4, pbft=True, env=CALM) as cluster:
        wait_raised(cluster)
        liar = cluster.all[3]
        liar.terminate()
        liar.env['LIAR_COMMANDS'] = lies
        liar.start(LIAR)
        cluster.wait_ready([liar])
        with cluster.all[0].client(timeout=30) as client:
            yield [liar, *cluster.all[:3]], client


def info(client, resource):
    return as_map(retry(client.cmd, 'LOCK.INFO', resource))


def test_verify_confirms_only_a_grant_that_is_held():
    with Cluster(1, env=CALM) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)

        def left(*words):
            return retry(client.cmd, 'LOCK.VERIFY', 'l', *words)
        token = acquire(client, 'l', 'OWNER', 'ann', 'TTL', 900000, 'MAXHOLD', 600000, 'META', 'm', mode='SHARED')['token']
        assert 0 < left(token, 'SHARED', 'ann') <= 600000 and left(token, 'SHARED', 'ann', 'META', 'm') > 0
        assert left(token, 'SHARED', 'bob') == left(token, 'EXCLUSIVE', 'ann') == left(token + 1, 'SHARED', 'ann') == 0
        assert left(token, 'SHARED', 'ann', 'META', 'other') == 0
        expect_error('ERR', client.cmd, 'LOCK.VERIFY', 'l', token, 'SHARED', 'ann', 'NOW')
        retry(client.cmd, 'LOCK.RELEASE', 'l', token)
        assert retry(client.cmd, 'LOCK.CHECK', 'l', token) == 1 and left(token, 'SHARED', 'ann') == 0

        session = retry(client.cmd, 'SESSION.CREATE', 'TTL', 600000)
        token = acquire(client, 'l', 'OWNER', 'ann', 'SESSION', session, 'TTL', 900000)['token']
        assert 0 < left(token, 'SHARED', 'ann') <= 600000


@traits(tier='extended')
def test_invented_grants_and_values_are_not_believed():
    with with_a_liar('LOCK.ACQUIRE LOCK.VERIFY LOCK.RELEASE CACHE.GET') as (nodes, client):
        held = acquire(client, 'taken', 'OWNER', 'ann', 'TTL', 600000)
        stolen = ('--meta', f'token={held["token"]}')
        assert synaxis(nodes, 'lock', 'acquire', 'taken').returncode == 0  # Without --verify the lie works.
        for options in ((), stolen, (*stolen, '--owner', 'ann', '--once')):
            done = synaxis(nodes, 'lock', 'acquire', 'taken', '--verify', *options)
            assert done.returncode == NOT_ACQUIRED and not done.stdout and 'nodes deny' in done.stderr, done
        done = synaxis(nodes, 'lock', 'run', '--verify', '--wait', 0, *stolen, 'taken', '--', 'echo', 'ran')
        assert done.returncode == NOT_ACQUIRED and not done.stdout, done

        # The liar reports the token of a released lock, and an honest node then grants a new one.
        retry(client.cmd, 'LOCK.RELEASE', 'taken', held['lock_id'])
        done = synaxis(nodes, 'lock', 'acquire', 'taken', '--verify', '--json', '--ttl', '10m', '--owner', 'ann', *stolen)
        assert int(json.loads(done.stdout)['token']) == info(client, 'taken')['token'] > held['token'], done

        done = synaxis(nodes, 'lock', 'run', '--verify', '--ttl', '10m', 'free', '--', 'sh', '-c', 'echo $SYNAXIS_TOKEN')
        after = info(client, 'free')
        assert done.returncode == 0 and (int(done.stdout), 'FREE') == (after['token'], after['state']), done

        retry(client.cmd, 'SET', 'price', 'true')
        assert synaxis(nodes, 'cache', 'get', 'price').stdout == 'forged'
        assert synaxis(nodes, 'cache', 'get', 'price', '--verify').stdout == 'true'
        assert json.loads(synaxis(nodes, 'cache', 'get', 'price', '--verify', '--json').stdout)['value'] == 'true'
        assert synaxis(nodes, 'cache', 'get', 'absent', '--verify').returncode == NO_KEY

        assert synaxis(nodes[:3], 'cache', 'get', 'price', '--verify').returncode == 2
        for words in (('cache', 'get', 'price'), ('lock', 'acquire', 'taken')):  # One node counts once.
            done = synaxis([nodes[0]] * 4, *words, '--verify', '--timeout', '300ms')
            assert done.returncode == NO_QUORUM and not done.stdout, done

        nodes[0].signal(signal.SIGSTOP)
        assert synaxis(nodes, 'cache', 'get', 'price', '--verify').stdout == 'true'
        nodes[0].signal(signal.SIGCONT)


def test_a_refused_login_is_reported_as_without_verify():
    with Cluster(4, pbft=True, env={**CALM, 'REQUIREPASS': 'a password that the command lacks'}) as cluster:
        for words in (('cache', 'get', 'price'), ('lock', 'acquire', 'job'), ('backup', f'{cluster.base}/backup')):
            addresses = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.all)
            plain, verified = (subprocess.run([BINARY, *words, '--nodes', addresses, *option], capture_output=True, text=True,
                                              timeout=120 * SLOW, check=False) for option in ((), ('--verify',)))
            assert 'NOAUTH' in verified.stderr and verified.returncode == plain.returncode != 0, (plain, verified)


@traits(tier='full')
def test_lock_run_sees_through_invented_renewals():
    """The liar is listed first. It grants the lock honestly, then answers every renewal with 1 and renews nothing."""
    with with_a_liar('LOCK.RENEW LOCK.VERIFY') as (nodes, client):
        ttl_ms = int(12000 * SLOW)
        words = command(nodes, 'lock', 'run', '--verify', '--ttl', ttl_ms, 'job', '--', 'sleep', 3600)
        with subprocess.Popen(words, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as run:
            try:
                def is_renewed():
                    holders = [as_map(holder) for holder in info(client, 'job')['holders']]
                    return holders and holders[0]['held_ms'] + holders[0]['ttl_ms'] > ttl_ms * 1.2
                wait_for('a renewal through an honest node', is_renewed, 60)
                retry(client.cmd, 'LOCK.FORCE', 'job', 'REASON', 'test')
                assert run.wait(60 * SLOW) == LOCK_LOST
                assert 'is lost' in run.stderr.read()
            finally:
                run.kill()


def test_a_verified_run_waits_for_its_owner_unless_it_is_nested():
    with Cluster(4, pbft=True, env=CALM) as cluster:
        wait_raised(cluster)
        run = 'lock', 'run', 'job', '--verify', '--owner', 'ann', '--wait', 0
        inner = command(cluster.all, *run, '--', 'true')
        assert synaxis(cluster.all, *run, '--', *inner).returncode == 0
        assert synaxis(cluster.all, *run, '--', 'env', '-u', 'SYNAXIS_HELD_LOCKS', *inner).returncode == 4
