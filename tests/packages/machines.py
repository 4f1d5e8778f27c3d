"""Boots Debian machines under systemd, in Linux namespaces. Requires root.

Their processes, mounts and network are isolated from the host and end with this process. Each machine is an overlay on
one minimal Debian. They reach each other at 10.0.0.1, 10.0.0.2 and so on, and have no other network.
"""
import os
import shlex
import subprocess
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# These include the package's dependencies, because a machine has no network from which to fetch them.
PACKAGES = ('systemd-sysv,dbus,adduser,ca-certificates,iproute2,procps,curl,openssh-server,redis-tools,'
            'libhiredis0.14,libjansson4,libjemalloc2,liblzf1,libmpack0,libsodium23,libssl3,libuv1,libzstd1,zlib1g')
BOOT = r'''
set -e
echo $$ >"$2/cgroup.procs"
exec unshare --mount --uts --ipc --net --cgroup --pid --fork --kill-child bash -c '
set -e
root=$1
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
mount -t cgroup2 cgroup "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 dev "$root/dev"
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts "$root/dev/pts"
mount -t tmpfs -o mode=1777 shm "$root/dev/shm"
for device in null zero full random urandom tty; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
ln -s pts/ptmx /proc/self/fd "$root/dev/"
mount -t tmpfs -o mode=755 run "$root/run"
hostname "$(cat "$root/etc/hostname")"
ip link set lo up
cd "$root"
pivot_root . mnt
umount -l /mnt
exec env -i container=other /lib/systemd/systemd --log-target=null
' boot "$1"
'''


class NoMachine(Exception):
    """This host cannot boot a machine. The message gives the reason."""


def isolated(*words):
    """Wraps a command so that it runs in new mount, PID and network namespaces, which end with it or its parent."""
    return ['setpriv', '--pdeathsig', 'KILL', 'unshare', '--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc', *words]


def run(*words, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, errors='replace', check=False, **options)
    assert done.returncode == 0, f"{' '.join(map(str, words))}: exit code {done.returncode}\n{done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout


def mount(*words):
    try:
        run('mount', *words)
    except AssertionError as error:
        raise NoMachine(str(error)) from error


def make_base():
    """Creates the base directory for Machines, which the caller must remove. The first call downloads Debian."""
    base = tempfile.mkdtemp(prefix='synaxis-machines.', dir='/var/tmp')
    os.mkdir(f'{base}/debian')
    run(os.path.join(ROOT, 'tools', 'testing', 'bare-debian.sh'), f'{base}/debian', PACKAGES)
    return base


class Machines:
    """A set of machines on one bridge, and a context manager that kills them. It must run under isolated()."""

    def __init__(self, base, names):
        self.base, self.names = base, names
        self.cgroup = os.path.join(self._folder('cgroup'), os.path.basename(base))
        self.all, self.boots = {}, 0

    def __enter__(self):
        for words in ('link add br0 type bridge', 'link set br0 up', 'link set lo up'):
            run('ip', *words.split())
        mount('-t', 'cgroup2', 'cgroup', self._folder('cgroup'))
        os.mkdir(self.cgroup)
        return self

    def _folder(self, *names):
        path = os.path.join(self.base, *names)
        os.makedirs(path, exist_ok=True)
        return path

    def start(self, name):
        """Boots a new machine, and returns it once its services are up."""
        number = self.names.index(name) + 1
        root = self._folder(name, 'root')
        layers = f"lowerdir={self._folder('debian')},upperdir={self._folder(name, 'upper')},workdir={self._folder(name, 'work')}"
        mount('-t', 'overlay', 'overlay', '-o', layers, root)
        with open(f'{root}/etc/hostname', 'w', encoding='utf-8') as stream:
            stream.write(name + '\n')
        with open(f'{root}/etc/hosts', 'w', encoding='utf-8') as stream:
            stream.write('127.0.0.1 localhost\n' + ''.join(f'10.0.0.{i + 1} {other}\n' for i, other in enumerate(self.names)))
        self.boots += 1
        cgroup = f'{self.cgroup}/{name}-{self.boots}'
        os.mkdir(cgroup)
        self.all[name] = machine = Machine(name, root, f'10.0.0.{number}', cgroup)
        machine.plug_in(number)
        machine.wait_up()
        return machine

    def destroy(self, name):
        """Cuts a machine's power and takes its disk away. start() can then boot an empty machine under that name."""
        machine = self.all.pop(name)
        run('ip', 'link', 'delete', f'port{self.names.index(name) + 1}')
        machine.kill()
        run('umount', '--lazy', machine.root)
        # The dying processes may still write, so the disk moves away at once and is deleted with the base directory.
        os.rename(self._folder(name), tempfile.mkdtemp(prefix='destroyed.', dir=self.base))

    def __exit__(self, *_):
        for machine in self.all.values():
            machine.kill()
        for path, _, _ in os.walk(self.cgroup, topdown=False):
            deadline = time.monotonic() + 10
            while os.path.isdir(path) and time.monotonic() < deadline:
                try:
                    os.rmdir(path)
                except OSError:  # A process in the cgroup is still exiting.
                    time.sleep(0.05)


class Machine:
    """A running machine. Commands run in it as root."""

    def __init__(self, name, root, address, cgroup):
        self.name, self.root, self.address = name, root, address
        with open(f'{root}.log', 'wb') as log:
            self.proc = subprocess.Popen(['bash', '-c', BOOT, 'boot', root, cgroup], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.pid = self._first_process()

    def _first_process(self):
        deadline = time.monotonic() + 10
        while time.monotonic() < deadline and self.proc.poll() is None:
            with open(f'/proc/{self.proc.pid}/task/{self.proc.pid}/children', encoding='ascii') as children:
                pids = children.read().split()
            if pids and os.readlink(f'/proc/{pids[0]}/ns/net') != os.readlink('/proc/self/ns/net'):
                return pids[0]
            time.sleep(0.02)
        with open(f'{self.root}.log', encoding='utf-8', errors='replace') as log:
            raise NoMachine(f'a machine does not start: {log.read()[-400:]}')

    def plug_in(self, number):
        # A replacement gets the same MAC address, so that the other machines' ARP caches stay valid.
        run('ip', 'link', 'add', f'port{number}', 'type', 'veth', 'peer', 'name', 'eth0', 'address', f'02:00:00:00:00:{number:02x}', 'netns', self.pid)
        run('ip', 'link', 'set', f'port{number}', 'master', 'br0', 'up')
        for words in (f'addr add {self.address}/24 dev eth0', 'link set eth0 up'):
            run('nsenter', '-t', self.pid, '--net', 'ip', *words.split())

    def words(self, *command):
        """Returns the argument list that runs `command` inside the machine."""
        return ['nsenter', '-t', self.pid, '--all', 'env', '-i', '-C', '/srv', 'HOME=/root', 'LANG=C.UTF-8',
                'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', 'DEBIAN_FRONTEND=noninteractive', *command]

    def says(self, command):
        """Runs a shell command in the machine, and returns (exit code, output)."""
        done = subprocess.run(self.words('sh', '-c', command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              errors='replace', check=False, timeout=120)
        return done.returncode, done.stdout.strip()

    def run(self, command):
        code, said = self.says(command)
        assert code == 0, f'{self.name}: {command}: exit code {code}\n{said[-3000:]}'
        return said

    def wait(self, what, command, timeout=60):
        """Repeats a shell command until it exits with 0, and returns its output."""
        deadline = time.monotonic() + timeout
        while True:
            code, said = self.says(command)
            if code == 0:
                return said
            assert time.monotonic() < deadline, f'{self.name}: {what} did not come: {command}\n{said[-2000:]}'
            time.sleep(0.1)

    def wait_up(self):
        try:
            self.wait('systemd', 'systemctl is-system-running --wait', 60)
        except AssertionError as error:
            raise NoMachine(f'systemd does not boot here: {error}') from error

    def give(self, source, target):
        """Copies a file or directory from the host into the machine's directory `target`."""
        run('sh', '-c', f'tar -C {shlex.quote(os.path.dirname(source))} -c {shlex.quote(os.path.basename(source))} | '
            + shlex.join(self.words('tar', '-C', target, '-x', '--no-same-owner')))

    def kill(self):
        if self.proc.poll() is None:
            subprocess.run(['kill', '-KILL', self.pid], check=False)
            self.proc.kill()
            self.proc.wait()
