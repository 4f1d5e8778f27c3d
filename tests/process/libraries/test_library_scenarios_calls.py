"""call() in blocking Python, asyncio and Node.js: its results, errors and access rules. See also test_call_failover.py."""
import pathlib
import re
import subprocess

from harness import BINARY, ROOT
from libraries.scenarios.drivers import APIS, LONG, PATIENCE, Driver
from libraries.scenarios.stage import GROUP, happens, play, steady_node
from support.c_client import addresses
from support.python_client_help import in_background
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

CALLERS = [api for api in APIS if api != 'c']


def on_every_caller(scenario):
    with steady_node() as (node, _):
        play(scenario, node, apis=CALLERS)


def call(stage, payload='job', **options):
    return stage.begin('call', topic=stage.name, payload=payload, **{'timeout': LONG, **options})


def test_a_call_returns_the_result_or_the_final_error():
    @on_every_caller
    def scenario(stage):
        stage.create(max_deliveries=2)
        worker = stage.work()
        for returns, status, expected in [('json:null', 'OK', 'null'), ('bytes:', 'OK', ''), (f'size:{1 << 20}', 'OK', 'x' * (1 << 20)),
                                          (f'size:{(1 << 20) + 1}', 'BADRESULT', ''), ('cyclic:', 'BADRESULT', '')]:
            pending = call(stage, returns)
            worker.handler(returns, 1).end(returns=returns)
            assert pending.result(status)[-1] == expected or status != 'OK', returns
        for how, status, expected in ('return', 'OK', '7'), ('throw', 'DEAD', 'second'), ('dead', 'DEAD', 'second'):
            pending = call(stage, how)
            worker.handler(how, 1).end('postpone', delay=1)
            worker.handler(how, 1).end('throw', reason='first')
            worker.handler(how, 2).end(how, reason='second', returns='json:7')
            assert expected in pending.result(status)[-1]
        stage.wait_for_messages(dead=2)
        worker.stop()


def test_a_call_ends_although_no_worker_answers():
    @on_every_caller
    def scenario(stage):
        stage.create(max_deliveries=1)
        # The rival settles messages as a worker of an earlier release does.
        acknowledged = call(stage)
        stage.raw.cmd('QUEUE.ACK', stage.name, *GROUP, stage.take()['receipt'])
        crashed = call(stage)
        stage.raw.cmd('QUEUE.EXTEND', stage.name, *GROUP, stage.take()['receipt'], 10)
        cancelled = call(stage)
        stage.queue('cancel', ids=[stage.take()['id']], force=1)
        acknowledged.result('NORESULT')
        crashed.result('DEAD')
        cancelled.result('NORESULT')
        deleted = call(stage)
        stage.take()
        stage.raw.cmd('QUEUE.DELETE', stage.name)
        deleted.result('NORESULT')

        for timeout in stage.attempts('a timeout after the publish'):
            stage.create()
            if call(stage, timeout=timeout).status('TIMEOUT UNKNOWN UNAVAILABLE') == 'TIMEOUT' and stage.stored() == ['job']:
                break


def test_a_call_waits_for_a_handler_that_has_committed():
    @on_every_caller
    def scenario(stage):
        stage.create()
        worker, running = stage.work(concurrency=2), []
        for how, status in ('return', 'OK'), ('throw', 'FAILED'):
            pending, handler = call(stage, how), worker.handler(how)
            assert len(handler.commit(f'{stage.name}:done').result()) == 2
            running.append((how, status, pending, handler))
        stage.wait_for_messages(in_flight=2)
        for how, status, pending, handler in running:
            handler.end(how, returns='bytes:late', reason='late')
            assert 'late' in pending.result(status)[-1]
        worker.stop()


def test_a_call_outlasts_lost_replies():
    @on_every_caller
    def scenario(stage):
        stage.create()
        worker = stage.work()
        call(stage, 'first')
        worker.handler('first').end()
        stage.wait_for_messages()
        for command in 'QUEUE.PUBLISH', 'QUEUE.ACK', 'QUEUE.WAIT':
            # A held reply also holds up the later ones on its connection, so it is lost as soon as it arrives.
            loss, pending = in_background(stage.relay.hold_reply(command).lose), call(stage, command)
            worker.handler(command, 1).end(returns=f'bytes:{command}')
            loss.result()
            assert pending.result() == ['bytes', command]
            stage.wait_for_messages()
        worker.stop()


def test_a_handler_that_has_committed_keeps_its_message_until_it_ends_or_overruns():
    @on_every_caller
    def scenario(stage):
        for visibility in stage.attempts('an extension after a commit'):
            stage.create(max_deliveries=1)
            worker = stage.work(visibility=visibility)
            call(stage)
            if worker.handler('job').commit(f'{stage.name}:done').status('OK STALERECEIPT UNKNOWN') == 'OK':
                goal = len(stage.relay.sent('QUEUE.EXTEND')) + 2  # One may have been under way.
                if happens(lambda: len(stage.relay.sent('QUEUE.EXTEND')) >= goal, 2 * visibility):
                    break

        for time_limit in stage.attempts('a commit within the time limit'):
            stage.create(max_deliveries=1)
            worker, pending = stage.work(time_limit=time_limit), call(stage)
            if worker.handler('job').commit(f'{stage.name}:done').status('OK STALERECEIPT UNKNOWN') == 'OK':
                assert 'time limit' in pending.result('FAILED')[-1]
                break
        stage.kill()


def test_a_handler_answers_whoever_has_asked_for_an_outcome():
    @on_every_caller
    def scenario(stage):
        stage.create()
        worker = stage.work()
        for options, state, result, kind in ((('OUTCOME', LONG), 'succeeded', '{"a":1}', 'json'), ((), 'finished', None, None)):
            message = stage.raw.cmd('QUEUE.PUBLISH', stage.name, 'job', *options)
            worker.handler('job', 1).end(returns='json:{"a":1}')
            ended, = stage.raw.cmd('QUEUE.WAIT', 0, stage.name, message)
            assert (ended['state'], ended['result'], ended['result_type']) == (state, result, kind)
        worker.stop()
        has_result = {words[3]: 'RESULT' in words for words in stage.relay.sent('QUEUE.ACK')}  # A worker that stops may repeat one.
        assert [*has_result.values()] == [True, False] and not stage.relay.sent('MULTI'), stage.relay.sent('QUEUE.ACK')


def test_a_call_needs_the_rules_of_the_manual():
    def scenario(stage):
        def log_in(driver, role):
            driver.connect(f'redis://{role}:secret@{addresses(stage.relay)}')

        stage.name = f'render{CALLERS.index(stage.api)}'
        stage.create()
        log_in(stage, 'producer')
        call(stage).result('DENIED')
        assert stage.stored() == []
        log_in(stage, 'caller')
        with Driver(stage.api) as consumer:
            log_in(consumer, 'consumer')
            worker, pending = consumer.begin('work', topic=stage.name), call(stage)
            worker.handler('job', 1).end()
            pending.result()
            worker.stop()

    manual = pathlib.Path(ROOT, 'docs/queues.md').read_text('utf-8')
    roles = re.findall(r'synaxis user add \w+ render --role (\w+)$', manual, re.MULTILINE)
    assert roles == ['caller', 'consumer'], f'docs/queues.md has other commands for adding users: {roles}'
    with steady_node() as (node, _):
        for role in *roles, 'producer':  # The APIs share the users, because passwords are slow to hash.
            subprocess.run([BINARY, 'user', 'add', role, 'render?', '--role', role, '--nodes', addresses(node)],
                           input=b'secret', check=True, timeout=PATIENCE)
        play(scenario, node, apis=CALLERS)
