"""Recurring messages: share/schedule.lua under a simulated clock, and the commands that call it."""
import datetime
import hashlib
import json
import os
import pathlib
import time

from command_line.test_cli_data import output
from command_line.test_cli_work import background
from faults import Faults
from harness import PBFT, ROOT, SLOW, Cluster, Skip, expect_error, needs_raft, retry, wait_for, wait_raised
from resp import as_map
from support.gateways import behind_gateways
from test_cli import synaxis
from traits import traits

TRAITS = traits(pbft=True)

HOUR = 3600000
SCRIPT = pathlib.Path(ROOT, 'share', 'schedule.lua').read_text().replace("redis.call('TIME')", '{0, table.remove(ARGV) * 1000}')


def utc(text):
    return int(datetime.datetime.fromisoformat(text + '+00:00').timestamp()) * 1000


BERLIN = [HOUR, utc('2027-03-28 01:00'), 2 * HOUR, utc('2027-10-31 01:00'), HOUR]
# Each row has a rule for Berlin, and then in UTC the time of its definition and its first occurrences.
CALENDAR = [
    ('30 2 * * *', '2027-03-27 00:00', '2027-03-27 01:30', '2027-03-28 01:00', '2027-03-29 00:30'),
    ('0,30 2,3 * * *', '2027-03-28 00:00', '2027-03-28 01:00', '2027-03-28 01:30', '2027-03-29 00:00'),
    ('30 2 * * *', '2027-10-30 12:00', '2027-10-31 00:30', '2027-11-01 01:30'),
    ('30 2 * * *', '2027-10-31 01:10', '2027-11-01 01:30'),
    ('0 2,3 * * *', '2027-10-30 12:00', '2027-10-31 00:00', '2027-10-31 02:00'),
    ('30 * * * *', '2027-03-28 00:00', '2027-03-28 00:30', '2027-03-28 01:30'),
    ('@hourly', '2027-10-30 23:00', '2027-10-31 00:00', '2027-10-31 01:00', '2027-10-31 02:00'),
    ('0 1 29 FEB *', '2095-01-01 00:00', '2096-02-29 00:00', '2104-02-29 00:00'),
    ('0 1 31 * *', '2027-01-01 00:00', '2027-01-31 00:00', '2027-03-30 23:00'),
    ('0 1 13 * fri', '2027-01-02 00:00', '2027-01-08 00:00', '2027-01-13 00:00', '2027-01-15 00:00'),
    ('0 1 * * sat-sun', '2027-01-01 00:00', '2027-01-02 00:00', '2027-01-03 00:00', '2027-01-09 00:00'),
    ('5/30 1-9/8 * * 7', '2027-01-01 00:00', '2027-01-03 00:05', '2027-01-03 00:35', '2027-01-03 08:05'),
]


class Script:
    def __init__(self, cluster):
        wait_raised(cluster)
        self.client = cluster.nodes[0].client(3)
        for topic in 't', 't:schedules{t}':
            retry(self.client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 1)

        self.releases = {}  # This has the latest release of each schedule.

    def call(self, now, *arguments, script=SCRIPT):
        reply = retry(self.client.cmd, 'EVAL', script, 2, 't:schedules{t}', 't', *arguments, now)
        if arguments[0] == 'define':
            self.releases[arguments[1]] = reply
        return reply

    def define(self, now, name, cron, payload='x'):
        self.call(now, 'define', name, 0, cron, 'Europe/Berlin', payload, 0)

    def tick(self, now, name, offsets=None):
        """Returns the occurrence that was published, or None."""
        reply = as_map(self.call(now, 'tick', name, 'Europe/Berlin', now, json.dumps(offsets or BERLIN), '', '', self.releases[name], 1000))
        return reply['after_ms'] if reply['status'] == 'published' else None


def test_the_calendar():
    with Cluster(1) as cluster:
        script = Script(cluster)
        for name, (rule, start, *times) in enumerate(CALENDAR):
            script.define(utc(start), name, rule)
            for due in map(utc, times):
                assert [script.tick(now, name) for now in (due - 1, due, due)] == [None, due, None], (rule, due)
        for rule in ('', '* * * * * *', '60 * * * *', '*/0 * * * *', '*/90 * * * *', '5-1 * * * *', '1, * * * *', '-1 * * * *',
                     '* * 0 * *', '0 0 30 2 *', '* * * mon *', '* * * * x-0', '0x1 * * * *', '@reboot'):
            done = synaxis(cluster, 'queue', 'schedule', 'other', 'bad', '--cron', rule)
            assert done.returncode == 2 and 'cron rule' in done.stderr, done
        assert 'other' not in output(cluster, 'queue', 'list')


def test_another_zone_keeps_an_overdue_occurrence() -> None:
    start, late = utc('2027-01-05 00:00'), utc('2027-01-05 08:00')
    with Cluster(1) as cluster:
        script = Script(cluster)
        for zone, offsets, due in ('CET', BERLIN, utc('2027-01-05 05:00')), ('UTC', [0], utc('2027-01-05 06:00')):
            script.call(start, 'define', zone, 0, '0 6 * * *', zone, 'x', 0)
            script.call(start, 'tick', zone, zone, start, json.dumps(offsets), '', '', script.releases[zone], 1000)
            script.define(late, zone, '0 6 * * *')
            assert [script.tick(late, zone), script.tick(late, zone)] == [due, None], zone


def test_outages_changes_and_limits():
    with Cluster(1) as cluster:
        script, due, day = Script(cluster), utc('2027-02-01 05:00'), 24 * HOUR
        script.define(due - 900 * day, 'a', '0 6 * * *')
        script.define(due + 1, 'a', '0 6 * * *', 'a restart keeps what is due')
        assert [script.tick(now, 'a') for now in (due + 2, due - HOUR, due + 3)] == [due, None, None]
        assert script.tick(due + HOUR, 'a', [0]) is None, 'other tzdata'
        due += day
        retry(script.client.cmd, 'QUEUE.DELETE', 't')
        expect_error('NOTOPIC', script.tick, due, 'a')
        retry(script.client.cmd, 'QUEUE.CREATE', 't')
        assert script.tick(due, 'a') == due
        assert script.call(due, 'remove', 'a') == 1
        script.define(due - 500, 'a', '0 6 * * *')
        assert script.tick(due, 'a') is None, 'created again at a node whose clock is behind'
        script.define(due + 2 * HOUR, 'a', '0 7 * * *')
        assert script.tick(due + 2 * HOUR, 'a') is None, 'a new rule has no past'
        expect_error('LIMIT', script.define, due, 'large', '@daily', 'x' * 300000)
        for name in range(70):
            script.define(due, name, '@daily', bytes(range(256)))
        cluster.nodes[0].terminate()
        cluster.nodes[0].start()
        cluster.wait_ready()
        assert len(schedules(cluster)) == 71


def test_a_clock_that_goes_back_by_over_an_hour_resets_the_schedule():
    with Cluster(1) as cluster:
        script, due = Script(cluster), utc('2027-02-01 05:00')
        script.define(due - 2, 'a', '0 6 * * *')
        assert [script.tick(now, 'a') for now in (due + 720 * HOUR, due - 1, due, due)] == [due + 720 * HOUR, None, due, None]


def test_one_call_publishes_a_thousand_schedules():
    with Cluster(1) as cluster:
        script, store = Script(cluster), 't:schedules{t}'
        script.call(HOUR, 'define', 0, HOUR, '', 'UTC', 'x', 0)
        [(_, (*header, _, stored))] = retry(script.client.cmd, 'XRANGE', store, '-', '+')
        refused = json.dumps({**json.loads(stored), 'priority': 9})
        retry(script.client.cmd, 'XADD', store, '*', *header, *(value for name in range(1000) for value in (name, refused if name == 5 else stored)))
        its_release = hashlib.sha1(b'[3600000,"","UTC","x",9,{},false]').hexdigest()[:12]
        ticks = [value for name in (*range(1000), 0, 'missing')
                 for value in (name, 'UTC', HOUR, '[0]', '', '', its_release if name == 5 else script.releases[0], 1000)]
        for expected in 'published', 'waiting':
            replies = script.call(2 * HOUR, 'poll', '', *ticks)
            assert 'ERR' in str(replies.pop(5)), 'a refused occurrence stays due'
            assert [reply[1] for reply in replies] == [expected] * 999 + ['waiting', 'removed']
            assert retry(script.client.cmd, 'XLEN', 't') == 999


def schedules(cluster, *words):
    return json.loads(output(cluster, 'queue', 'schedules', '--json', '--timeout', '30s', *words))


def test_time_zones_come_from_tzdata():
    needs_raft('it sets the clock of a single node')
    if not os.path.exists('/usr/share/zoneinfo/Europe/Berlin'):
        raise Skip('tzdata is not installed')
    with Cluster(1, start=False) as cluster:
        clock = Faults(cluster.nodes[0])
        clock.set(wall_ms=utc('2024-03-30 12:00') - int(time.time() * 1000))
        cluster.start()
        wait_raised(cluster)
        command = 'queue', 'schedule', 't', 'night', '--cron', '30 2 * * *', '--interval', '50ms', '--tz'
        for zone in 'Europe/Berlim', 'Europe', 'localtime', 'UTC+1', 'Europe/../UTC', '':
            done = synaxis(cluster, *command, zone)
            assert done.returncode == 2 and 'unknown time zone' in done.stderr, done
        with background(cluster, *command, 'UTC', TZDIR=cluster.base) as bare:
            wait_for('UTC without tzdata', lambda: 'due at 2024-03-31T02:30:00Z' in bare.text())
            with background(cluster, *command, 'Europe/Berlin') as runner:
                assert bare.child.wait(30 * SLOW) == 1 and 'Install tzdata' in bare.text()
                wait_for('the skipped time', lambda: 'due at 2024-03-31T01:00:00Z' in runner.text())
                clock.set(wall_ms=utc('2024-10-27 12:00') - int(time.time() * 1000))
                wait_for('the repeated time', lambda: '2024-10-27T00:30:00Z t:' in runner.text())
                assert '2024-10-28T01:30:00Z' in output(cluster, 'queue', 'schedules')
                clock.set(wall_ms=utc('2024-10-01 12:00') - int(time.time() * 1000))
                wait_for('the warning', lambda: 'clock went back' in runner.text())


@traits(tier='extended')
def test_no_occurrence_is_repeated_when_runners_and_nodes_fail():
    with behind_gateways(0 if PBFT else 1, sharded=True) as (cluster, *gateways):
        gateway = cluster.nodes[-1] if PBFT else gateways[0]
        through = '--nodes', f'127.0.0.1:{gateway.resp}'
        direct = '--nodes', ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
        command = 'queue', 'schedule', 'jobs', 'often', '--every', '100ms', '--json'
        script = 'echo message $SYNAXIS_MESSAGE_ID $SYNAXIS_MESSAGE_HEADER_SCHEDULED_MS'
        with (background(cluster, *direct, *command) as first, background(cluster, *direct, *command) as second,
              background(cluster, *through, *command) as third, background(cluster, *through, 'queue', 'work', 'jobs', 'sh', '-c', script) as worker):
            def received():
                return dict(line.split()[1:] for line in worker.text().splitlines() if line.startswith('message '))
            wait_for('all runners', lambda: all('running' in runner.text() for runner in (first, second, third)), 60)
            for fault in first.kill, lambda: retry(gateway.client().cmd, 'FLUSHALL'), cluster.nodes[0].kill:
                fault()
                wanted = len(received()) + 4
                wait_for('further messages', lambda: len(received()) >= wanted, 60)
            assert [(row['topic'], row['name'], row['every_ms']) for row in schedules(cluster, *through)] == [('jobs', 'often', 100)]
            output(cluster, *through, 'queue', 'unschedule', 'jobs', 'often', '--timeout', '30s')
            assert second.child.wait(60 * SLOW) == third.child.wait(60 * SLOW) == 0
            times = list(received().values())
            assert len(set(times)) == len(times) and all(int(at) % 100 == 0 for at in times), times
        assert schedules(cluster, *through) == [] and synaxis(cluster, *through, 'queue', 'unschedule', 'jobs', 'often').returncode == 1


def check_delivery(cluster, topic, *options):
    with background(cluster, *options, 'queue', 'schedule', topic, 'often', 'hello', '--every', '100ms', '--priority', 2, '-H', 'to=ann') as runner:
        script = 'cat; echo "" $SYNAXIS_MESSAGE_HEADER_TO $SYNAXIS_MESSAGE_HEADER_SCHEDULE'
        wait_for('the runner', lambda: 'running' in runner.text())
        assert output(cluster, *options, 'queue', 'work', topic, '--count', 1, 'sh', '-c', script) == 'hello ann often\n'
        assert topic in [row['topic'] for row in schedules(cluster, *options)]
        runner.child.terminate()
        assert runner.child.wait(30 * SLOW) == 0


@traits(tier='extended')
def test_names_databases_and_users():
    with Cluster(1, {'GROUPS': '8'}, sharded=True) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        for topic in 'a', 'b', 'x{tag}y', 'a{b', 'a}b', 'a{}b':
            retry(client.cmd, 'QUEUE.CREATE', topic, 'PARTITIONS', 2)
            check_delivery(cluster, topic)
        check_delivery(cluster, 'a', '--db', 3)
        retry(client.cmd, 'ACL', 'SETUSER', 'shop', 'on', '>pw', '~shop:*', '+@all', '-@dangerous')
        login = '--user', 'shop', '--password', 'pw'
        check_delivery(cluster, 'shop:mail', *login)
        assert len(schedules(cluster, *login)) == 1 and 'NOPERM' in synaxis(cluster, *login, 'queue', 'unschedule', 'a', 'often').stderr
        retry(client.cmd, 'ACL', 'SETUSER', 'shop', '-queue.publish')
        assert 'NOPERM' in synaxis(cluster, *login, 'queue', 'schedule', 'shop:mail', 'rare', '--cron', '@yearly').stderr


@traits(tier='extended')
def test_queue_nodes_and_a_full_cache():
    needs_raft('it has nodes of several types')
    for types in ['queue_node'], ['queue_node', 'cache_node', 'lock_manager']:
        with Cluster(len(types), per_node={f'n{i + 1}': {'NODE_TYPE': kind} for i, kind in enumerate(types)}) as cluster:
            wait_raised(cluster)
            check_delivery(cluster, 'jobs')
    with Cluster(1, {'CACHE_MEMORY': '1mb'}) as cluster:
        wait_raised(cluster)
        client = cluster.nodes[0].client()
        expect_error('OOM', lambda: [retry(client.cmd, 'SET', key, 'x' * 50000) for key in range(5000)])
        check_delivery(cluster, 'jobs')


@traits(tier='extended')
def test_a_gateway_with_a_wrong_clock_publishes_nothing_early():
    needs_raft('it has a gateway')
    with behind_gateways() as (cluster, gateway):
        gateway.kill()
        Faults(gateway).set(wall_ms=1000 * HOUR)
        gateway.start()
        cluster.wait_ready([gateway])
        check_delivery(cluster, 'jobs', '--nodes', f'127.0.0.1:{gateway.resp}')
        assert abs(schedules(cluster)[0]['last_ms'] - time.time() * 1000) < HOUR
