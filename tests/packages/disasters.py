"""Follows docs/backup.md on the secured cluster that docs/install.md built, with user default turned off.

The units are the package's, and systemd's timer starts the backups that are restored. A drop-in only replaces the
timer's schedule with one that elapses every three seconds; the shipped schedule is checked, but not waited for.
"""
import json
import re

from manual import administer, follow, know_each_other

PAGE = 'docs/backup.md'
NODES = ('n1', 'n2', 'n3')
BACKUPS = '/var/backups/synaxis'
AS_ADMIN = 'export SYNAXIS_USER=admin SYNAXIS_PASSWORD=s3cret'
REDIS_CLI = 'redis-cli --tls --cacert /etc/synaxis/tls/ca.crt -p 7379 --no-auth-warning'

# Each entry is a command that stores something, a command that reads it, and a part of the expected reply.
DATA = [
    ('SET string text', 'GET string', '"text"'),
    ('SET expiring text EXAT 4000000000', 'EXISTS expiring', '1'),
    ('SETBIT bitmap 77 1', 'BITPOS bitmap 1', '77'),
    ('RPUSH list a b c', 'LRANGE list 0 -1', '["a","b","c"]'),
    ('SADD set 3 1 2', 'SORT set', '["1","2","3"]'),
    ('HSET hash field value', 'HGETALL hash', '"field":"value"'),
    ('ZADD ranking 2 silver 1 gold', 'ZRANGE ranking 0 -1 WITHSCORES', '"gold"'),
    ('XADD stream 5-1 field value', 'XRANGE stream - +', '"5-1"'),
    ('XGROUP CREATE stream readers 0', 'XPENDING stream readers', '[0,'),
    ('XREADGROUP GROUP readers r STREAMS stream ">"', 'XPENDING stream readers', '[1,"5-1"'),
    ('-n 3 SET string other', '-n 3 GET string', '"other"'),
    ('QUEUE.CREATE jobs PARTITIONS 1', 'QUEUE.LIST', 'jobs'),
    ('QUEUE.PUBLISH jobs first', 'QUEUE.PEEK jobs 0 0', '"first"'),
    ('QUEUE.PUBLISH jobs second', 'QUEUE.PEEK jobs 0 1', '"second"'),
    ('ACL SETUSER alice on ">wonderland" "%R~list" +lrange', 'ACL LIST', 'user alice on'),
]
# The replies to these commands must be the same after a restore.
READS = ['GET string', 'BITPOS bitmap 1', 'LRANGE list 0 -1', 'SORT set', 'HGETALL hash', 'ZRANGE ranking 0 -1 WITHSCORES', 'XRANGE stream - +',
         'XPENDING stream readers', '-n 3 GET string', 'EXISTS expiring', 'DBSIZE', 'GET price', 'QUEUE.PEEK jobs 0 0', 'QUEUE.PEEK jobs 0 1',
         'ACL LIST']


def ask(machine, command, login='--user admin --pass s3cret'):
    """Sends a command to the machine's own node, and returns the reply as JSON text."""
    return machine.run(f'{REDIS_CLI} {login} --json {command}')


def holder(machine):
    """Returns the owner and the token of the lock that fill() took."""
    [held] = json.loads(ask(machine, 'LOCK.INFO payroll'))['holders']
    return held['owner'], int(held['token'])


def contents(machine):
    """Returns what the cluster stores, as the machine's own node reports it."""
    machine.wait('a node that is ready', 'synaxis healthcheck')
    return {**{command: ask(machine, command) for command in READS}, 'lock': holder(machine)}


def fill(machine):
    for write, read, expected in DATA:
        ask(machine, write)
        assert expected in ask(machine, read), (write, ask(machine, read))
    ask(machine, 'LOCK.ACQUIRE payroll EXCLUSIVE OWNER alice TTL 3600000')
    [message] = json.loads(ask(machine, 'QUEUE.CONSUME jobs GROUP billing CONSUMER c COUNT 1'))
    ask(machine, f"QUEUE.ACK jobs GROUP billing {message['receipt']}")
    return contents(machine)


def nodes(lab):
    return [lab.all[name] for name in NODES]


def turn_on_backups(lab):
    """Checks that the timer is enabled, and that backups need their own user once user default is off."""
    first = lab.all['n1']
    assert first.says('systemctl is-enabled synaxis-backup.timer')[1] == 'enabled'
    assert first.run('systemd-analyze verify --man=no synaxis.service synaxis-backup.service synaxis-backup.timer') == ''
    follow(nodes(lab), PAGE, '## Backing up', '### A user for backups')
    assert re.search(r' 03:[0-3]\d:\d\d', first.run('systemctl show -P NextElapseUSecRealtime synaxis-backup.timer'))
    ask(first, 'ACL SETUSER admin on ">s3cret" "~*" "&*" +@all', login='--pass "$(cat /etc/synaxis/password)"')
    ask(first, 'ACL SETUSER default off')
    before = first.run(f'ls {BACKUPS}')
    first.run('echo BACKUP_KEEP=1 >>/etc/synaxis/backup.env')
    assert first.says('systemctl start synaxis-backup')[0] != 0 and first.run(f'ls {BACKUPS}') == before
    follow(nodes(lab), PAGE, '### A user for backups', '### Copies on another machine', prepare=AS_ADMIN)
    for machine in nodes(lab):
        assert machine.run(f'stat -c "%a %U" /etc/synaxis/backup.env {BACKUPS} {BACKUPS}/*').split('\n')[:3] == ['600 root', '700 synaxis', '600 synaxis']


def timed_backups(lab):
    """Fills the cluster, lets the timer make backups until retention deletes one, and copies the rest to the backup machine.

    Returns the cluster's contents.
    """
    first = lab.all['n1']
    stored = fill(first)
    before = first.run(f'ls {BACKUPS}')
    first.run('echo BACKUP_KEEP=2 >>/etc/synaxis/backup.env; mkdir /etc/systemd/system/synaxis-backup.timer.d; '
              'printf "[Timer]\\nOnCalendar=\\nOnCalendar=*:*:0/3\\nRandomizedDelaySec=0\\nAccuracySec=1ms\\n" '
              '>/etc/systemd/system/synaxis-backup.timer.d/soon.conf; systemctl daemon-reload; systemctl restart synaxis-backup.timer')
    first.wait('the deletion of the backup from before the timer', f'[ ! -e {BACKUPS}/{before} ]')
    first.run('systemctl stop synaxis-backup.timer')
    first.wait('the end of the last backup', '[ "$(systemctl show -P ActiveState synaxis-backup)" = inactive ]')
    assert len(first.run(f'ls {BACKUPS}').split()) == 2
    for machine in nodes(lab):
        machine.wait('the metric', 'curl -s -u metrics:$(cat /etc/synaxis/metrics-password) --cacert /etc/synaxis/tls/ca.crt '
                                   'https://localhost:8000/metrics | grep ^synaxis_backup_last_success')
    vault = lab.start('vault')
    know_each_other([vault, first])
    follow([vault], PAGE, '### Copies on another machine', '## Restoring')
    return stored


def remote_backup(lab, package):
    """Makes a backup on the backup machine, which runs no node, with the settings that the page lists for that."""
    vault = lab.all['vault']
    vault.give(package, '/srv')
    vault.run('apt-get install -y ./synaxis_*.deb && install -d -o synaxis /srv/remote && cd /etc/synaxis && '
              'scp -q root@n1:/etc/synaxis/backup.env root@n1:/etc/synaxis/tls/ca.crt . && chmod 644 ca.crt && '
              'printf "SYNAXIS_NODES=n2:7379,n3:7379\\nBACKUP_OPTIONS=--timeout 30s --quiet\\n'
              'SYNAXIS_TLS_CA=/etc/synaxis/ca.crt\\nBACKUP_DIR=/srv/remote\\n" >>backup.env')
    assert 'n1,n2,n3' in vault.run('systemctl start synaxis-backup && synaxis inspect /srv/remote/*.backup')
    assert 'groups' not in vault.run('journalctl -u synaxis-backup'), '--quiet was not passed on'


def replace(lab, names, package):
    """Destroys machines with their disks, and boots empty ones that have only the package's file."""
    for name in names:
        lab.destroy(name)
    for name in names:
        lab.start(name).give(package, '/srv')
    know_each_other(nodes(lab))
    lab.all['admin'].run('rm -f ~/.ssh/known_hosts')
    know_each_other([lab.all['admin'], *nodes(lab)])
    know_each_other([lab.all['vault'], lab.all['n1']])


def check_contents(lab, stored):
    """Compares each node's data with `stored`, and checks that locks and users are in force."""
    for machine in nodes(lab):
        found = contents(machine)
        assert found == stored, {key: (found[key], stored[key]) for key in stored if found[key] != stored[key]}
        assert int(ask(machine, 'TTL expiring')) > 0
        assert 'LOCKED' in ask(machine, 'LOCK.ACQUIRE payroll EXCLUSIVE OWNER bob')
        assert ask(machine, 'LRANGE list 0 0', login='--user alice --pass wonderland') == '["a"]'
        assert 'NOPERM' in ask(machine, 'GET string', login='--user alice --pass wonderland')
        assert 'WRONGPASS' in ask(machine, 'GET string', login='--pass "$(cat /etc/synaxis/password)"')
        assert machine.run('find /var/lib/synaxis ! -user synaxis') == ''


def wait_for_lock_grants(lab, name):
    """During the lock pause, every lock is refused, whether or not its holder was restored."""
    probe = f'{REDIS_CLI} --user admin --pass s3cret LOCK.ACQUIRE {name} EXCLUSIVE OWNER bob | grep -x lock_id'
    lab.all['n1'].wait('the end of the lock pause', probe, timeout=120)


def restore(lab, package, stored):
    """Destroys all three machines, installs new ones, and restores the newest backup on the backup machine."""
    replace(lab, NODES, package)
    lab.all['app1'].run('systemctl stop synaxis-gateway')
    administer([lab.all[name] for name in ('admin', *NODES, 'app1')], 'docs/install.md', '## The package', '## Testing a failure')
    assert lab.all['n1'].run('synaxis cache get price >/dev/null 2>&1; echo $?') == '6', 'the new cluster is not empty'
    follow([*nodes(lab), lab.all['vault']], PAGE, '## Restoring', '## When the majority is lost', prepare=AS_ADMIN)
    wait_for_lock_grants(lab, 'restored')
    check_contents(lab, stored)


def rescue(lab, package):
    """Destroys two machines, and continues from the third, with a write that is in no backup."""
    survivor = lab.all['n1']
    ask(survivor, 'RPUSH list d')
    stored = contents(survivor)
    replace(lab, NODES[1:], package)
    follow([*nodes(lab), lab.all['admin']], PAGE, '## When the majority is lost', prepare=AS_ADMIN)
    wait_for_lock_grants(lab, 'rescued')
    check_contents(lab, stored)
    follow(nodes(lab), PAGE, '### A user for backups', '### Copies on another machine', prepare=AS_ADMIN)
    replaced = lab.all['n3']
    waiting = json.loads(ask(replaced, 'QUEUE.CONSUME jobs GROUP billing CONSUMER c COUNT 10'))
    assert [message['payload'] for message in waiting] == ['second'], waiting
    assert int(json.loads(ask(replaced, 'LOCK.ACQUIRE other EXCLUSIVE OWNER bob'))['token']) > stored['lock'][1]
    replaced.run('systemctl start synaxis-backup')
