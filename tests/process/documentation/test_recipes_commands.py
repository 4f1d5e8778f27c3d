"""Runs imports, exports and short commands interrupted, twice at once and through restarts (tests/recipes.md)."""
import json
import signal
import sqlite3

from harness import SLOW, expect_error, wait_for
from migration.test_import_follow import AT_ONCE, Follower
from resp import Client
from streams_compare import Redis
from support.import_support import assert_same, pipeline
from support.imports import servers
from support.recipes import finish, help_example, manual, rolling_restart, shell
from traits import traits

TRAITS = traits(tier='full')

JOBS = [command for number in range(300) for command in (('RPUSH', 'jobs', number), ('INCR', 'count'))]


def test_a_drain_says_what_it_has_left():
    with shell() as sh:
        sh.send('QUEUE.CREATE', 'orders')
        sh.run('seq -f %g,x 50 | synaxis queue publish orders --key-sep ,')
        sh.send('QUEUE.CONSUME', 'orders', 'GROUP', 'billing', 'CONSUMER', 'killed', 'VISIBILITY', 600_000)
        drain = 'synaxis queue consume orders --group billing --block 0 >/dev/null'
        warning = sh.run(drain)
        left = sh.send('QUEUE.LAG', 'orders', 'GROUP', 'billing')['ready']
        assert f' {left} of the messages are still unread' in warning or left == 0, warning  # The member may have timed out.
        sh.send('QUEUE.PURGE', 'orders')
        assert sh.run(drain) == ''
        sh.send('QUEUE.CREATE', 'jobs', 'MAXDELIVER', 1)
        sh.send('QUEUE.PUBLISHBATCH', 'jobs', 3, 'bad', 'bad', 'good')
        assert ' 2 of the runs failed' in sh.run('synaxis queue work jobs --count 3 -- grep -q good').splitlines()[-1]


def test_a_killed_follower_starts_over_through_a_rolling_restart():
    with servers(*AT_ONCE, nodes=3) as (redis, cluster, old, _):
        pipeline(old, JOBS)
        with Follower(redis.port, cluster) as killed:
            pipeline(old, JOBS)
            killed.child.kill()
        with Follower(redis.port, cluster, '--delete') as follower:
            rolling_restart(cluster, lambda: pipeline(old, JOBS))
            follower.cut_over()
        with cluster.all[0].client() as new:
            assert_same(old, new)


def test_two_followers_do_not_apply_a_write_twice():
    for keys, options, sharded in (([], [], False), (JOBS, ['--delete'], True)):
        with servers(*AT_ONCE, sharded=sharded, env={'GROUPS': '5'}) as (redis, cluster, old, new):
            pipeline(old, keys)
            with Follower(redis.port, cluster) as first, Follower(redis.port, cluster, *options) as second:
                pipeline(old, JOBS)
                assert 'another import runs' in first.wait_to_end(1)
                second.cut_over()
            assert_same(old, new)


def test_interrupted_and_concurrent_copies_succeed_only_when_complete():
    with shell() as sh, Redis() as redis, Client(redis.port) as old, sh.cluster.all[0].client() as new:
        pipeline(old, [('RPUSH', f'list:{number}', *range(2 if number % 500 else 20_000)) for number in range(3000)])
        for verb, target in (('import', new), ('export', old)):
            copy = f'exec synaxis {verb} redis://127.0.0.1:{redis.port} --delete'
            for interrupted in (True, False):
                target.cmd('FLUSHALL')
                runs = [sh.start(copy) for _ in range(1 if interrupted else 2)]
                if interrupted:
                    wait_for('the first keys', lambda target=target: target.cmd('DBSIZE'))
                    runs[0].child.terminate()
                if 0 not in [run.child.wait(90 * SLOW) for run in runs]:
                    sh.run(copy)
                assert '3000 verified' in sh.run(f'{copy} --check')


def test_permits_sessions_and_observers_go_through_a_rolling_restart():
    with shell(3) as sh:
        sh.script('encode.sh', 'echo $RUN >>started; sleep 600; exit 1')
        encode = help_example('lock run', '--permits').replace(' -- ', ' --ttl 60s -- ')
        runs = [sh.start(f'RUN={number} exec {encode}') for number in range(4)]
        session = sh.run(help_example('session create').replace('30s', '10m')).strip()
        keepalive, end = (help_example(f'session {verb}').replace('42', session) for verb in ('keepalive', 'end'))
        token = sh.send('LOCK.ACQUIRE', 'primary', 'EXCLUSIVE', 'SESSION', session)['token']
        observe = help_example('lock observe', '--changed').replace('4711', str(token))
        interrupted, observer = (sh.start(f'exec {observe} --timeout 30s') for _ in range(2))
        wait_for('three holders', lambda: len(sh.lines('started')) == 3)
        renewals = []
        rolling_restart(sh.cluster, lambda: renewals.append(sh.start(f'{keepalive} --timeout 30s')))
        for run in renewals:
            finish(run)
        assert len(sh.lines('started')) == 3 and all(run.child.poll() is None for run in (*runs, observer))
        for run in (interrupted, runs[int(sh.lines('started')[0])]):
            run.child.send_signal(signal.SIGTERM)
            finish(run, succeeds=False)
        wait_for('the fourth holder', lambda: len(sh.lines('started')) == 4)
        sh.run(end)
        assert json.loads(finish(observer).splitlines()[-1])['token'] == '0'
        sh.run(keepalive, succeeds=False)


def test_the_sql_fence_refuses_only_earlier_holders():
    database = sqlite3.connect(':memory:')
    database.executescript('CREATE TABLE report (id, text); INSERT INTO report (id) VALUES (7)')
    database.execute(manual('docs/locks.md', 'token BIGINT'))
    update = manual('docs/locks.md', 'UPDATE report')
    assert [database.execute(update, {'text': '', 'token': token}).rowcount for token in (9, 9, 10, 9)] == [1, 1, 1, 0]
    database.close()


def test_deleting_a_nodes_keys_spares_others_and_reports_a_failure():
    with shell() as sh, Redis() as redis, Client(redis.port) as client:
        pipeline(client, [('SET', f'synaxis:{{{node}}}:{number}', 1) for node in ('n1', 'n10') for number in range(1000)])
        recipe = manual('docs/recovery.md', 'UNLINK').replace('redis-cli', f'redis-cli -p {redis.port}')
        for refused in ('scan', 'unlink'):
            client.cmd('ACL', 'SETUSER', 'default', '+@all', f'-{refused}')
            sh.run(recipe, succeeds=False)
        client.cmd('ACL', 'SETUSER', 'default', '+@all')
        sh.run(f'redis-cli() {{ echo "synaxis:{{n1}}:0"; false; }}; {recipe}', succeeds=False)  # The scan ends early.
        sh.run(recipe)
        assert client.cmd('DBSIZE') == 1000 and not client.cmd('KEYS', 'synaxis:{n1}*')


def test_deletions_that_succeed_during_a_rolling_restart_have_taken_effect():
    steps = [  # These are a preparation, a deletion, and a check of its effect.
        ('s cache set $n 1', 's cache del $n', 's cache get $n; [ $? = 6 ]'),
        ('seq 200 | s queue publish $n', 's queue purge $n --yes', '[ -z "$(s queue tail $n)" ]'),
        ('seq 200 | s queue publish $n', 's queue delete $n --yes', '! s queue info $n'),
        ('s queue create $n --partitions 1 && s queue publish $n x', 's queue cancel $n $n:0:0', '[ -z "$(s queue tail $n)" ]'),
        ('seq 200 | s queue publish $n', 's queue seek $n END --group g --yes', '[ -z "$(s queue consume $n --group g --block 0)" ]'),
        ('s queue create $n && s queue seek $n END --group gone --yes', 's queue forget $n --group gone --yes', '! s queue info $n --json | grep gone'),
    ]
    with shell(3) as sh:
        sh.script('bin/s', 'exec synaxis "$@" --timeout 30s')
        runs = [sh.start(f'''for ((i = 0; ; i++)); do
                n=t{number}-$i
                if {prepare}; then
                    {delete} &
                    if {delete} || wait $!; then {{ {check}; }} || exit 1; echo checked; [ -e stop ] && exit 0; fi
                fi
                wait; s queue delete $n --yes; sleep 0.1
            done''') for number, (prepare, delete, check) in enumerate(steps)]
        wait_for('a round of each', lambda: all('checked' in run.text() for run in runs), 30)
        rolling_restart(sh.cluster)
        sh.run('touch stop')
        for run in runs:
            finish(run)


def test_a_fence_reset_can_be_repeated_and_survives_a_rolling_restart():
    with shell(3) as sh:
        token = sh.send('LOCK.ACQUIRE', 'nightly', 'EXCLUSIVE')['token']
        writes = [('SET', 'report', 'x', 'FENCE', 'nightly'), ('QUEUE.PUBLISH', 'orders', 'x', 'KEY', 'k', 'FENCE', 'nightly')]
        for write in writes:
            sh.send(*write, 10 ** 12)
        for line in manual('docs/recovery.md', 'CACHE.RESETFENCE').replace('4711', str(token)).splitlines() * 2:
            sh.send(*line.split('#')[0].split())
        rolling_restart(sh.cluster)
        for write in writes:
            expect_error('FENCED', sh.send, *write, token - 1)
            sh.send(*write, token)


def test_a_verified_lock_goes_through_a_rolling_restart():
    with shell(4, pbft=True) as sh:
        sh.script('backup.sh', 'echo >>started; read; exit $CODE')
        recipe = next(line for line in manual('docs/pbft.md', 'lock run --verify').splitlines() if 'lock run' in line)
        recipe = recipe.replace(' -- ', ' --ttl 60s -- ')
        holder = sh.start(f'CODE=0 {recipe}')
        wait_for('the holder', lambda: sh.lines('started'))
        waiter = sh.start(f'CODE=42 {recipe} </dev/null')
        rolling_restart(sh.cluster)
        assert len(sh.lines('started')) == 1
        holder.child.stdin.close()
        finish(holder)
        assert waiter.child.wait(90 * SLOW) == 42
