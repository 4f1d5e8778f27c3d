"""Reloading TLS certificates at run time: valid ones are used, invalid ones are refused, and no connection drops."""
import contextlib
import os
import shutil
import signal
import socket
import ssl
import subprocess
import time

from harness import BINARY, SLOW, Cluster, acquire, blocked, wait_for
from resp import Client, as_map, encode
from traits import traits

DAY_S = 24 * 3600


def keygen(cluster, *words, out='tls'):
    subprocess.run([BINARY, 'keygen', '--tls', *words, '--out', os.path.join(cluster.base, out)], check=True, capture_output=True)


def shown(node, port=None):
    """Returns the certificate that the node currently presents, in DER form."""
    with socket.create_connection(('127.0.0.1', port or node.resp), timeout=10 * SLOW) as sock:
        with node.tls().wrap_socket(sock, server_hostname='localhost') as tls:
            return tls.getpeercert(binary_form=True)


def sign(cluster, node, from_day, to_day, out):
    """Writes a certificate for the node's key to `out`. It is valid from `from_day` to `to_day`, counted from now."""
    made = f'{cluster.base}/tls'
    index = os.path.join(made, 'index')
    if not os.path.exists(index):
        open(index, 'w', encoding='ascii').close()
        with open(f'{made}/ca.cnf', 'w', encoding='ascii') as stream:
            stream.write(f'[ca]\ndefault_ca=d\n[d]\ndatabase={index}\nnew_certs_dir={made}\nrand_serial=yes\nunique_subject=no\ndefault_md=sha256\n'
                         'policy=p\n[p]\ncommonName=supplied\n')
    subprocess.run(['openssl', 'req', '-new', '-key', node.env['TLS_KEY'], '-subj', f'/CN={node.name}', '-out', f'{made}/csr'], check=True, capture_output=True)
    days = [time.strftime('%Y%m%d%H%M%SZ', time.gmtime(time.time() + day * DAY_S)) for day in (from_day, to_day)]
    subprocess.run(['openssl', 'ca', '-batch', '-config', f'{made}/ca.cnf', '-in', f'{made}/csr', '-cert', f'{made}/ca.crt', '-keyfile', f'{made}/ca.key',
                    '-startdate', days[0], '-enddate', days[1], '-notext', '-out', out], check=True, capture_output=True)


@traits(tier='full')
def test_nobody_notices_a_new_certificate():
    with Cluster(3, tls=True) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        before = shown(node)
        holder, waiter = (stack.enter_context(node.client()) for _ in range(2))
        held = acquire(holder, 'a', 'OWNER', 'me')
        waiter.send(encode('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'you', 'WAIT', 'FOREVER'))
        wait_for('it to wait', lambda: blocked(node))
        silent = stack.enter_context(socket.create_connection(('127.0.0.1', node.resp), timeout=10 * SLOW))
        keygen(cluster, 'n1', '--rotate')
        node.signal(signal.SIGHUP)
        wait_for('the new certificate', lambda: shown(node) != before)
        assert shown(node, node.http) == shown(node)
        # A client that connected before the reload, but had not begun its handshake, gets the new certificate.
        with node.tls().wrap_socket(silent, server_hostname='localhost') as late:
            assert late.getpeercert(binary_form=True) == shown(node)
            late.sendall(b'PING\r\n')
            assert late.recv(100) == b'+PONG\r\n'
        holder.cmd('LOCK.RELEASE', 'a', held['lock_id'])
        assert as_map(waiter.cmd_reply())['token'] > held['token']
        assert 'lost the link' not in node.log()


@traits(tier='extended')
def test_a_pair_is_replaced_one_file_after_the_other():
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        before = shown(node)
        keygen(cluster, 'n1', out='next')
        begun = time.monotonic()
        for file in ('ca.crt', 'n1.crt', 'n1.key'):
            shutil.copy(f'{cluster.base}/next/{file}', f'{cluster.base}/tls/{file}')
            time.sleep(0.2)  # Simulate a slow copy.
        soon = time.monotonic() - begun < 0.9
        wait_for('the new certificate', lambda: shown(node) != before)
        assert not soon or 'stays in use' not in node.log()


@traits(tier='full')
def test_an_invalid_certificate_is_not_loaded():
    with Cluster(3, tls=True) as cluster:
        node, other = cluster.nodes[:2]
        good, made, foreign = shown(node), f'{cluster.base}/tls', f'{cluster.base}/foreign/n1'
        keygen(cluster, 'n1', out='foreign')
        kept = {}
        for path in (node.env['TLS_CERT'], node.env['TLS_KEY']):
            kept[path] = f'{path}.kept'
            shutil.copy(path, kept[path])
        sign(cluster, node, -20, -1, f'{made}/past.crt')
        with open(f'{made}/text', 'w', encoding='ascii') as stream:
            stream.write('no certificate')
        cert, key = kept
        with node.client() as client:
            client.cmd('SET', 'k', 'v')
            for files, word in (({cert: f'{made}/text'}, 'is not a usable PEM certificate'), ({key: other.env['TLS_KEY']}, 'does not match the certificate'),
                                ({cert: f'{made}/past.crt'}, 'has expired'), ({cert: other.env['TLS_CERT'], key: other.env['TLS_KEY']}, 'names n2 '),
                                ({cert: f'{foreign}.crt', key: f'{foreign}.key'}, 'would not be trusted by the other nodes')):
                for path, source in files.items():
                    shutil.copy(source, path)
                wait_for(f'a line with "{word}"', lambda word=word: word in node.log() and 'The earlier certificate stays in use' in node.log().split(word)[1])
                assert shown(node) == good, word
                told = node.log().count('were reloaded')
                for path, source in kept.items():
                    shutil.copy(source, path)
                wait_for('the good one again', lambda told=told: node.log().count('were reloaded') > told)
            assert client.cmd('GET', 'k') == 'v'
        assert 'lost the link' not in node.log()


@traits(tier='full')
def test_a_certificate_is_taken_once_it_becomes_valid():
    """The certificate is not valid yet, as if the CA's clock were a few seconds ahead."""
    with Cluster(3, tls=True) as cluster:
        node = cluster.nodes[0]
        sign(cluster, node, 4 / DAY_S, 100, f'{cluster.base}/early.crt')
        os.rename(f'{cluster.base}/early.crt', node.env['TLS_CERT'])
        node.signal(signal.SIGHUP)
        wait_for('the certificate to be taken', lambda: 'were reloaded' in node.log(), 70)


def test_certificate_expiry_is_reported():
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        assert 'expires on' not in node.log()
        with open(node.env['TLS_CERT'], encoding='ascii') as stream:
            told = subprocess.run(['openssl', 'x509', '-noout', '-enddate'], stdin=stream, capture_output=True, text=True, check=True).stdout
        end = ssl.cert_time_to_seconds(told.strip()[len('notAfter='):])
        wait_for('the metric', lambda: node.metric('synaxis_tls_certificate_expiry_timestamp_seconds') == end)
        sign(cluster, node, -18, 2, node.env['TLS_CERT'])  # The certificate is in the last quarter of its lifetime.
        wait_for('a word about its end', lambda: 'expires on' in node.log())


def test_a_key_that_everybody_can_read():
    with Cluster(1, tls=True, start=False) as cluster:
        node = cluster.nodes[0]
        os.chmod(node.env['TLS_KEY'], 0o644)
        cluster.start()
        assert f'{node.env["TLS_KEY"]} can be read by every user of this machine: chmod 600 it' in node.log()


def test_an_expired_certificate_starts_no_node():
    with Cluster(1, tls=True, start=False) as cluster:
        node = cluster.nodes[0]
        sign(cluster, node, -20, -1, f'{cluster.base}/past.crt')
        node.env['TLS_CERT'] = f'{cluster.base}/past.crt'
        node.start()
        assert node.wait() == 2 and 'past.crt has expired' in node.log(), node.log()
        with contextlib.suppress(ConnectionError):
            Client(node.resp).close()
            raise AssertionError('it listens')
