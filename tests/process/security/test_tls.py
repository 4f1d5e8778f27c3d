"""TLS on every port: clients, peers, enabling it on a live cluster, and plaintext sent to a TLS port or the reverse."""
import contextlib
import os
import select
import socket
import ssl
import struct
import subprocess
import threading

from harness import BINARY, MEMORY_SLACK, SLOW, Cluster, acquire, free_port, wait_for
from resp import Client, RespError, encode
from support.redis_state import RedisState
from traits import traits


def keygen(cluster, *words, out='tls'):
    subprocess.run([BINARY, 'keygen', '--tls', *words, '--out', os.path.join(cluster.base, out)], check=True, capture_output=True)


def plain(port, request):
    """Sends plaintext to the port, and returns all that it replies before it closes."""
    with socket.create_connection(('127.0.0.1', port), timeout=10 * SLOW) as sock:
        sock.sendall(request)
        answer = b''
        while chunk := sock.recv(65536):
            answer += chunk
        return answer.decode()


def test_a_peer_that_resets_the_connection_is_not_said_to_lack_tls() -> None:
    with Cluster(2, tls=True) as cluster:
        node, peer = cluster.nodes
        peer.kill()
        with socket.create_server((peer.host, peer.peer)) as listener:
            listener.settimeout(30 * SLOW)

            def reset_is_logged() -> bool:
                with listener.accept()[0] as sock:
                    sock.recv(1)
                return f':{peer.peer} closed the connection without a reply' in node.log()
            wait_for('the warning', reset_is_logged)
        assert 'does not use TLS' not in node.log()


@traits(tier='extended')
def test_clients_and_nodes_speak_tls():
    with Cluster(3, tls=True) as cluster:
        ca = cluster.nodes[0].env['TLS_CA']
        big = 'x' * 900_000
        with cluster.nodes[0].client() as one, cluster.nodes[1].client(proto=3) as two:
            assert one.sock.version() == 'TLSv1.3'
            assert acquire(one, 'report')['resource'] == 'report'
            assert one.cmd('SET', 'big', big) == 'OK' and two.cmd('GET', 'big') == big
            one.send(encode('PING') * 20000)
            assert all(one.cmd_reply() == 'PONG' for _ in range(20000))
        node = cluster.nodes[2]
        told = subprocess.run(['redis-cli', '--tls', '--cacert', ca, '-p', str(node.resp), 'GET', 'big'], capture_output=True, text=True, check=True)
        assert told.stdout.strip() == big
        told = subprocess.run(['curl', '-sS', '--cacert', ca, f'https://localhost:{node.http}/cache/big'], capture_output=True, text=True, check=True)
        assert big in told.stdout
        old = ssl.create_default_context(cafile=ca)
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        with Client(node.resp, tls=old) as client:
            assert client.sock.version() == 'TLSv1.2' and client.cmd('PING') == 'PONG'


def test_a_mismatch_of_tls_and_plaintext_is_reported():
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        assert plain(node.resp, b'PING\r\n').startswith('-ERR this port speaks TLS: use rediss://')
        answer = plain(node.http, b'GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n')
        assert answer.startswith('HTTP/1.1 400 ') and 'use https://' in answer, answer
        assert plain(node.peer, b'\x10\0\0\0 a frame') == ''
        assert node.refused('tls_or_plain') == 3 and 'speaks without TLS' in node.log()
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        for port in (node.resp, node.http, node.peer):
            with socket.create_connection(('127.0.0.1', port), timeout=10 * SLOW) as sock, contextlib.suppress(ssl.SSLError, OSError):
                ssl.create_default_context().wrap_socket(sock, server_hostname='localhost')
                raise AssertionError('a handshake without TLS')
        assert node.refused('tls_or_plain') == 3 and 'TLS_CERT is not set here' in node.log()


@traits(tier='full')
def test_a_peer_is_the_node_that_its_certificate_names():
    with Cluster(3, tls=True) as cluster:
        one, two, three = cluster.nodes
        keygen(cluster, 'n3', out='foreign')
        three.kill()
        own = dict(three.env)
        # n3 refuses to start with n2's certificate, unless its own CLUSTER_NODES gives it a host that the certificate
        # covers. Its peers must still reject it.
        three.env.update({'TLS_CERT': two.env['TLS_CERT'], 'TLS_KEY': two.env['TLS_KEY']})
        three.start()
        assert three.wait() == 2 and 'names n2 ' in three.log() and 'not this node' in three.log()
        three.env['CLUSTER_NODES'] = own['CLUSTER_NODES'].replace('n3@127.0.0.1', 'n3@localhost')
        three.start()
        wait_for('n1 to refuse it', lambda: one.refused('peer_certificate') > 0)
        assert 'claims to be n3, but its certificate names n2 ' in one.log()
        three.kill()
        # Peers reject a certificate from a CA that they do not trust.
        made = os.path.join(cluster.base, 'foreign')
        three.env.update({**own, 'TLS_CERT': f'{made}/n3.crt', 'TLS_KEY': f'{made}/n3.key', 'TLS_CA': f'{made}/ca.crt'})
        three.start()
        wait_for('n1 to refuse its authority', lambda: one.refused('tls') > 0)
        three.kill()
        # A client certificate cannot serve as a node certificate.
        three.env.update({**own, 'TLS_CERT': f'{cluster.base}/tls/client.crt', 'TLS_KEY': f'{cluster.base}/tls/client.key'})
        three.start()
        assert three.wait() == 2 and 'would not be trusted' in three.log()
        three.env = own
        three.start()
        cluster.wait_ready()


def test_clients_may_have_to_show_a_certificate():
    with Cluster(1, env={'TLS_AUTH_CLIENTS': 'yes'}, tls=True, start=False) as cluster:
        node = cluster.nodes[0].start()
        made = os.path.join(cluster.base, 'tls')
        context = ssl.create_default_context(cafile=f'{made}/ca.crt')

        def asks():
            with Client(node.resp, tls=context) as client:
                return client.cmd('PING')
        wait_for('the port', lambda: socket.create_connection(('127.0.0.1', node.resp)).close() is None)
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            raise AssertionError(f'{asks()} without a certificate')
        context.load_cert_chain(f'{made}/client.crt', f'{made}/client.key')
        assert asks() == 'PONG'


@traits(tier='full')
def test_a_cluster_changes_to_tls_and_back_while_it_serves():
    """Rolls from plaintext with a secret through mixed mode to TLS only, and back, while a client takes locks."""
    with Cluster(3, tls=True, start=False) as cluster:
        files = [{name: node.env.pop(name) for name in ('TLS_CERT', 'TLS_KEY', 'TLS_CA')} for node in cluster.nodes]
        secret = {'PEER_SECRET': 'sixteen bytes and more'}
        for node in cluster.nodes:
            node.env.update(secret)
        cluster.start()
        stop, taken = threading.Event(), []

        def work():
            while not stop.is_set():
                for node in cluster.nodes:
                    with contextlib.suppress(OSError, RespError), node.client(timeout=5) as client:
                        taken.append(acquire(client, 'always', 'OWNER', 'me')['token'])
        worker = threading.Thread(target=work)
        worker.start()
        try:
            both, alone, off = {**secret, 'TLS_PLAIN': 'all'}, {'PEER_SECRET': '', 'TLS_PLAIN': ''}, {**dict.fromkeys(files[0], ''), **secret, 'TLS_PLAIN': ''}
            for more in (both, alone, both, off):
                for node, own in zip(cluster.nodes, files):
                    node.terminate()
                    node.env.update({**own, **more})
                    node.start()
                    cluster.wait_ready()
                    count = len(taken)
                    wait_for('locks to go on', lambda count=count: len(taken) > count + 5)
                    wait_for('all links', lambda: all(n.metric('synaxis_peer_links') == 2 for n in cluster.nodes))
                assert more is not both or 'once all of them have certificates' in node.log()
                if more is alone:
                    assert plain(node.resp, b'PING\r\n').startswith('-ERR this port speaks TLS')
        finally:
            stop.set()
            worker.join()


@traits(tier='full')
def test_handshakes_are_bounded():
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        slow = [socket.create_connection(('127.0.0.1', node.resp), timeout=30 * SLOW) for _ in range(200)]
        for sock in slow[2:]:
            sock.sendall(b'\x16\x03\x01')

        def drip(sock):
            with contextlib.suppress(ConnectionError):
                for byte in b'\x16\x03\x01\x02\x00' + b'\x01' * 500:
                    sock.sendall(bytes([byte]))
                    if select.select([sock], [], [], 0.5)[0]:
                        return
        dripping = threading.Thread(target=drip, args=(slow[0],))
        dripping.start()
        huge = socket.create_connection(('127.0.0.1', node.resp), timeout=30 * SLOW)
        with contextlib.suppress(ConnectionError):
            while True:
                huge.sendall(b'\x16\x03\x01\x40\x00' + b'\x01\xff\xff\xff' + b'x' * 0x3ffc)
        huge.close()
        for _ in range(50):  # These clients reset the connection after a complete ClientHello.
            came, goes = ssl.MemoryBIO(), ssl.MemoryBIO()
            with contextlib.suppress(ssl.SSLWantReadError):
                node.tls().wrap_bio(came, goes, server_hostname='localhost').do_handshake()
            with socket.create_connection(('127.0.0.1', node.resp), timeout=30 * SLOW) as gone:
                gone.sendall(goes.read())
                gone.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        with node.client() as client:
            assert client.cmd('PING') == 'PONG'
        for sock in slow:
            with contextlib.suppress(ConnectionError):
                while sock.recv(100):
                    pass
            sock.close()
        dripping.join(20 * SLOW)
        assert not dripping.is_alive(), 'a byte now and then keeps a handshake alive'
        assert node.refused('tls') >= 200


class Dialogue:
    """Drives `openssl s_client`, which treats single-letter lines as commands."""

    def __init__(self, node, *options):
        self.proc = subprocess.Popen(['openssl', 's_client', '-connect', f'127.0.0.1:{node.resp}', '-CAfile', node.env['TLS_CA'], '-crlf', *options],
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.heard = b''

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.proc.kill()
        self.proc.communicate()

    def say(self, line, until):
        """Sends a line, if given, and reads output until it contains `until`."""
        if line:
            self.proc.stdin.write(line.encode() + b'\n')
            self.proc.stdin.flush()
        self.heard = b''
        while until.encode() not in self.heard:
            assert select.select([self.proc.stdout], [], [], 20 * SLOW)[0], f'{until} has not come: {self.heard}'
            chunk = os.read(self.proc.stdout.fileno(), 65536)
            assert chunk, f'it ended before {until}: {self.heard}'
            self.heard += chunk


def test_key_update_works_and_renegotiation_is_refused():
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        with Dialogue(node, '-tls1_3') as client:
            client.say(None, 'Verify return code: 0')
            for _ in range(3):
                client.say('K', 'KEYUPDATE')
                client.say('PING', '+PONG')
        with Dialogue(node, '-tls1_2') as client:
            client.say(None, 'Verify return code: 0')
            client.say('R', 'no renegotiation')
        with node.client() as client:
            assert client.cmd('PING') == 'PONG'


@traits(tier='full')
def test_a_slow_reader_of_large_answers():
    value, count = 'x' * 900_000, 200
    with Cluster(1, tls=True) as cluster:
        node = cluster.nodes[0]
        with node.client() as slow, node.client() as other:
            slow.cmd('SET', 'big', value)
            before = node.memory_kib()
            slow.send(encode('GET', 'big') * count)
            for i in range(300):
                assert other.cmd('ECHO', i) == str(i)
            assert node.memory_kib() - before < 40_000 * MEMORY_SLACK, 'answers that nobody reads'
            for _ in range(count):
                assert slow.cmd_reply() == value
                assert other.cmd('PING') == 'PONG'


def cli(*words, **env):
    return subprocess.run([BINARY, *words], env={'PATH': os.environ['PATH'], **env}, capture_output=True, text=True, timeout=60 * SLOW, check=False)


@traits(tier='full')
def test_the_command_line_speaks_tls():
    with Cluster(3, tls=True) as cluster:
        node = cluster.nodes[0]
        ca, nodes = node.env['TLS_CA'], f'127.0.0.1:{node.resp}'
        for words, env in ((('--tls', '--cacert', ca), {}), ((), {'SYNAXIS_TLS_CA': ca})):
            told = cli('lock', 'run', 'job', '--nodes', nodes, *words, '--', 'sh', '-c', 'echo token $SYNAXIS_TOKEN', **env)
            assert told.returncode == 0 and told.stdout.startswith('token '), told
        told = cli('status', '--nodes', f'rediss://{nodes}', '--cacert', ca)
        assert told.returncode == 0 and all(n.name in told.stdout for n in cluster.nodes), told
        told = cli('status', '--nodes', f'REDISS://{nodes}', SSL_CERT_FILE=ca)
        assert told.returncode == 0, told
        big = 'x' * 500_000
        subprocess.run([BINARY, 'queue', 'publish', 't', '--nodes', nodes, '--cacert', ca], input=big, text=True, capture_output=True, check=True)
        assert big in cli('queue', 'consume', 't', '--group', 'g', '--count', '1', '--nodes', nodes, '--cacert', ca).stdout
        told = cli('bench', 'lock', '--nodes', nodes, '--cacert', ca, '--seconds', '1', '--warmup', '0', '--connections', '8', '--pipeline', '4', '--json')
        assert told.returncode == 0 and '"errors":{}' in told.stdout and '"reconnects":0' in told.stdout, told
        # On a node's own machine, the CLI finds the port and certificates in the node's settings.
        own = {name: value for name, value in node.env.items() if name.startswith('TLS_') or name.endswith('_PORT')}
        for words in (('healthcheck',), ('cache', 'set', 'k', 'v'), ('status',), ('backup', os.path.join(cluster.base, 'kept'))):
            told = cli(*words, **own)
            assert told.returncode == 0, told
        # Each kind of TLS failure has a specific message.
        assert 'this port speaks TLS' in cli('cache', 'get', 'k', '--nodes', nodes).stderr
        assert 'not trusted' in cli('cache', 'get', 'k', '--nodes', nodes, '--tls').stderr
        assert 'No such file' in cli('cache', 'get', 'k', '--nodes', nodes, '--cacert', '/nowhere').stderr
    with Cluster(1, env={'TLS_CERT': ''}) as cluster:
        told = cli('cache', 'get', 'k', '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}', '--tls', '--timeout', '2s')
        assert told.returncode != 0 and 'does not use TLS' in told.stderr, told


@traits(tier='full')
def test_the_state_may_be_in_a_redis_by_tls():
    with Cluster(1, tls=True, start=False) as cluster:
        made, port, node = os.path.join(cluster.base, 'tls'), free_port(), cluster.nodes[0]
        settings = ('--appendonly', 'yes', '--appendfsync', 'always', '--tls-port', str(port), '--tls-cert-file', f'{made}/n1.crt',
                    '--tls-key-file', f'{made}/n1.key', '--tls-ca-cert-file', f'{made}/ca.crt')
        with RedisState(os.path.join(cluster.base), *settings) as redis:
            node.env.update({'STATE_STORE': 'redis', 'REDIS_URL': f'rediss://localhost:{port}'})
            node.start()
            assert node.wait(30) != 0 and 'TLS: its certificate is not trusted' in node.log(), 'a server of an authority that nobody knows'
            url = f'rediss://localhost:{port}?ca={made}/ca.crt&cert={made}/client.crt&key={made}/client.key'
            node.env['REDIS_URL'] = url
            cluster.start()
            value = 'v' * 300_000
            with node.client() as client:
                assert client.cmd('SET', 'k', value) == 'OK'
            node.kill()
            redis.kill()
            redis.start()
            cluster.start()
            with node.client() as client:
                assert client.cmd('GET', 'k') == value
            node.terminate()


def test_a_client_gets_its_replies_after_close_notify():
    """TLS close_notify closes only one direction, so the node can still send its replies."""
    with Cluster(1, tls=True) as cluster, socket.create_connection(('127.0.0.1', cluster.nodes[0].resp), timeout=20 * SLOW) as sock:
        came, goes = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = cluster.nodes[0].tls().wrap_bio(came, goes, server_hostname='localhost')

        def until_done(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    sock.sendall(goes.read())
                    came.write(sock.recv(65536))
        until_done(tls.do_handshake)
        tls.write(encode('SET', 'k', 'v') + encode('GET', 'k'))
        with contextlib.suppress(ssl.SSLWantReadError):
            tls.unwrap()
        sock.sendall(goes.read())
        answer = b''
        while len(answer) < 12:
            answer += until_done(lambda: tls.read(100))
        assert answer == b'+OK\r\n$1\r\nv\r\n'
        with contextlib.suppress(ssl.SSLZeroReturnError):
            raise AssertionError(f'{until_done(lambda: tls.read(100))!r} instead of the last word of the node')
