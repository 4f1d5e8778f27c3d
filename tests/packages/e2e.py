#!/usr/bin/env python3
"""End-to-end test of the Debian package, on machines that boot under systemd.

  tests/packages/e2e.py [--package DIRECTORY]      --package uses what tools/package.sh built in DIRECTORY

It builds the package and checks it with lintian. On one machine it runs the five-minute tour of docs/tour.md against
the installed service, then an upgrade, a removal and a purge. On several machines it follows docs/install.md from
the package to a secured cluster, replaces a node and switches to a standby (moves.py). It then follows docs/backup.md
through the loss of all three nodes and of two (disasters.py), and docs/install-by-hand.md on new machines.

The script prints one line per step, and finally 'packages: all passed' or the failure. If this host cannot boot a
machine, it runs the steps that need none, prints the reason, and exits with 77.
"""
import concurrent.futures
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import traceback

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, 'tests', 'process'))

import disasters  # noqa: E402
import moves  # noqa: E402
from support.c_client import build_shop, library_environment  # noqa: E402
from machines import Machines, NoMachine, isolated, make_base, run  # noqa: E402
from manual import administer, follow, know_each_other, terminal  # noqa: E402
from support.manual_examples import read, type_page  # noqa: E402
from support.manual_pages import examples  # noqa: E402

NEWER = '99.0'
MACHINES = ['n1', 'n2', 'n3', 'alone', 'vault', 'admin', 'app1', 'n4', 's1', 's2', 's3']
LISTENS = "ss -Hltn | awk '{ print $4 }'"


def step(what, call, *args):
    begun = time.monotonic()
    result = call(*args)
    print(f'packages: {what}: good, {time.monotonic() - begun:.0f} s', flush=True)
    return result


def the_package(folder):
    return glob.glob(f'{folder}/synaxis_*.deb')[0]


def lintian(folder):
    said = run('lintian', '--allow-root', '--fail-on', 'error,warning', '--suppress-tags', 'initial-upload-closes-no-bugs', *glob.glob(f'{folder}/*.changes'))
    assert not re.search('^[EW]:', said, re.M), said


def make_newer(folder):
    """Builds newer.deb: the same package with a higher version and one more line in its configuration file."""
    tree = f'{folder}/tree'
    run('dpkg-deb', '--raw-extract', the_package(folder), tree)
    run('sed', '-i', f's/^Version: .*/Version: {NEWER}/', f'{tree}/DEBIAN/control')
    with open(f'{tree}/etc/synaxis/synaxis.conf', 'a', encoding='utf-8') as stream:
        stream.write('# a line of the newer package\n')
    run('dpkg-deb', '--build', '--root-owner-group', tree, f'{folder}/newer.deb')
    shutil.rmtree(tree)


def install(machine, folder):
    machine.give(the_package(folder), '/srv')
    machine.run('apt-get install -y ./synaxis_*.deb')
    assert machine.says('systemctl is-active synaxis')[1] == 'inactive' and machine.says('systemctl is-enabled synaxis')[1] == 'disabled'
    assert machine.run('stat -c "%a %U %G" /etc/synaxis/synaxis.conf') == '640 root synaxis'
    assert not re.search(':(7379|7380|8000)$', machine.run(LISTENS), re.M)
    assert 'synaxis' in machine.run('man -k . 2>/dev/null; ls /usr/share/bash-completion/completions')
    machine.run('cd /usr/share/synaxis && test -s prometheus/synaxis.yml && test -s grafana/dashboards/overview.json')
    assert '# Changelog' in machine.run('zcat /usr/share/doc/synaxis/CHANGELOG.md.gz')
    llhttp = [] if 'libllhttp' in machine.run('ldd /usr/bin/synaxis') else ['node-llhttp']
    for name in 'liblua5.1-0-dev', 'lua-cjson-dev', 'lua-bitop-dev', *llhttp:
        assert 'Permission is hereby granted' in machine.run(f'zcat -f /usr/share/doc/synaxis/licenses/{name}*'), name


def start(machine):
    machine.run('systemctl start synaxis')
    machine.wait('a node that is ready', 'curl -sf http://127.0.0.1:8000/readyz')
    assert machine.run('ps -o user= -C synaxis') == 'synaxis'
    open_to = [place for place in machine.run(LISTENS).split() if place.endswith((':7379', ':7380', ':8000'))]
    assert len(open_to) == 3 and all(place.startswith('127.0.0.1:') for place in open_to), f'a node without a password listens beyond this machine: {open_to}'


def first_minutes(machine):
    """Runs docs/tour.md. It is written for three nodes, so all its ports are mapped to this one node."""
    text = read('docs/tour.md').split('\n## Kill a node\n')[0]

    def ours(said):
        return re.sub(r'\b80(01|02)\b', '8000', re.sub(r'\b73[89]9\b', '7379', said.replace('build/synaxis', 'synaxis')))
    shell = terminal(machine)
    try:
        complaints = type_page(text, ours, shell)
    finally:
        shell.close()
    assert not complaints, '\n'.join(complaints)
    assert len(examples(text)) > 6


def use_library(machine, folder):
    """Builds the packaged example on this host, because a machine has no compiler, and runs it on the machine."""
    [runtime], [development] = (glob.glob(f'{folder}/{name}_*.deb') for name in ('libsynaxis0', 'libsynaxis-dev'))
    root = f'{folder}/library'
    for package in runtime, development:
        run('dpkg-deb', '--extract', package, root)
    machine.give(runtime, '/srv')
    machine.run('apt-get install -y ./libsynaxis0_*.deb')
    for static in False, True:
        program = build_shop(folder, library_environment(root), static, f'{root}/usr/share/doc/libsynaxis-dev/examples')
        name = os.path.basename(program)
        machine.give(program, '/srv')
        machine.run(f'chmod +x {name} && synaxis queue publish mail {name} && systemd-run --unit {name} /srv/{name} localhost 0')
        machine.wait('the mail', f"journalctl -u {name} | grep 'sent {name} at 42'")
        machine.run(f'systemctl stop {name}')


def is_back(machine):
    machine.wait('the node', 'curl -sf http://127.0.0.1:8000/readyz')
    assert machine.run('redis-cli -p 7379 GET price') == '12'
    holder = machine.run('synaxis lock info web')
    assert 'alice' in holder, holder


def killed(machine):
    machine.run('redis-cli -p 7379 LOCK.ACQUIRE web EXCLUSIVE OWNER alice TTL 3600000')
    before = machine.run('pgrep -x synaxis')
    machine.run('systemctl kill --signal=KILL synaxis')
    machine.wait('another process', f'pgrep -x synaxis | grep -vx {before}')
    is_back(machine)


def restored(machine):
    """Makes a backup, deletes the data, and restores it as the service's user and then as root."""
    machine.run('synaxis backup /tmp/all && chmod 644 /tmp/all && systemctl stop synaxis && rm -r /var/lib/synaxis/*')
    machine.run('runuser -u synaxis -- synaxis restore /tmp/all --config /etc/synaxis/synaxis.conf && systemctl start synaxis')
    is_back(machine)
    machine.run('systemctl stop synaxis && rm -r /var/lib/synaxis/*')
    machine.run('synaxis restore /tmp/all --config /etc/synaxis/synaxis.conf && systemctl start synaxis')
    is_back(machine)


def archived(machine):
    """Runs the archiver's unit through a crash, and restores the archive to before a flush."""
    archive = '/var/backups/synaxis/archive'
    assert machine.says('systemctl is-enabled synaxis-archive')[1] == 'disabled'
    assert machine.run('systemd-analyze verify --man=no synaxis-archive.service') == ''
    assert machine.says('systemctl is-enabled synaxis-standby')[1] == 'disabled'
    assert machine.run('systemd-analyze verify --man=no synaxis-standby.service') == ''
    machine.run('systemctl enable --now synaxis-archive')
    machine.wait('a base', f'ls {archive}/base-*.backup')
    machine.run('systemctl kill --signal=KILL synaxis-archive && redis-cli -p 7379 FLUSHALL')
    machine.wait('the flush to be archived', f'synaxis inspect {archive} | grep FLUSHALL')
    until = machine.run(f'synaxis inspect {archive} | grep FLUSHALL').split()[-1]
    machine.run('systemctl stop synaxis-archive synaxis && rm -r /var/lib/synaxis/*')
    machine.run(f'synaxis restore {archive} --until {until} --config /etc/synaxis/synaxis.conf && systemctl start synaxis synaxis-archive')
    is_back(machine)
    machine.wait("the refusal of the old cluster's directory", 'systemctl is-failed synaxis-archive')
    machine.run('systemctl reset-failed synaxis-archive && systemctl disable synaxis-archive')


def upgrade(machine, folder):
    """Upgrades the package. Local configuration changes must survive, and the node must be restarted, but not the gateway."""
    machine.run('echo CACHE_SIZE=32mb >>/etc/synaxis/synaxis.conf; chmod 600 /etc/synaxis/synaxis.conf; chown synaxis /etc/synaxis/synaxis.conf')
    before = machine.run('pgrep -x synaxis')
    machine.run("printf '%s\\n' CLUSTER_NODES=127.0.0.1:7380 RESP_PORT=7479 NODE_PORT=8100 >/etc/synaxis/gateway.conf")
    gateway = machine.run('systemctl start synaxis-gateway && systemctl show -p MainPID synaxis-gateway')
    machine.give(f'{folder}/newer.deb', '/srv')
    assert 'systemctl restart synaxis-gateway' in machine.run('apt-get install -y -o Dpkg::Options::=--force-confold ./newer.deb')
    assert machine.run('systemctl show -p MainPID synaxis-gateway') == gateway
    machine.run('systemctl stop synaxis-gateway && rm /etc/synaxis/gateway.conf')
    assert machine.run("dpkg-query -W -f '${Version}' synaxis") == NEWER
    assert machine.run('tail -1 /etc/synaxis/synaxis.conf; stat -c "%a %U" /etc/synaxis/synaxis.conf') == 'CACHE_SIZE=32mb\n600 synaxis'
    assert 'a line of the newer package' in machine.run('cat /etc/synaxis/synaxis.conf.dpkg-dist')
    assert machine.run('pgrep -x synaxis') != before
    is_back(machine)


def remove(machine):
    """Checks that removing the package keeps its configuration and data, and that purging deletes them but not the backups."""
    machine.run('apt-get remove -y synaxis')
    assert machine.says('pgrep -x synaxis')[0] != 0 and machine.says('command -v synaxis')[0] != 0
    machine.run('apt-get install -y ./newer.deb')
    machine.run('grep CACHE_SIZE=32mb /etc/synaxis/synaxis.conf && systemctl start synaxis')
    is_back(machine)
    machine.run('systemctl start synaxis-backup && apt-get purge -y synaxis && ls /var/backups/synaxis/*.backup')
    assert machine.run('ls -d /etc/synaxis /var/lib/synaxis /lib/systemd/system/synaxis.service 2>/dev/null; pgrep -x synaxis; true') == ''


def follow_the_page(lab, folder):
    """Replaces all machines with empty ones, and follows docs/install.md on them. Returns the nodes."""
    for name in list(lab.all):
        lab.destroy(name)
    machines = [lab.start(name) for name in ('admin', 'n1', 'n2', 'n3', 'app1')]
    know_each_other(machines)
    know_each_other(machines[1:4])
    for machine in machines:
        machine.give(the_package(folder), '/srv')
    known = administer(machines, 'docs/install.md', '## The package')
    assert len(known) == 1, known
    return machines[1:4]


def by_hand(lab, folder):
    disasters.replace(lab, disasters.NODES, the_package(folder))
    three = disasters.nodes(lab)
    follow(three, 'docs/install-by-hand.md', prepare='apt-get install -y ./synaxis_*.deb')
    check_security(three)
    check_certificate(three[1])


def check_certificate(machine):
    machine.wait('the new certificate', "journalctl -u synaxis | grep 'certificates were reloaded'")
    machine.run('synaxis healthcheck')


def check_security(machines):
    """Checks that access needs TLS and the password, and that each machine has only its own private key."""
    for machine in machines:
        assert 'this port speaks TLS' in machine.run('redis-cli -h n1 -p 7379 GET price 2>&1; true')
        assert 'NOAUTH' in machine.run('redis-cli --tls --cacert /etc/synaxis/tls/ca.crt -h n1 -p 7379 GET price 2>&1; true')
        assert machine.run('ls /etc/synaxis/tls/*.key') == f'/etc/synaxis/tls/{machine.name}.key'
        read_by_others = f'setpriv --reuid nobody --clear-groups cat /etc/synaxis/password /etc/synaxis/synaxis.conf /etc/synaxis/tls/{machine.name}.key'
        assert machine.says(read_by_others)[1].count('denied') == 3


def check_ordinary_user(machine):
    """Checks that a user who cannot read the node's settings finds the cluster of `synaxis init`, despite NODE_HOST."""
    machine.run('SYNAXIS_PASSWORD=$(cat /etc/synaxis/password) NODE_HOST=n1 setpriv --reuid nobody --clear-groups synaxis lock list')


def use_all(lab, folder):
    alone = step('a machine boots', lab.start, 'alone')
    step('the package is installed', install, alone, folder)
    step('its service starts, for this machine only', start, alone)
    step('the five-minute tour', first_minutes, alone)
    step('a program uses the library packages', use_library, alone, folder)
    step('killed, it comes back', killed, alone)
    step('a backup is restored', restored, alone)
    step('the archive undoes a flush', archived, alone)
    step('an upgrade keeps settings and data', upgrade, alone, folder)
    step('removed, then purged', remove, alone)
    use_moves(lab, folder)
    use_backups(lab, folder)
    step('three nodes are set up by hand (docs/install-by-hand.md)', by_hand, lab, folder)
    print('packages: all passed')


def use_moves(lab, folder):
    three = step('from the package to three secured nodes and a gateway (docs/install.md)', follow_the_page, lab, folder)
    step('they are secured', check_security, three)
    step('an ordinary user finds them', check_ordinary_user, three[0])
    step('a new certificate is in use', check_certificate, three[1])
    step('a dead node is replaced (docs/scaling.md)', moves.replace_a_node, lab, the_package(folder))
    step('the cluster moves to a standby (docs/standby.md)', moves.switch, lab, the_package(folder))


def use_backups(lab, folder):
    step('a second cluster is installed', follow_the_page, lab, folder)
    step('backups are turned on (docs/backup.md)', disasters.turn_on_backups, lab)
    stored = step('the timer makes backups and deletes old ones', disasters.timed_backups, lab)
    step('a machine without a node makes a backup', disasters.remote_backup, lab, the_package(folder))
    step('all machines are destroyed, and a backup is restored', disasters.restore, lab, the_package(folder), stored)
    step('two machines are destroyed, and the third is rescued', disasters.rescue, lab, the_package(folder))


def on_machines(base, folder):
    """Runs the steps that need machines. This is the child process that runs under isolated()."""
    with Machines(base, MACHINES) as lab:
        try:
            use_all(lab, folder)
        except AssertionError:
            for machine in lab.all.values():
                print(f'== {machine.name}', machine.says('systemctl status --no-pager --full --lines=25 synaxis synaxis-backup')[1], sep='\n')
            raise


def prove(folder):
    if '--package' in sys.argv:
        run('sh', '-c', 'cp "$1"/*synaxis* "$2"', 'cp', sys.argv[sys.argv.index('--package') + 1], folder)
    else:
        step('the package is built', run, os.path.join(ROOT, 'tools', 'package.sh'), folder)
    # Lintian runs in parallel, because the machines spend most of their time waiting.
    with concurrent.futures.ThreadPoolExecutor(1) as beside:
        looked = beside.submit(step, 'lintian finds nothing', lintian, folder)
        try:
            return use(folder)
        finally:
            looked.result()


def use(folder):
    make_newer(folder)
    namespaces = subprocess.run([os.path.join(ROOT, 'tools', 'testing', 'check-namespaces.sh')], capture_output=True, text=True, check=False)
    if namespaces.returncode != 0:
        raise NoMachine(namespaces.stdout.strip())
    base = make_base()
    try:
        return subprocess.run(isolated(sys.executable, os.path.abspath(__file__), '--on-machines', base, folder), check=False).returncode
    finally:
        run('rm', '-rf', '--one-file-system', base)


def main():
    try:
        if '--on-machines' in sys.argv:
            on_machines(*sys.argv[-2:])
            return 0
        with tempfile.TemporaryDirectory(prefix='synaxis-package.') as folder:
            return prove(folder)
    except NoMachine as reason:
        print(f'packages: no machine was booted: {reason}')
        return 77
    except Exception:  # noqa: BLE001 whatever it was: the report is its traceback
        traceback.print_exc(file=sys.stdout)
        return 1


if __name__ == '__main__':
    sys.exit(main())
