"""All four client APIs limit, alter and pause a topic, and look up, postpone and cancel its messages."""
from harness import needs_raft, wait_for
from libraries.scenarios.drivers import LONG
from libraries.scenarios.stage import GROUP, on_every_api, play, steady_node
from queue_help import spread
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

VISIBILITY = 3_600_000  # A worker notices a cancellation within 10 s all the same.
COUNTS = 'ready', 'delayed', 'in_flight', 'dead', 'paused', 'concurrency', 'rate', 'per', 'limited'


def counts(stage):
    """Returns the counts that are not zero."""
    return {name: int(value) for name, value in zip(COUNTS, stage.queue('counts'), strict=True) if value != '0'}


def wait_for_state(stage, message, state):
    """Returns the message's deliveries, consumer, remaining time and reason."""
    return wait_for(f'{message} to be {state}', lambda: (fields := stage.queue('state', id=message))[0] == state and fields[1:])


def test_limits_and_pauses_hold_messages_back():
    @on_every_api
    def scenario(stage):
        stage.create('a', 'b', 'c', 'd', max_deliveries=1)
        stage.queue('limit', concurrency=1)
        stage.queue('limit', rate=1, per=LONG, burst=2)
        worker = stage.work(concurrency=3)
        first = worker.handler('a', 1)
        assert counts(stage) == {'ready': 3, 'in_flight': 1, 'concurrency': 1, 'rate': 1, 'per': LONG, 'limited': 1}
        first.end()
        worker.handler('b', 1).end()
        stage.wait_for_messages(ready=2)
        stage.queue('pause')
        stage.queue('limit', concurrency=0, rate=0)
        assert counts(stage) == {'ready': 2, 'paused': 1}
        stage.queue('resume')
        for handler in worker.handler(deliveries=1), worker.handler(deliveries=1):
            handler.end()
        worker.stop()
        stage.begin('limit', topic=stage.name).result('INVALID')
        stage.begin('limit', topic=stage.name, rate=200).result('INVALID')

        stage.rename()
        stage.raw.cmd('QUEUE.CREATE', stage.name, 'PARTITIONS', 6, *spread(stage.raw.cmd))
        stage.queue('limit', concurrency=12, split=1)
        assert counts(stage) == {'concurrency': 12}

        for command, *options in ('QUEUE.SEEK', 'BEGIN'), ('QUEUE.CONSUME', 'CONSUMER', 'idle', 'SHARED'):
            stage.rename()
            stage.queue('create', partitions=1)
            stage.raw.cmd(command, stage.name, 'GROUP', 'billing', *options)
            stage.begin('limit', topic=stage.name, concurrency=1).result('NOGROUP')
            stage.queue('limit', concurrency=1, group='workers')
            stage.queue('limit', concurrency=2)


def test_a_topic_is_spread_or_colocated():
    needs_raft('there is only one group')

    def scenario(stage):
        for option, other, placement in ('spread', 'colocate', 'spread'), ('colocate', 'spread', 'colocated'):
            stage.rename()
            stage.queue('create', max_deliveries=1, **{option: 1})
            stage.begin('create', topic=stage.name, max_deliveries=1, **{other: 1}).result('TOPICEXISTS')
            stage.queue('create', max_deliveries=2, update=1, **{option: 1})
            stage.begin('create', topic=stage.name, max_deliveries=3, update=1, **{other: 1}).result('ERR')
            info = stage.raw.cmd('QUEUE.INFO', stage.name)
            assert (info['placement'], info['max_deliver']) == (placement, 2)

    with steady_node(GROUPS='4') as (node, _):
        play(scenario, node)


def test_a_deployment_changes_the_options_of_its_topic():
    @on_every_api
    def scenario(stage):
        def options():
            info = stage.raw.cmd('QUEUE.INFO', stage.name)
            return info['max_deliver'], info['visibility_ms']

        stage.begin('alter', topic=stage.name, max_deliveries=2).result('NOTOPIC')
        stage.create(max_deliveries=2, update=1)
        refusal, = stage.begin('create', topic=stage.name, partitions=1, max_deliveries=3).result('TOPICEXISTS')
        assert ('ALTER' if stage.api == 'c' else 'update') in refusal
        stage.queue('create', max_deliveries=3, update=1)
        assert options() == (3, LONG)
        for layout in {'partitions': 2}, {'ordered': 1}:
            stage.begin('create', topic=stage.name, max_deliveries=4, update=1, **layout).status('ERR TOPICEXISTS')
        stage.queue('alter', visibility=5000)
        assert options() == (3, 5000)
        if stage.api != 'c':
            for longest in 240_000, 60_000:
                stage.queue('create', partitions=1, max_deliveries=3, visibility=5000, backoff=30_000, backoff_max=longest, update=1)
                assert stage.raw.cmd('QUEUE.INFO', stage.name)['backoff_max_ms'] == longest


def test_a_message_is_followed_through_its_states():
    @on_every_api
    def scenario(stage):
        postponed, retried, dead, done = stage.create('postponed', 'retried', 'dead', 'done', max_deliveries=2)
        assert wait_for_state(stage, done, 'ready') == ['0', '', '', '']
        wait_for_state(stage, f'{stage.name}:0:99', 'unknown')
        worker = stage.work()
        handler = worker.handler('postponed', 1)
        deliveries, consumer, remaining, _ = wait_for_state(stage, postponed, 'in_flight')
        assert deliveries == '1' and 'driver' in consumer and LONG / 2 < int(remaining) < 2 * LONG, (consumer, remaining)
        handler.end('postpone', delay=LONG)
        worker.handler('retried').end('retry', delay=LONG, reason='later')
        worker.handler('dead').end('dead', reason='no such town')
        worker.handler('done').end()
        wait_for_state(stage, done, 'finished')
        assert wait_for_state(stage, dead, 'dead') == ['1', '', '', 'no such town']
        later = stage.queue('batch', payloads=['later'] * 1100, delay=LONG)
        for state, expected in {'delayed': [postponed, *later], 'retrying': [retried], 'dead': [dead], 'in_flight': []}.items():
            assert stage.queue('scan', state=state) == expected, state
        worker.stop()


def test_postponing_uses_up_no_delivery():
    @on_every_api
    def scenario(stage):
        message, = stage.create('job', max_deliveries=1)
        worker = stage.work()
        for _ in range(3):
            worker.handler('job', 1).end('postpone', delay=1)
        worker.handler('job', 1).end('throw', reason='no such town')
        assert wait_for_state(stage, message, 'dead')[-1].endswith('no such town')
        assert stage.api == 'c' or '\n    at ' in stage.raw.cmd('QUEUE.DLQ', stage.name, *GROUP)[0]['reason']
        worker.stop()


def test_a_pause_ends_by_itself():
    @on_every_api
    def scenario(stage):
        stage.create('job')
        stage.raw.cmd('QUEUE.SEEK', stage.name, *GROUP, 'BEGIN')
        stage.queue('pause', duration=LONG)
        assert LONG / 2 < stage.lag()['pause_remaining_ms'] <= LONG
        stage.queue('resume')
        stage.queue('pause', duration=50)
        wait_for('the end of the pause', lambda: counts(stage) == {'ready': 1})


def test_a_failed_job_shows_its_error_and_is_promoted():
    @on_every_api
    def scenario(stage):
        message, = stage.create('job', backoff=LONG)
        worker = stage.work()
        for number, (how, options) in enumerate((('throw', {}), ('retry', {'delay': LONG})), 1):
            worker.handler('job', number).end(how, reason=f'error {number}', **options)
            assert wait_for_state(stage, message, 'retrying')[-1].endswith(f'error {number}')
            assert stage.queue('promote', ids=[message]) == ['1']
        worker.handler('job', 3).end()
        worker.stop()


def test_nx_refuses_a_used_id_but_not_a_retry():
    @on_every_api
    def scenario(stage):
        for command, function, payload in (('QUEUE.PUBLISH', 'publish', {'payload': 'a'}), ('QUEUE.PUBLISHBATCH', 'batch', {'payloads': ['a', 'b']})):
            stage.rename()
            stage.create()
            reply = stage.relay.hold_reply(command)
            call = stage.begin(function, topic=stage.name, id='first', nx=1, **payload)
            reply.lose()
            assert call.result() == stage.stored('id')
            stage.begin(function, topic=stage.name, id='first', nx=1, **payload).result('DUPLICATE')
            stage.begin(function, topic=stage.name, nx=1, **payload).result('INVALID')
        stage.begin('batch', topic=stage.name, id='first', nx=1, payloads=['a', 'b', 'c']).result('UNKNOWN')
        assert stage.stored() == ['a', 'b', 'c']


def test_a_running_job_is_cancelled():
    @on_every_api
    def scenario(stage):
        message, _ = stage.create('cancelled', 'next')
        worker = stage.work(visibility=VISIBILITY)
        handler = worker.handler('cancelled')
        assert stage.queue('cancel', ids=[message]) == ['0']
        assert stage.queue('cancel', ids=[message], force=1) == ['1']
        handler.wait_cancelled()
        assert handler.lost()
        handler.commit(f'{stage.name}:done').result('STALERECEIPT')
        handler.end()
        worker.handler('next', 1).end()
        stage.wait_for_messages()
        worker.stop()
