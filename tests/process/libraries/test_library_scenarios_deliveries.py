"""In all four client APIs, a delivery fails only if its handler has failed or timed out."""
import contextlib
import time

from harness import wait_for
from libraries.scenarios.drivers import APIS, LONG
from libraries.scenarios.stage import GROUP, SHORT, happens, on_every_api, play, steady_node
from resp import RespError
from support.c_client import addresses
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

WITH_EXCEPTIONS = [api for api in APIS if api != 'c']


def start_long_job(stage):
    """Returns a worker that has a free slot, and its running handler. No message may fail."""
    stage.create('long', max_deliveries=1)
    worker = stage.work(concurrency=2)
    return worker, worker.handler('long', 1)


def finish(stage, handler):
    """Ends a handler with a commit, which shows that it has kept its message."""
    assert not handler.lost()
    handler.commit(f'{stage.name}:done').result()
    handler.end()


def test_a_stop_returns_an_unstarted_message_beside_a_long_job():
    @on_every_api
    def scenario(stage):
        worker, long = start_long_job(stage)
        reply = stage.relay.hold_reply('QUEUE.CONSUME')
        stage.publish('unstarted')
        reply.wait()
        worker.interrupt()
        message = stage.take()
        assert message['payload'] == 'unstarted' and worker.results.empty()
        finish(stage, long)
        worker.result()
        assert stage.raw.cmd('QUEUE.ACK', stage.name, *GROUP, message['receipt']) == 1
        stage.wait_for_messages()


def test_the_message_of_a_lost_reply_runs_beside_a_long_job():
    @on_every_api
    def scenario(stage):
        worker, long = start_long_job(stage)
        for payload in 'first', 'second':
            reply = stage.relay.hold_reply('QUEUE.CONSUME')
            stage.publish(payload)
            reply.lose()
            finish(stage, worker.handler(payload))
        finish(stage, long)
        worker.stop()
        stage.wait_for_messages()


def test_a_message_that_an_abandoned_request_takes_later_is_returned():
    @on_every_api
    def scenario(stage):
        for duration in stage.attempts('the return of a message that was taken after its consumer had left'):
            worker, long = start_long_job(stage)
            stage.publish('short')
            short, request = worker.handler('short'), stage.relay.hold_request('QUEUE.CONSUME')
            short.end()
            request.wait()
            stage.publish('other')
            other = worker.handler('other')
            wait_for('the name to leave', lambda: any(words[0] == stage.name for words in stage.relay.sent('QUEUE.LEAVE')))
            stage.publish('unstarted')
            request.deliver()
            if happens(lambda: stage.lag()['ready'] == 1, 3 * duration):
                break
        finish(stage, other)
        finish(stage, worker.handler('unstarted'))
        finish(stage, long)
        stage.wait_for_messages()


def sent(stage, command):
    """Returns the arguments of each such command for the stage's current topic."""
    return [words for words in stage.relay.sent(command) if words[0] == stage.name]


def lose_reports(stage):
    """A message whose handler has run stays in flight when its worker ends, although the report has failed."""
    def assert_in_flight(command):
        assert stage.raw.cmd('QUEUE.ACK', stage.name, *GROUP, sent(stage, command)[0][3]) == 1

    stage.create('succeeds', max_deliveries=1)
    worker = stage.work()
    with stage.relay.refusing('QUEUE.ACK', 'FULL the report does not arrive'):
        worker.handler('succeeds', 1).end()
        worker.stop()
    assert_in_flight('QUEUE.ACK')

    stage.rename()
    stage.create('fails', 'next', max_deliveries=1)
    worker = stage.work()
    with stage.relay.refusing('QUEUE.NACK', 'UNBLOCKED the report does not arrive'):  # A worker outlasts this error.
        worker.handler('fails', 1).end('throw', reason='no')
        worker.handler('next', 1).end()
        worker.stop()
    assert_in_flight('QUEUE.NACK')


def test_a_message_whose_report_has_failed_is_not_returned():
    on_every_api(lose_reports)


def fail_after_a_loss(stage, how, max_deliveries):
    """Lets a handler fail on a delivery that only the worker's clock has lost, and returns that delivery's number."""
    for visibility in stage.attempts('a loss while the server keeps the delivery'):
        stage.create('job', visibility=visibility, max_deliveries=max_deliveries, ordered=int(max_deliveries == 1))
        is_kept = False
        with stage.relay.refusing('QUEUE.EXTEND', 'NOQUORUM the extension does not arrive'):
            worker = stage.work()
            handler = worker.handler('job')
            if happens(lambda: sent(stage, 'QUEUE.EXTEND'), visibility):
                with contextlib.suppress(RespError):
                    stage.raw.cmd('QUEUE.EXTEND', stage.name, *GROUP, sent(stage, 'QUEUE.EXTEND')[0][-2], LONG)
                    is_kept = True
            handler.wait_cancelled()
        worker.interrupt()
        handler.end(how, reason='no', delay=1)
        worker.result()
        if is_kept:
            break
    return handler.deliveries


def test_a_failure_after_a_loss_by_the_clock_counts_only_if_it_is_deliberate_or_the_only_delivery():
    @on_every_api
    def scenario(stage):
        for how, counted in ('throw', 0), ('retry', 1):
            number = fail_after_a_loss(stage, how, max_deliveries=5)
            assert stage.take()['deliveries'] == number + counted
        fail_after_a_loss(stage, 'throw', max_deliveries=1)
        stage.wait_for_messages(dead=1)


def test_a_handler_that_returns_after_it_has_seen_the_loss_is_not_acknowledged():
    @on_every_api
    def scenario(stage):
        number = fail_after_a_loss(stage, 'return', max_deliveries=5)
        stage.wait_for_messages(ready=1, waiting=1)
        assert stage.take()['deliveries'] == number


def test_a_handler_that_ends_after_its_delivery_has_timed_out_is_acknowledged():
    def scenario(stage):
        for commits in False, True:
            stage.rename()
            stage.create('job', max_deliveries=1)
            worker = stage.work(visibility=SHORT)
            handler = worker.handler('job', 1)
            with stage.relay.partition():
                stage.wait_for_messages(dead=1)
            wait_for('the refused extension', lambda: stage.relay.refusals('QUEUE.EXTEND', stage.name))
            if commits:
                handler.commit(f'{stage.name}:done').result()
            handler.end()
            stage.wait_for_messages()
            worker.stop()

    with steady_node() as (node, _):
        play(scenario, node, apis=[api for api in WITH_EXCEPTIONS if api != 'asyncio'])  # That API cancels such a handler.


def test_an_acknowledgement_outlasts_the_timeout_of_its_client():
    def scenario(stage):
        stage.create('job', max_deliveries=1)
        wait_for('a login', lambda: stage.begin('connect', nodes=addresses(stage.relay), timeout=SHORT).status('OK UNAVAILABLE') == 'OK')
        worker = stage.work()
        handler = worker.handler('job', 1)
        with stage.relay.refusing('QUEUE.ACK', 'NOQUORUM the acknowledgement does not arrive'):
            handler.end()
            wait_for('the timeout', lambda: any('does not arrive' in line for line in stage.call('logged')))
        stage.wait_for_messages()
        worker.stop()

    with steady_node() as (node, _):
        play(scenario, node, apis=WITH_EXCEPTIONS)


def test_an_outage_does_not_interrupt_a_job_that_no_other_worker_can_get():
    def outlasts_outage(stage, visibility, options):
        stage.create('job', visibility=visibility, max_deliveries=1)
        with stage.relay.refusing('QUEUE.EXTEND', 'NOQUORUM the extension does not arrive'):
            worker = stage.work(**options)
            if not happens(lambda: sent(stage, 'QUEUE.EXTEND') and worker.events.qsize(), 2 * visibility):
                return False
            try:  # A server that has been down keeps the delivery too.
                stage.raw.cmd('QUEUE.EXTEND', stage.name, *GROUP, sent(stage, 'QUEUE.EXTEND')[0][-2], LONG)
            except RespError:
                return False
            handler = worker.handler('job')
            if happens(handler.lost, visibility) or handler.lost():
                return False
            handler.end()
            stage.wait_for_messages()
        return True

    @on_every_api
    def scenario(stage):
        for is_given in False, True:
            for visibility in stage.attempts('a job that outlasts its visibility timeout without extensions'):
                if outlasts_outage(stage, visibility, {'visibility': visibility} if is_given else {}):
                    break
        stage.kill()


@traits(tier='full')
def test_extensions_get_more_time_on_a_slow_link():
    """Each extension takes longer than it may on a fast link, but is confirmed before the visibility timeout."""
    def scenario(stage):
        delays = {'HELLO': 500}
        stage.relay.before_request = lambda name: time.sleep(delays.get(name, 0) / 1000)
        stage.connect(addresses(stage.relay))
        for duration in stage.attempts('a job that keeps its message on a slow link'):
            visibility = 3000 + duration
            delays['QUEUE.EXTEND'] = min(visibility / 3, 3000) + 150
            stage.create('job', visibility=visibility)
            worker = stage.work()
            handler = worker.handler('job')
            if not happens(handler.lost, visibility + 200):
                break
            worker.interrupt()  # Its extensions would delay those of the next attempt.
            handler.end()
            worker.result()
        stage.kill()

    with steady_node() as (node, _):
        play(scenario, node, connect=False)


def test_a_worker_excuses_the_loss_of_a_message_only_once():
    @on_every_api
    def scenario(stage):
        for visibility in stage.attempts('two losses while the server keeps the deliveries'):
            stage.create('job', visibility=visibility, max_deliveries=5)
            numbers, extended = [], set()

            def unextended():
                return {words[-2] for words in sent(stage, 'QUEUE.EXTEND')} - extended

            with stage.relay.refusing('QUEUE.EXTEND', 'NOQUORUM the extension does not arrive'):
                worker = stage.work()
                for is_last in False, True:
                    handler = worker.handler('job')
                    if happens(unextended, visibility):
                        with contextlib.suppress(RespError):
                            stage.raw.cmd('QUEUE.EXTEND', stage.name, *GROUP, receipt := unextended().pop(), LONG)
                            numbers.append(handler.deliveries)
                        extended.add(receipt)
                    handler.wait_cancelled()
                    if is_last:
                        worker.interrupt()
                    handler.end('throw', reason='no')
            worker.result()
            if len(numbers) == 2:
                break
        assert numbers[0] == numbers[1] == stage.take()['deliveries'] - 1


def fail_at_a_rival(stage):
    stage.publish('last')
    stage.raw.cmd('QUEUE.NACK', stage.name, *GROUP, stage.take()['receipt'])


def run_last_delivery(stage, alone, **options):
    """Runs the second and last delivery of a message, and checks whether it keeps another message out."""
    worker = stage.work(concurrency=2, **options)
    last = worker.handler('last', 2)
    stage.publish('other')
    if alone:
        stage.wait_for_messages(in_flight=1, ready=1)
        assert not happens(worker.events.qsize, 300)
    else:
        worker.handler('other').end()
        assert not stage.relay.sent('QUEUE.LEAVE'), 'the worker has withdrawn a request'
    last.end()
    if alone:
        worker.handler('other').end()
    stage.wait_for_messages()
    worker.stop()


def test_a_failure_at_another_worker_does_not_lead_to_a_run_alone():
    @on_every_api
    def scenario(stage):
        stage.create(max_deliveries=2)
        fail_at_a_rival(stage)
        run_last_delivery(stage, alone=False)


def test_a_timeout_leads_to_a_run_alone_unless_that_is_turned_off():
    @on_every_api
    def scenario(stage):
        for isolate in 0, 1:
            stage.rename()
            stage.create(max_deliveries=2)
            stage.time_out('last', 1)()
            run_last_delivery(stage, alone=isolate, isolate=isolate)


def test_every_sign_of_a_loss_appears_without_the_server_and_stays():
    @on_every_api
    def scenario(stage):
        def extensions():
            return [words for words in stage.relay.sent('QUEUE.EXTEND') if words[0] == stage.name]

        for visibility in stage.attempts('an extension that the server accepts after the loss'):
            stage.create('job', visibility=visibility, max_deliveries=1, ordered=1)
            handler = stage.work().handler('job')
            if not happens(extensions, visibility):
                continue
            with stage.relay.partition():
                # The server keeps the delivery, so only the worker's own clock can show the loss.
                with contextlib.suppress(RespError):
                    stage.raw.cmd('QUEUE.EXTEND', stage.name, *GROUP, extensions()[0][-2], LONG)
                handler.wait_cancelled()
                assert handler.lost()
            # An extension is sent only after the reply to the one before it has been processed.
            before = len(extensions())
            extended = happens(lambda before=before: len(extensions()) >= before + 3, 3 * visibility)
            assert handler.lost()
            if extended and stage.lag()['in_flight'] == 1:
                break
        stage.kill()


def test_many_extensions_travel_together():
    count = 40

    @on_every_api
    def scenario(stage):
        stage.create(visibility=6 * SHORT)
        stage.queue('batch', payloads=['job'] * count)
        with stage.relay.stalling('QUEUE.EXTEND'):
            worker = stage.work(concurrency=count)
            for _ in range(count):
                worker.handler()
            wait_for('a pipeline of extensions', lambda: stage.relay.longest_pipeline('QUEUE.EXTEND') >= count // 4, 40)
        stage.kill()


def test_a_hung_handler_is_retried_long_before_its_visibility_timeout():
    @on_every_api
    def scenario(stage):
        stage.create('hangs', max_deliveries=2)
        worker = stage.work(time_limit=SHORT // 4)
        hung = [worker.handler('hangs', delivery) for delivery in (1, 2)]
        stage.wait_for_messages(dead=1)
        [letter] = stage.raw.cmd('QUEUE.DLQ', stage.name, *GROUP)
        assert 'time limit' in letter['reason'], letter
        for handler in hung:
            assert handler.lost()
            handler.end()
        worker.stop()


def test_a_reason_includes_causes_and_inner_errors():
    def scenario(stage):
        stage.create('caused', 'grouped', max_deliveries=1)
        worker = stage.work()
        worker.handler('caused').end('throw', reason='cannot bill', cause='no such card')
        worker.handler('grouped').end('throw', reason='cannot bill', cause='no such card', beside='throw')
        stage.wait_for_messages(dead=2)
        reasons = {letter['payload']: letter['reason'] for letter in stage.raw.cmd('QUEUE.DLQ', stage.name, *GROUP)}
        assert all('cannot bill' in reason and 'no such card' in reason for reason in reasons.values()), reasons
        assert 'the other task' in reasons['grouped'], reasons
        worker.stop()

    with steady_node() as (node, _):
        play(scenario, node, apis=WITH_EXCEPTIONS)


def test_a_group_of_errors_counts_as_its_most_severe_member():
    def scenario(stage):
        stage.create('job')
        worker = stage.work()
        worker.handler('job', 1).end('postpone', delay=1, beside='nothing')
        worker.handler('job', 1).end('postpone', delay=LONG, beside='throw')
        worker.handler('job', 2).end('retry', delay=LONG, beside='dead')
        stage.wait_for_messages(dead=1)
        worker.stop()

    with steady_node() as (node, _):
        play(scenario, node, apis=WITH_EXCEPTIONS)
