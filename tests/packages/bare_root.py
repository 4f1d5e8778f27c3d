"""Runs a cluster from a tarball in a root that has BusyBox and no C library. It must run under isolated().

The root is configured like other distributions: its certificate authorities are where Fedora keeps them, and its
nsswitch.conf and openssl.cnf name modules that would break the program. A tarball of another architecture runs under
qemu-user, with pages of 64 KiB if that version of QEMU can emulate them.
"""
import os
import platform
import re
import shutil
import signal
import subprocess

from e2e import ROOT, step
from harness import wait_for
from machines import run
from support.programs import check_program, javascript

# The first name is in /etc/hosts, and only DNS knows the others. The last one needs the search domain.
HOSTS = {'n1': 'first', 'n2': 'second.synaxis.test', 'n3': 'third'}
ADDRESSES = {'n1': '127.0.0.11', 'n2': '127.0.0.12', 'n3': '127.0.0.13'}
PASSWORD = 'a-password-for-the-tarball'
USER = 990
BUNDLE = '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem'
MODULE = '__attribute__((constructor)) static void loaded(void) { __builtin_trap(); }'
FILES = {
    '/etc/hosts': f"127.0.0.1 localhost\n{ADDRESSES['n1']} first\n",
    '/etc/resolv.conf': 'nameserver 127.0.0.53\nsearch synaxis.test\n',
    '/etc/nsswitch.conf': 'passwd: systemd files\ngroup: systemd files\nhosts: files resolve [!UNAVAIL=return] dns\n',
    '/etc/passwd': f'root:x:0:0::/:/bin/sh\nsynaxis:x:{USER}:{USER}::/:/bin/sh\n',
    '/etc/group': f'root:x:0:\nsynaxis:x:{USER}:\n',
    '/usr/lib/ssl/openssl.cnf': 'openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n',
}


class Root:
    """The root directory, and the nodes that run in it."""

    def __init__(self, path, arch):
        self.path, self.arch, self.emulated = path, arch, arch != platform.machine()
        self.program, self.nodes = ['/usr/local/bin/synaxis'], {}

    def write(self, name, text):
        os.makedirs(os.path.dirname(self.path + name), exist_ok=True)
        with open(self.path + name, 'w', encoding='utf-8') as stream:
            stream.write(text)

    def words(self, *command, user=0):
        return ['env', '-i', 'PATH=/bin:/usr/local/bin', f'SYNAXIS_PASSWORD={PASSWORD}', shutil.which('chroot'),
                f'--userspec={user}:{user}', self.path, *command]

    def attempt(self, *command):
        return subprocess.run(self.words(*command), capture_output=True, text=True, check=False, timeout=300)

    def synaxis(self, *arguments):
        return run(*self.words(*self.program, *arguments), timeout=300)

    def start(self, name):
        with open(f'{self.path}/{name}.log', 'ab') as log:
            command = self.words(*self.program, 'server', '--config', f'/etc/synaxis/{name}.conf', user=USER)
            self.nodes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_until_healthy(self):
        def healthy():
            assert all(node.poll() is None for node in self.nodes.values()), 'a node has exited'
            return self.attempt(*self.program, 'status', *connect('n3')).stdout.startswith('OK: 3 of 3 nodes up')
        wait_for('three healthy nodes', healthy, 300)


def connect(name):
    """Returns the options of the command line for a node. It has to find the authority among the system's."""
    return ['--tls', '--nodes', HOSTS[name], '--timeout', '60s']


def add_emulator(root):
    """Copies QEMU and its libraries into a directory in which no other program looks for libraries."""
    qemu = shutil.which(f'qemu-{root.arch}')
    libraries = re.findall(r'(/\S+) \(0x', run('ldd', qemu))
    os.mkdir(f'{root.path}/emulator')
    for path in (qemu, *libraries):
        shutil.copy(path, f'{root.path}/emulator')
    loader = next(os.path.basename(path) for path in libraries if '/ld-' in path)
    root.program[:0] = [f'/emulator/{loader}', '--library-path', '/emulator', f'/emulator/qemu-{root.arch}',
                        *(['-p', '65536'] if root.arch == 'aarch64' else [])]


def unpack(root, tarball):
    os.chmod(root.path, 0o755)
    for name, text in FILES.items():
        root.write(name, text)
    for folder in ('bin', 'dev', 'proc', 'usr/local', 'var/lib'):
        os.makedirs(f'{root.path}/{folder}')
    for service in ('resolve', 'systemd'):
        run(f'{root.arch}-linux-gnu-gcc', '-shared', '-nostdlib', '-xc', '-', '-o', f'{root.path}/usr/lib/libnss_{service}.so.2', input=MODULE)
    shutil.copy(shutil.which('busybox'), f'{root.path}/bin')
    run(*root.words('/bin/busybox', '--install', '-s', '/bin'))
    run('mount', '-t', 'proc', 'proc', f'{root.path}/proc')
    root.write('/dev/null', '')
    run('mount', '--bind', '/dev/null', f'{root.path}/dev/null')
    if root.emulated:
        add_emulator(root)
    shutil.copy(tarball, root.path)
    run(*root.words('tar', '-xzf', os.path.basename(tarball), '-C', '/usr/local', '--strip-components=1'))
    assert 'synaxis' in root.synaxis('--version')


def refuse_to_build(root):
    """Checks that the scripts of a checkout, run by BusyBox's shell, fail and name the alternatives."""
    os.makedirs(f'{root.path}/checkout/tools')
    for script, *arguments in (['run'], ['tools/setup.sh', 'run']):
        shutil.copy(f'{ROOT}/{script}', f'{root.path}/checkout/{script}')
        done = root.attempt(f'/checkout/{script}', *arguments)
        assert done.returncode == 1 and 'docker compose up' in done.stderr and 'tarball' in done.stderr, done


def start_dns(root):
    """Starts a DNS server on the private loopback interface. BullMQ, which runs outside the root, gets the same names."""
    run('ip', 'link', 'set', 'lo', 'up')
    run('dnsmasq', '--conf-file=/dev/null', '--no-resolv', '--no-hosts', '--pid-file=', '--bind-interfaces', '--listen-address=127.0.0.53',
        '--local=/#/', f"--host-record=second.synaxis.test,{ADDRESSES['n2']}", f"--host-record=third.synaxis.test,{ADDRESSES['n3']}")
    for name in ('/etc/hosts', '/etc/resolv.conf'):
        run('mount', '--bind', root.path + name, name)


def start_cluster(root):
    root.synaxis('keygen', '--tls', *(f'{name}@{host}' for name, host in HOSTS.items()), '--out', '/tls')
    os.makedirs(os.path.dirname(root.path + BUNDLE))
    shutil.copy(f'{root.path}/tls/ca.crt', root.path + BUNDLE)
    members = ','.join(f'{name}@{host}:7380' for name, host in HOSTS.items())
    for name, host in HOSTS.items():
        settings = {'NODE_ID': name, 'NODE_HOST': host, 'CLUSTER_NODES': members, 'DATA_DIR': f'/var/lib/{name}', 'REQUIREPASS': PASSWORD,
                    'TLS_CA': '/tls/ca.crt', 'TLS_CERT': f'/tls/{name}.crt', 'TLS_KEY': f'/tls/{name}.key', 'REQUEST_TIMEOUT': '60000'}
        root.write(f'/etc/synaxis/{name}.conf', ''.join(f'{key}={value}\n' for key, value in settings.items()))
        run(*root.words('sh', '-c', f'mkdir -m 700 /var/lib/{name} && chown -R {USER}:{USER} /var/lib/{name} /tls && '
                        f'chgrp {USER} /etc/synaxis/{name}.conf && chmod 640 /etc/synaxis/{name}.conf'))
        root.start(name)
    root.wait_until_healthy()


def check_process(root):
    """Checks that a node has mapped no library, allocates with jemalloc, and filters system calls."""
    info = run('redis-cli', '--tls', '--cacert', root.path + BUNDLE, '-h', HOSTS['n1'], '-p', '7379', '-a', PASSWORD, 'INFO', 'memory')
    assert re.search(r'(?m)^allocator_allocated:[1-9]', info), info
    if not root.emulated:  # qemu-user refuses seccomp filters.
        process = f"/proc/{root.nodes['n1'].pid}"
        assert '.so' not in run('cat', f'{process}/maps')
        assert 'system calls that a node never needs are refused' in run('cat', f'{root.path}/n1.log')


def run_bullmq(root, name):
    os.environ['NODE_EXTRA_CA_CERTS'] = root.path + BUNDLE
    check_program(javascript('bullmq.mjs'), 'priorities, delays, retries, flows, queueEvents, schedulers, clean', seconds=600,
                  url=f'rediss://default:{PASSWORD}@{HOSTS[name]}:7379')


def fail_over(root):
    root.synaxis('cache', 'set', 'price', '10', *connect('n1'))
    root.nodes['n1'].kill()
    root.nodes['n1'].wait()
    wait_for('a write without n1', lambda: root.attempt(*root.program, 'cache', 'set', 'other', '1', *connect('n2')).returncode == 0, 300)
    run_bullmq(root, 'n3')
    root.start('n1')
    root.wait_until_healthy()
    assert root.synaxis('cache', 'get', 'price', *connect('n1')).strip() == '10'


def use_command_line(root):
    assert re.fullmatch(r'\d+\n', root.synaxis('lock', 'run', *connect('n2'), 'nightly', '--', 'sh', '-c', 'echo $SYNAXIS_TOKEN'))
    root.synaxis('backup', '/backup', *connect('n2'))
    # The restored directory goes to the user who has the group of the settings file, which takes account lookups.
    root.synaxis('restore', '/backup', '--config', '/etc/synaxis/n1.conf', '--data-dir', '/var/lib/restored')
    assert os.stat(f'{root.path}/var/lib/restored/IDENTITY').st_uid == USER
    os.remove(root.path + BUNDLE)
    refused = root.attempt(*root.program, 'cache', 'get', 'price', '--tls', '--nodes', HOSTS['n2'])
    assert refused.returncode > 0 and 'certificate' in refused.stderr, refused


def stop(root):
    for node in root.nodes.values():
        node.send_signal(signal.SIGTERM)
    assert [node.wait(120) for node in root.nodes.values()] == [0, 0, 0]


def check(path, tarball, arch):
    root = Root(path, arch)
    step(f'{arch}: it is unpacked in a root without libraries', unpack, root, tarball)
    step(f'{arch}: ./run and setup.sh fail there, and name the alternatives', refuse_to_build, root)
    start_dns(root)
    try:
        step(f'{arch}: three nodes find each other by name, with TLS', start_cluster, root)
        step(f'{arch}: they use jemalloc, and no library of the host', check_process, root)
        step(f'{arch}: BullMQ runs over TLS', run_bullmq, root, 'n2')
        step(f'{arch}: it runs with one node killed, which then catches up', fail_over, root)
        step(f'{arch}: the command line runs a program under a lock, and restores a backup', use_command_line, root)
        step(f'{arch}: the nodes stop cleanly', stop, root)
    except AssertionError:
        for name in root.nodes:
            print(f'== {name}', run('tail', '-n', '15', f'{path}/{name}.log'), sep='\n')
        raise
