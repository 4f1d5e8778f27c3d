"""The features that all four client APIs have. scenarios/__init__.py explains how a scenario reaches them."""
from harness import expect_error, wait_for
from libraries.scenarios.drivers import LONG
from libraries.scenarios.stage import on_every_api, play, steady_node
from support.c_client import addresses
from traits import traits

TRAITS = traits(tier='extended', pbft=True)


def test_locks_and_semaphores_admit_only_their_number_of_holders():
    @on_every_api
    def scenario(stage):
        for options in {}, {'permits': 3}:
            held = [stage.lock(**options).granted() for _ in range(options.get('permits', 1))]
            for wait in 0, 20:
                stage.lock(wait=wait, **options).result('LOCKED')
            waiting = stage.lock(**options)
            stage.wait_for_waiters(1)
            held[0].release()
            assert waiting.granted().token > held[-1].token
            held = [*held[1:], waiting]
            assert sorted(stage.holders()) == [lock.token for lock in held]
            for lock in held:
                assert not lock.lost()
                lock.release()
            assert stage.holders() == []


def test_an_election_is_observed():
    @on_every_api
    def scenario(stage):
        assert stage.call('leader', name=stage.name) == []
        first = stage.lock(value='db1:5432').granted()
        observer = stage.begin('observe', name=stage.name)
        assert observer.event() == stage.call('leader', name=stage.name) == [str(first.token), *stage.holders('owner'), 'db1:5432']
        second = stage.lock(value='db2:5432')
        stage.wait_for_waiters(1)
        first.release()
        assert second.granted().token > first.token
        assert observer.event() == [str(second.token), *stage.holders('owner'), 'db2:5432']
        second.release()
        assert observer.event() == []


def test_a_topic_is_created_and_its_messages_are_published_and_cancelled():
    @on_every_api
    def scenario(stage):
        stage.create(partitions=2, ordered=1, max_deliveries=7, backoff=250, backoff_max=9000, max_age=2 * LONG, retention_bytes=1 << 30)
        info = stage.raw.cmd('QUEUE.INFO', stage.name)
        assert info.items() >= {'partitions': 2, 'ordered': 'key', 'visibility_ms': LONG, 'max_deliver': 7, 'backoff_ms': 250,
                                'backoff_max_ms': 9000, 'max_age_ms': 2 * LONG, 'retention_bytes': 1 << 30}.items(), info
        stage.rename()
        [unwanted] = stage.create('unwanted')
        delayed = [stage.publish('later', delay=LONG), *stage.queue('batch', payloads=['x', 'y'], delay=LONG)]
        plain = stage.publish('plain', id='one', key='bob', header='oslo')
        assert stage.publish('plain', id='one', key='bob', header='oslo') == plain
        options = {'payloads': ['a', 'b'], 'id': 'two', 'key': 'ann', 'header': 'köln', 'priority': 3}
        batch = stage.queue('batch', **options)
        assert stage.queue('batch', **options) == batch
        assert stage.queue('cancel', ids=[unwanted]) == ['1']
        worker = stage.work()
        for expected in (batch[0], 'a', 'ann', 'köln'), (batch[1], 'b', 'ann', 'köln'), (plain, 'plain', 'bob', 'oslo'):
            handler = worker.handler(deliveries=1)
            assert (handler.id, handler.payload, handler.key, handler.header) == expected, vars(handler)
            handler.end()
        assert stage.queue('cancel', ids=[unwanted, *delayed]) == ['3']
        stage.wait_for_messages()
        worker.stop()


def test_dead_letters_are_paged_and_discarded_by_id():
    @on_every_api
    def scenario(stage):
        stage.create()
        worker = stage.work()
        for payload in 'abc':
            stage.publish(payload)
            worker.handler(payload).end('dead', reason='no such town')
        stage.wait_for_messages(dead=3)
        first, second, third = stage.queue('dead_page')
        identity, cursor = second.split()
        assert stage.queue('discard', ids=[]) == ['0']
        assert stage.queue('discard', ids=[identity]) == ['1']
        assert stage.queue('dead_page') == [first, third]
        assert stage.queue('dead_page', after=cursor) == [third]
        worker.stop()


def test_bad_handlers_make_dead_letters_which_are_redriven_and_discarded():
    @on_every_api
    def scenario(stage):
        stage.create(max_deliveries=2)
        worker, expected = stage.work(), []
        for how, deliveries in ('throw', 2), ('retry', 2), ('dead', 1), ('exit', 2):
            expected.append([stage.publish(how, key='ann'), 'ann', how, str(deliveries)])
            for delivery in range(deliveries):
                worker.handler(how, delivery + 1).end(how, reason='no such town', delay=1)
            stage.wait_for_messages(dead=len(expected))
        letters = [letter.split(' ', 4) for letter in stage.queue('dead_letters')]
        assert [letter[:4] for letter in letters] == expected, letters
        assert all('no such town' in letter[4] for letter in letters[:3]), letters
        assert len(stage.queue('dead_letters', count=3)) == 3
        assert stage.queue('redrive', ids=[]) == ['0']
        assert stage.queue('redrive', ids=[expected[2][0]]) == ['1']
        worker.handler('dead').end()
        assert stage.queue('redrive') == ['3']
        for _ in range(3):
            worker.handler().end('dead', reason='again')
        stage.wait_for_messages(dead=3)
        assert stage.queue('discard') == ['3']
        assert stage.queue('dead_letters') == []
        worker.stop()


def test_a_handler_retries_after_its_own_delay_and_commits():
    @on_every_api
    def scenario(stage):
        stage.create('job', backoff=LONG, backoff_max=LONG)
        worker = stage.work()
        worker.handler('job', 1).end('retry', delay=50, reason='soon')
        handler = worker.handler('job', 2)
        stage.raw.cmd('HSET', f'{stage.name}:done', 'other', 1)
        assert handler.commit(f'{stage.name}:done').result() == ['1', '2']
        stage.wait_for_messages()
        handler.end()
        worker.stop()
        [nack] = stage.relay.sent('QUEUE.NACK')
        assert nack[nack.index('DELAY') + 1] == '50', nack


def test_a_schedule_publishes_until_it_is_removed():
    @on_every_api
    def scenario(stage):
        stage.create()
        stage.begin('schedule', topic=stage.name, name='bad', cron='0 6 * * *', tz='Europe/Nowhere').result('INVALID')
        stage.queue('schedule', name='often', every=200, payload='tick', header='oslo')
        messages = stage.take(), stage.take()
        assert {(message['payload'], message['headers']['to']) for message in messages} == {('tick', 'oslo')}, messages
        assert int(messages[0]['headers']['scheduled_ms']) < int(messages[1]['headers']['scheduled_ms']), messages
        stage.queue('schedule', name='daily', cron='0 6 * * *', tz='Asia/Kathmandu')

        def next_times():
            return {name: int(time) for name, time in map(str.split, stage.queue('schedules'))}
        # 06:00 in Kathmandu is 00:15 UTC.
        assert wait_for('the next occurrence', lambda: next_times()['daily']) % 86_400_000 == 15 * 60_000
        assert sorted(next_times()) == ['daily', 'often']
        assert [stage.queue('unschedule', name='often') for _ in range(2)] == [['1'], ['0']]
        assert list(next_times()) == ['daily']


def test_a_client_has_a_name_and_the_password_of_its_url():
    def scenario(stage):
        nodes = addresses(stage.node, stage.relay)
        for url, status in (f'redis://:hunter2@{nodes}', 'DENIED'), (f'redis://:hunter2@{nodes}/none', 'INVALID'):
            assert 'hunter2' not in str(stage.begin('connect', nodes=url).result(status))
        stage.connect(f'redis://:hunter2@{nodes}', password='p@ss,w/rd')
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>own', '~*', '+@all')
        for user, login in ('default', ':p%40ss%2Cw%2Frd'), (stage.api, f'{stage.api}:own'):
            stage.rename()
            stage.connect(f'redis://{login}@{nodes}/3', client_name=stage.name)
            stage.call('set', key=stage.name, value='v')
            connections = [set(line.split()) for line in stage.raw.cmd('CLIENT', 'LIST').splitlines()]
            assert any({f'name={stage.name}', f'user={user}', 'db=3'} <= fields for fields in connections), connections

    with steady_node(REQUIREPASS='p@ss,w/rd') as (node, _):
        play(scenario, node, connect=False, env={'SYNAXIS_PASSWORD': 'outranked'})


def test_a_full_cache_returns_the_loaded_value():
    def scenario(stage):
        assert stage.call('fill', key='cached', value='loaded') == ['stored']
        assert stage.call('fill', key=stage.name, value='loaded') == ['loaded']
        stage.begin('set', key=stage.name, value='v').result('OOM')
        assert stage.raw.cmd('GET', stage.name) is None

    with steady_node() as (node, raw):
        raw.cmd('SET', 'cached', 'stored')
        raw.cmd('CONFIG', 'SET', 'maxmemory', 1)
        expect_error('OOM', raw.cmd, 'CACHE.LEASE', 'missing')
        play(scenario, node)
