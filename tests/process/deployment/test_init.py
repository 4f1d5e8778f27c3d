"""Tests `synaxis init`, its install script, and the clusters that they set up (docs/install.md)."""
import base64
import concurrent.futures
import re
import shutil
import ssl
import stat
import subprocess
import time
import urllib.request
from pathlib import Path

from harness import SLOW, Skip, free_port, needs_namespaces, released, wait_for
from support.init_site import Site, site
from support.programs import Process, javascript
from test_http import promtool
from traits import traits

TRAITS = traits(tier='extended')

SECRETS = ('tls/ca.key', 'tls/ca.crt', 'password', 'gateway-secret')


def check_certificate(s: Site, name: str) -> None:
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(s.dir / name / f'tls/{name}.crt', s.dir / name / f'tls/{name}.key')
    subprocess.run(['openssl', 'verify', '-CAfile', s.dir / 'tls/ca.crt', s.dir / name / f'tls/{name}.crt'], check=True, capture_output=True)


@traits(tier='default')
def test_each_folder_has_only_what_its_machine_needs() -> None:
    with site() as s:
        s.init('--nodes', 'n1,n2.example.com,n3@[fd00::3]', '--gateways', 'app1', '--standby', 's1,s2')
        common = {'install', 'gateway-secret', 'tls/ca.crt'}
        node = {*common, 'synaxis.conf', 'password', 'metrics-password', 'machines'}
        for name, wanted in ('n1', node), ('n3', node), ('s1', {*node, 'standby.env'}), ('s2', node), ('app1', {*common, 'gateway.conf'}):
            assert set(s.files(s.dir / name)) == {*wanted, f'tls/{name}.crt', f'tls/{name}.key'}, name
            check_certificate(s, name)
        files = s.files()
        for secret, holders in ('tls/ca.key', {'tls'}), ('password', {'password', 'n1', 'n2', 'n3', 's1', 's2'}), ('n1/tls/n1.key', {'n1'}):
            assert {path.split('/')[0] for path, text in files.items() if files[secret].strip() in text} == holders, secret
        for path in (s.dir, *s.dir.rglob('*')):
            is_public = path.suffix in ('.crt', '.yml') or path.name == 'machines'
            assert stat.S_IMODE(path.stat().st_mode) & 0o077 == (0o044 if is_public else 0), path
        members = b'CLUSTER_NODES=n1@n1:7380,n2@n2.example.com:7380,n3@[fd00::3]:7380\n'
        assert members in files['n2/synaxis.conf'] and members in files['app1/gateway.conf']
        assert b'CLUSTER_NODES=s1@s1:7380,s2@s2:7380\n' in files['s2/synaxis.conf']
        assert b'NODE_HOST=::\n' in files['n3/synaxis.conf']
        assert b'["n1:8000","n2.example.com:8000","[fd00::3]:8000"]' in files['prometheus/prometheus.yml']
        assert b'["s1:8001"]' in files['prometheus/prometheus.yml']


def test_prometheus_accepts_the_configuration() -> None:
    tool = promtool()
    with site() as s:
        for options in ('--nodes', 'n1,n2,n3'), ('--standby', 's1'):
            s.init(*options)
            assert 'rules found' in s.run(tool, 'check', 'config', s.dir / 'prometheus/prometheus.yml').stdout


def test_what_an_operator_adds_to_prometheus_is_never_lost() -> None:
    tool, old = promtool(), released('d033241')
    own = '  - job_name: shop\n    static_configs:\n      - targets: ["app1:9100"]\nalerting:\n  alertmanagers: [{static_configs: [{targets: ["am:9093"]}]}]\n'
    with site() as s:
        s.run(old, 'init', '--nodes', 'n1,n2,n3')
        path = s.dir / 'prometheus/prometheus.yml'
        generated = path.read_text()
        path.write_text(generated + own)
        before = s.files()
        assert f'line {generated.count(chr(10)) + 1} of {path} was edited by hand' in s.init(code=1).stderr
        assert s.files() == before
        path.write_bytes((generated + '# END synaxis init\n').replace('\n', '\r\n').encode() + own.encode())
        for options in (), ('--standby', 's1'):
            s.init(*options)
            assert path.read_text().endswith('\n# END synaxis init\n' + own) and path.read_text().count('alerting:') == 1
            assert 'basic_auth' in path.read_text() and 'rules found' in s.run(tool, 'check', 'config', path).stdout
        assert '["s1:8001"]' in path.read_text()
        generated = path.read_text()
        for line, text, edited in (3, 'scrape_interval: 15s', 'scrape_interval: 15s0'), (12, '"n3:8000"', '"n3:8000","app1:8000"'):
            path.write_text(generated.replace(text, edited))
            assert f'line {line} of' in s.init(code=1).stderr


def test_an_interrupted_removal_is_not_taken_for_an_edit_of_prometheus() -> None:
    for name in 'prometheus/prometheus.yml', 'machines', 'push':
        with site() as s:
            s.init('--nodes', 'n1,n2,n3')
            (s.dir / 'push').unlink()
            (s.dir / f'{name}.new').mkdir()
            s.init('--remove', 'n3', code=1)
            (s.dir / f'{name}.new').rmdir()
            s.init('--remove', 'n3')
            assert '["n1:8000","n2:8000"]' in (s.dir / 'prometheus/prometheus.yml').read_text(), name


def test_later_runs_keep_the_secrets() -> None:
    with site() as s:
        s.init('--nodes', 'n1,n2,n3', '--gateways', 'app1')
        first = s.files()
        s.init('--nodes', 'n1,n2,n3', '--gateways', 'app1')
        assert s.files() == first
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: s.init('--gateways', name), ('app2', 'app3', 'app4', 'app5')))
        for _ in range(2):
            s.init('--nodes', 'n4', '--remove', 'n3', '--standby', 's1,s2')
        grown = s.files()
        assert grown['machines'].count(b'gateway') == 5 and not (s.dir / 'n3').exists()
        assert grown['n1/tls/n1.key'] == first['n1/tls/n1.key'] and b'n2@n2:7380,n4@n4:7380\n' in grown['n1/synaxis.conf']
        s.init('--renew')
        assert all(text != grown[path] for path, text in s.files().items() if path.endswith('.key') and path != 'tls/ca.key')
        s.init('--promoted', 's2', code=2)
        for _ in range(2):
            s.init('--promoted', 's1')
        last = s.files()
        assert b'=s1@s1:7380,s2@s2:7380\n' in last['app1/gateway.conf'] and 's1/standby.env' not in last and not (s.dir / 'n1').exists()
        assert [last[name] for name in SECRETS] == [first[name] for name in SECRETS]
        s.init('--remove', 's2', '--gateways', 's2')
        assert 's2/password' not in s.files() and s.files()['s2/tls/s2.key'] != last['s2/tls/s2.key']
        check_certificate(s, 's2')


@traits(tier='default')
def test_a_refused_run_changes_nothing() -> None:
    with site() as s:
        s.init('--gateways', 'app1', code=2)
        assert not s.dir.exists()
        s.dir.mkdir()
        (s.dir / 'push').write_text('mine')
        assert 'already has push' in s.init('--nodes', 'n1', code=1).stderr and s.files() == {'push': b'mine'}
        (s.dir / 'push').unlink()
        s.init('--nodes', 'n1,n2@db2')
        before = s.files()
        for wrong in ('', 'n3,', '10.0.0.3', 'n3:7380', 'n3@', '@h', '../n3', "n3@a'b", 'n3@h\nx', 'tls', 'n1@other', 'N1', 'n3@db2', 'x' * 64):
            s.init('--nodes', wrong, code=2)
        assert 'shares a name or host' in s.init('--gateways', 'db2@app', code=2).stderr
        s.init('--gateways', 'n1', code=2)
        s.init('--remove', 'n1,n2', code=2)
        s.init('--nodes', 'other1', code=1)  # It would have the node number of n1.
        s.init('--out', str(s.dir / 'n1'), '--nodes', 'n3', code=1)
        for name in (*SECRETS, 'nodes.conf'):
            (s.dir / name).unlink()
            if name == 'nodes.conf':
                for setting in 'GROUPS=many', 'RESP_PORT=6379', 'DATA_DIR=/a\nDATA_DIR=/b':
                    (s.dir / name).write_text(setting)
                    assert name in s.init('--nodes', 'n3', code=1).stderr
            else:
                assert name in s.init('--nodes', 'n3', code=1).stderr
            (s.dir / name).write_bytes(before[name])
        assert s.files() == before
        (s.dir / 'tls/ca.key').unlink()
        s.init('--remove', 'n2')


def put_authority(s: Site, folder: Path, first_day: int, last_day: int, extensions: str = 'basicConstraints=CA:TRUE') -> None:
    """Writes a CA that is valid between these days from now."""
    start, end = (time.strftime('%Y%m%d%H%M%SZ', time.gmtime(time.time() + day * 86400)) for day in (first_day, last_day))
    (s.base / 'index').write_text('')
    (s.base / 'ca.cnf').write_text('[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\n'
                                   f'policy=any\nx509_extensions=ext\n[any]\ncommonName=supplied\n[ext]\n{extensions}\n')
    s.run('openssl', 'req', '-new', '-newkey', 'ed25519', '-nodes', '-subj', '/CN=own', '-keyout', folder / 'ca.key', '-out', 'request')
    s.run('openssl', 'ca', '-batch', '-notext', '-config', 'ca.cnf', '-selfsign', '-keyfile', folder / 'ca.key', '-in', 'request',
          '-startdate', start, '-enddate', end, '-out', folder / 'ca.crt')


def test_no_certificate_is_written_that_nodes_would_refuse() -> None:
    with site() as s:
        s.init('--nodes', 'n1', '--days', '3650')
        for authority, reason in (((-9, -1), 'has expired'), ((1, 3000), 'not yet valid'), ((-1, 3000, 'basicConstraints=CA:FALSE'), 'would refuse'),
                                  ((-1, 3000, 'basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth'), 'purpose'), ((-1, 30), 'fewer --days')):
            put_authority(s, s.dir / 'tls', *authority)
            before = s.files()
            assert reason in s.init('--renew', '--nodes', 'n2', code=1).stderr
            assert reason in s.run('synaxis', 'keygen', '--tls', 'n2', '--out', s.dir / 'tls', code=1).stderr
            assert s.files() == before
        # The certificate of n1 is still that of the first CA.
        assert 'Add --renew' in s.init(code=1).stderr
        s.init('--renew', '--days', '29')
        check_certificate(s, 'n1')


def test_a_host_with_only_ipv6_addresses_listens_on_ipv6() -> None:
    needs_namespaces('the test needs its own /etc/hosts')
    with site() as s:
        (s.base / 'hosts').write_text('127.0.1.1 n1 n3\n::1 n3\nfd00::1 n1 s1 n2\n10.0.0.2 n2\n')
        s.run('unshare', '--mount', '--net', 'sh', '-c', 'mount --bind hosts /etc/hosts && synaxis init --nodes n1,n2,n3 --standby s1')
        files = s.files()
        assert [re.findall(rb'NODE_HOST=(.*)', files[f'{name}/synaxis.conf']) for name in ('n1', 'n2', 'n3')] == [[b'::'], [b'0.0.0.0'], [b'0.0.0.0']]
        assert files['s1/standby.env'] == b'STANDBY_HTTP=[::]:8001\n'


def test_install_stops_if_only_the_machine_knows_that_its_name_has_no_ipv4_address() -> None:
    with site() as s:
        s.init('--nodes', 'n1,n2', '--standby', 's1')
        for name, in_hosts, in_dns in ('n1', 'fd00::1', ''), ('n2', '127.0.1.1', '10.0.0.2'), ('s1', '127.0.1.1', 'fd00::3'):
            (s.base / name).mkdir()
            (s.base / name / 'addresses').write_text(f'{in_hosts} STREAM {name}\n')
            (s.base / name / 'dns').write_text(f'{in_dns} STREAM {name}\n')
        s.install('n2')
        for name in 'n1', 's1':
            assert 'only IPv6 addresses' in s.install(name, code=1).stderr
        (s.dir / 'nodes.conf').write_text('NODE_HOST=::\n')
        s.init()
        for name in 'n1', 's1':
            s.install(name)
        assert 'STANDBY_HTTP=[::]:8001\n' in (s.base / 's1/etc/standby.env').read_text()


@traits(tier='default')
def test_install_finds_the_tarballs_program_outside_path() -> None:
    with site() as s:
        if shutil.which('synaxis', path='/usr/bin:/bin'):
            raise Skip('the package is installed on this machine')
        s.init('--nodes', 'n1')
        (s.base / 'n1/local').mkdir(parents=True)
        program = (s.base / 'bin/synaxis').rename(s.base / 'synaxis')
        s.env['PATH'] = f'{s.base}/bin:/usr/bin:/bin'
        assert 'Install the package' in s.install('n1', code=1).stderr
        program.rename(s.base / 'n1/local/synaxis')
        s.install('n1')


def test_install_reverts_no_edit_unless_it_is_forced() -> None:
    with site() as s:
        s.init('--nodes', 'n1', '--gateways', 'app1', '--standby', 's1')
        for name, file, pattern in (('n1', 'synaxis.conf', 'NODE_HOST=.*'), ('n1', 'machines', 'node'), ('n1', 'tls/n1.crt', 'BEGIN'),
                                    ('app1', 'gateway.conf', 'TLS_PLAIN=.*'), ('s1', 'standby.env', '8001')):
            s.install(name)
            path = s.base / name / 'etc' / file
            edited = re.sub(pattern, '', path.read_text())
            path.write_text(edited)
            s.init('--renew')
            before = s.files(s.base / name / 'etc')
            assert f'{file} differs' in s.install(name, code=1).stderr
            assert s.files(s.base / name / 'etc') == before and not s.calls(name)
            s.install(name, '--force')
            assert Path(f'{path}.before-init').read_text() == edited != path.read_text()


def test_machines_of_release_0_10_get_the_password_for_metrics() -> None:
    old = released('d033241')
    with site() as s:
        s.run(old, 'init', '--nodes', 'n1,n2', '--gateways', 'app1')
        for name in 'n1', 'n2', 'app1':
            s.install(name)
        edited = s.base / 'n2/etc/synaxis.conf'
        edited.write_text(re.sub('NODE_HOST=.*', 'NODE_HOST=127.0.0.1', edited.read_text()))
        s.init('--renew')
        s.install('n1')
        s.install('app1')
        assert 'edited by hand' in s.install('n2', code=1).stderr
        assert (s.base / 'n1/etc/metrics-password').read_bytes() == (s.dir / 'prometheus/metrics-password').read_bytes()
        # The folders can be installed before the upgrade, and need not be changed to go back.
        s.run(old, 'server', '--config', s.base / 'n1/etc/synaxis.conf', '--print-config')


def test_files_that_no_record_explains_are_copied_before_they_are_replaced() -> None:
    with site() as s:
        s.init('--nodes', 'n1')
        s.install('n1')
        etc, names = s.base / 'n1/etc', ('tls/n1.crt', 'tls/n1.key', 'machines')
        for text in 'first', 'second':
            (etc / 'installed').unlink()  # Release 0.10.0 wrote no such record.
            for name in names:
                (etc / name).write_text(text)
            printed = s.install('n1').stdout
            assert all(f'kept as {etc / name}.before-init' in printed for name in names), printed
        for name in names:
            assert [(etc / f'{name}.before-init{suffix}').read_text() for suffix in ('', '.2')] == ['first', 'second']
        assert stat.S_IMODE((etc / 'tls/n1.key.before-init').stat().st_mode) == 0o640
        (etc / 'installed').unlink()
        assert 'kept as' not in s.install('n1').stdout
        s.init('--renew')
        assert 'kept as' not in s.install('n1').stdout


def test_a_disabled_backup_timer_stays_disabled() -> None:
    with site() as s:
        s.init('--nodes', 'n1')
        assert 'no nightly backups' not in s.install('n1').stdout
        timer = s.base / 'n1/units/synaxis-backup.timer'
        timer.unlink()
        assert 'no nightly backups' in s.install('n1').stdout and not timer.exists()


def test_an_interrupted_run_is_completed() -> None:
    """A directory in the place of a temporary file stops the run just before it writes that file."""
    with site() as s:
        s.init('--nodes', 'n1')
        for name in ('tls/ca.pending', *(set(s.files()) - {'tls/ca.key'})):
            shutil.rmtree(s.dir)
            (s.dir / f'{name}.new').mkdir(parents=True)
            s.init('--nodes', 'n1', code=1)
            written = s.files()
            (s.dir / f'{name}.new').rmdir()
            s.init('--nodes', 'n1')
            files = s.files()
            assert all(files[secret] == written.get(secret, files[secret]) for secret in SECRETS), name
            assert 'tls/ca.pending' not in files and files['n1/password'] == files['password']
        (s.dir / 'n1/tls/n1.crt.new').mkdir()
        s.init('--renew', code=1)
        (s.dir / 'n1/tls/n1.crt.new').rmdir()
        s.init()
        check_certificate(s, 'n1')


def test_installing_again_reloads_and_keeps_local_settings() -> None:
    with site() as s:
        s.init('--nodes', 'n1,n2', '--gateways', 'app1')
        for name in 'n1', 'app1':
            s.install(name)
        assert s.calls('n1') == ['enable synaxis-backup.timer', 'enable synaxis'] and s.calls('app1') == ['enable synaxis-gateway']
        etc = s.base / 'n1/etc'
        assert {stat.S_IMODE((etc / name).stat().st_mode) for name in ('password', 'gateway-secret', 'tls/n1.key', 'synaxis.conf')} == {0o640}
        with open(etc / 'synaxis.conf', 'a', encoding='utf-8') as stream:
            stream.write('NODE_ZONE=east\n')
        (s.base / 'n1/data/IDENTITY').write_text('data')
        s.init('--renew', '--nodes', 'n3', '--remove', 'n2')
        assert 'restart' not in s.install('n1').stdout + s.install('app1').stdout
        assert s.calls('n1')[0] == 'reload synaxis' and s.calls('app1')[0] == 'reload synaxis-gateway'
        assert (etc / 'tls/n1.key').read_bytes() == (s.dir / 'n1/tls/n1.key').read_bytes()
        (s.dir / 'nodes.conf').write_text('LOCK_TTL=7s')
        s.init()
        assert 'systemctl restart synaxis' in s.install('n1').stdout
        settings = (etc / 'synaxis.conf').read_text()
        assert [settings.count(part) for part in ('NODE_ZONE=east\n', 'LOCK_TTL=7s\n', 'CLUSTER_NODES', 'n3@', 'n2@')] == [1, 1, 1, 1, 0]
        assert (s.base / 'n1/data/IDENTITY').read_text() == 'data'


def test_install_refuses_a_machine_that_is_in_other_use() -> None:
    with site() as s:
        def refused(name: str, machine: str, reason: str) -> None:
            before = s.files(s.base / machine / 'etc')
            assert reason in s.install(name, on=machine, code=1).stderr
            assert s.files(s.base / machine / 'etc') == before and not s.calls(machine)

        s.init('--nodes', 'n1,n2')
        s.install('n1')
        refused('n2', 'n1', 'this machine is n1')
        (s.base / 'n2/data').mkdir(parents=True)
        (s.base / 'n2/data/IDENTITY').touch()
        refused('n2', 'n2', "has a node's data")
        (s.base / 'n2/etc').mkdir()
        (s.base / 'n2/etc/synaxis.conf').write_text('GROUPS=9\n')
        refused('n2', 'n2', 'written by hand')
        s.install('n2', '--force')
        assert (s.base / 'n2/etc/synaxis.conf.before-init').read_text() == 'GROUPS=9\n'
        (s.dir / 'password').write_text('another\n')
        s.init()
        refused('n1', 'n1', 'password differs')
        shutil.rmtree(s.dir)
        s.init('--nodes', 'n1')
        refused('n1', 'n1', 'ca.crt differs')


def test_install_follows_a_switch() -> None:
    with site() as s:
        s.init('--nodes', 'n1', '--gateways', 'app1', '--standby', 's1,s2')
        for name in 'app1', 's1', 's2':
            s.install(name)
        assert s.calls('s1') == ['enable synaxis-standby synaxis-archive'] and not s.calls('s2')
        s.init('--promoted', 's1')
        assert 'has not been promoted' in s.install('s1', code=1).stderr
        (s.base / 's1/data/IDENTITY').touch()
        for name in 'app1', 's1', 's2':
            s.install(name)
        assert s.calls('s1') == ['disable synaxis-standby synaxis-archive', 'enable synaxis-backup.timer', 'enable synaxis']
        assert s.calls('s2') == ['enable synaxis-backup.timer', 'enable synaxis']
        assert s.calls('app1') == ['stop synaxis-gateway', 'enable synaxis-gateway']


def test_push_installs_the_gateways_last_and_stops_at_a_failure() -> None:
    with site() as s:
        def push(*words: str, code: int = 0) -> list[str]:
            return s.run(s.dir / 'push', *words, code=code, TMPDIR=str(s.base / 'tmp')).stdout.splitlines()

        s.init('--nodes', 'n1', '--gateways', 'app1')
        s.init('--nodes', 'n2@db2', '--standby', 's1')
        (s.base / 'tmp').mkdir()
        (s.base / 'bin/ssh').write_text('#!/bin/sh\nprintf "%s " "$1"; exec sh -c "$2"\n')
        (s.base / 'bin/ssh').chmod(0o755)
        for name in 'n1', 'n2', 's1', 'app1':
            (s.dir / name / 'install').write_text('cd "$(dirname "$0")"; echo tls/*.key "$@"\n')
        assert push() == ['root@n1 tls/n1.key', 'root@db2 tls/n2.key', 'root@s1 tls/s1.key', 'root@app1 tls/app1.key']
        assert push('--force', 'n2') == ['root@db2 tls/n2.key --force']
        assert not push('n1', 'n7', code=2)
        (s.dir / 'n2/install').write_text('echo refused; exit 1\n')
        assert push(code=1) == ['root@n1 tls/n1.key', 'root@db2 refused']
        assert not list((s.base / 'tmp').iterdir())


def test_commands_and_a_gateway_reach_the_installed_cluster() -> None:
    with site() as s:
        s.init('--nodes', s.hosts('n1'), '--gateways', 'app1')
        host, port, password = s.address('n1'), str(free_port()), (s.dir / 'password').read_text().strip()
        s.start('n1')
        s.start('app1', RESP_PORT=port, NODE_PORT=str(free_port()), REQUEST_TIMEOUT='30s')
        s.wait_status('OK: 1 of 1', 'Gateways: 1')
        s.on('n1', 'cache', 'set', 'price', '10', '--nodes', host)
        gateway = ('synaxis', 'cache', 'get', 'price', '--nodes', f'127.0.0.1:{port}')
        wait_for('the gateway', lambda: s.run(*gateway, code=None, SYNAXIS_PASSWORD=password).stdout.strip() == '10')
        # The gateway is not a node of the directory, so it must not get the password.
        assert 'NOAUTH' in s.run(*gateway, code=1).stderr
        assert 'NOAUTH' in s.run(*gateway[:-1], f'{host},127.0.0.1:{port}', '--cacert', s.dir / 'tls/ca.crt', code=1).stderr
        assert 'WRONGPASS' in s.run('synaxis', 'cache', 'get', 'price', code=1, SYNAXIS_PASSWORD='wrong').stderr
        assert 'NOAUTH' in s.run('synaxis', 'cache', 'get', 'price', code=1, RESP_PORT=port).stderr
        assert 'WRONGPASS' in s.run('synaxis', 'cache', 'get', 'price', code=1, REQUIREPASS='wrong').stderr
        assert s.run('synaxis', 'cache', 'get', 'price', NODE_HOST='127.0.0.1').stdout.strip() == '10'
        assert 'machines' in s.run('synaxis', 'status', code=2, SYNAXIS_CLUSTER_DIR=str(s.base)).stderr
        s.on('n1', 'backup', 'all.backup')
        s.on('n1', 'import', 'all.backup', '--source-db', '0', '--db', '9')
        assert s.on('n1', 'cache', 'get', 'price', '--db', '9').stdout.strip() == '10'
        scraper = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(
            context=ssl.create_default_context(cafile=s.dir / 'prometheus/ca.crt')))
        assert 'basic_auth: {username: metrics, password_file: metrics-password}' in (s.dir / 'prometheus/prometheus.yml').read_text()
        login = base64.b64encode(b'metrics:' + (s.dir / 'prometheus/metrics-password').read_bytes().strip()).decode()
        with scraper.open(urllib.request.Request(f'https://{host}:8000/metrics', headers={'Authorization': f'Basic {login}'})) as reply:
            assert b'synaxis_' in reply.read()


@traits(tier='full')
def test_bullmq_runs_through_a_replacement_and_a_switch() -> None:
    """Follows docs/scaling.md and docs/standby.md. Every job whose addition was acknowledged must be completed."""
    program = javascript('bullmq_drill.mjs', '0')
    with site() as s:
        s.init('--nodes', s.hosts('n1', 'n2', 'n3'), '--gateways', 'app1')
        ports = {'RESP_PORT': str(free_port()), 'NODE_PORT': str(free_port())}
        nodes = {name: s.start(name)[0] for name in ('n1', 'n2', 'n3')}
        [gateway] = s.start('app1', **ports)
        s.wait_status('OK: 3 of 3', 'Gateways: 1')
        login = {'GATEWAY_PORT': ports['RESP_PORT'], 'GATEWAY_PASSWORD': (s.dir / 'password').read_text().strip()}
        application = s.running.enter_context(Process(program, login))

        def jobs(event: str) -> set[str]:
            return set(re.findall(rf'(?m)^{event} (\d+) ', application.text()))

        def wait_for_progress() -> None:
            before = len(jobs('added'))
            wait_for('new jobs', lambda: len(jobs('added')) > before + 10, 60)
            added = jobs('added')
            wait_for('all acknowledged jobs', lambda: added <= jobs('completed'), 60)

        wait_for_progress()
        nodes['n3'].kill()
        s.init('--nodes', s.hosts('n4'))
        s.run('synaxis', 'cluster', 'add', s.hosts('n4') + ':7380')
        s.start('n4')
        s.run('synaxis', 'cluster', 'add', s.hosts('n4') + ':7380', '--wait')
        s.run('synaxis', 'cluster', 'remove', 'n3', '--wait')
        s.init('--remove', 'n3')
        s.wait_status('OK: 3 of 3')
        wait_for_progress()

        s.init('--standby', s.hosts('s1', 's2', 's3'))
        archiver, standby = s.start('s1')
        promote = ('promote', '--nodes', s.address('n1'), '--config', s.base / 's1/etc/synaxis.conf')
        wait_for('the standby', lambda: s.on('s1', *promote, '--check', code=None).returncode == 0, 60)
        s.run('synaxis', 'switch')
        s.on('s1', *promote)
        assert standby.child.wait(30 * SLOW) == 0
        archiver.kill()
        s.init('--promoted', 's1')
        for name in 's1', 's2', 's3':
            s.start(name)
        gateway.kill()
        s.start('app1', **ports)
        s.wait_status('OK: 3 of 3', 'Gateways: 1', 's3')
        wait_for_progress()
