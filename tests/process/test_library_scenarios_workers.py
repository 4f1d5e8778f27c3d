"""Workers of all four client APIs, with handlers that are slow or hang, and processes that stop, pause or die."""
from c_client import addresses
from harness import wait_for
from scenarios.stage import GROUP, SHORT, happens, on_every_api


def test_a_hung_handler_does_not_block_its_key_beyond_the_time_limit():
    @on_every_api
    def scenario(stage):
        stage.create(ordered=1, visibility=SHORT, max_deliveries=1)
        stage.queue('batch', payloads=['hangs', 'next'], key='ann')
        worker = stage.work(time_limit=SHORT // 2)
        hung = worker.handler('hangs')
        worker.handler('next').end()
        assert stage.raw.cmd('QUEUE.DLQ', stage.name, *GROUP)[0]['payload'] == 'hangs'
        # The abandoned handler still runs, but it can do no harm.
        hung.wait_cancelled()
        assert hung.lost()
        hung.commit(f'{stage.name}:done').result('STALERECEIPT')
        assert stage.raw.cmd('EXISTS', f'{stage.name}:done') == 0
        hung.end()
        worker.stop()


def test_a_handler_that_returns_after_its_time_limit_has_failed():
    @on_every_api
    def scenario(stage):
        stage.create('slow', max_deliveries=3)
        worker = stage.work(time_limit=SHORT // 2)
        for delivery, how in enumerate(['return', 'dead', 'return'], 1):
            handler = worker.handler('slow', delivery)
            handler.wait_cancelled()
            assert handler.lost()
            handler.end(how, reason='late')
        stage.wait_for_messages(dead=1)
        worker.stop()


def test_a_handler_that_ignores_its_failed_commit_has_failed():
    @on_every_api
    def scenario(stage):
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>own', '~*', '+@all', '-hlen')
        stage.connect(f'redis://{stage.api}:own@{addresses(stage.relay)}')
        stage.create('job')
        worker = stage.work()
        handler = worker.handler('job', 1)
        handler.commit(f'{stage.name}:done').result('DENIED')
        handler.end()
        worker.handler('job', 2).end()
        worker.stop()
        assert stage.raw.cmd('EXISTS', f'{stage.name}:done') == 0


def test_all_of_many_dead_letters_are_redriven_and_discarded():
    count = 1100

    @on_every_api
    def scenario(stage):
        stage.create(max_deliveries=1)
        stage.queue('batch', payloads=['job'] * count)
        consume = 'QUEUE.CONSUME', stage.name, *GROUP, 'CONSUMER', 'rival', 'COUNT', 1000, 'VISIBILITY', 100, 'SHARED'
        for function in 'redrive', 'discard':
            wait_for('all deliveries to expire', lambda: not stage.raw.cmd(*consume) and stage.lag()['dead'] == count)
            assert stage.queue(function) == [str(count)]
        stage.wait_for_messages()


def test_a_worker_extends_by_the_visibility_of_the_topic():
    @on_every_api
    def scenario(stage):
        for visibility in stage.attempts("extensions by the topic's visibility timeout"):
            stage.create('slow', visibility=visibility)
            reply, handler = stage.relay.hold_reply('QUEUE.EXTEND'), stage.work().handler('slow')
            if happens(reply.arrived.is_set, visibility):
                reply.lose()
                kept = not happens(handler.lost, 1.5 * visibility) and stage.lag()['in_flight'] == 1
                if kept and {words[-1] for words in stage.relay.sent('QUEUE.EXTEND') if words[0] == stage.name} == {str(visibility)}:
                    break
        assert not any('VISIBILITY' in words for words in stage.relay.sent('QUEUE.CONSUME'))
        stage.kill()
        assert stage.take()['deliveries'] == 2


def test_the_message_and_the_lock_of_a_killed_process_pass_on():
    @on_every_api
    def scenario(stage):
        stage.create('job')
        stage.work(visibility=SHORT).handler('job')
        lock = stage.lock(SHORT).granted()
        stage.kill()
        assert stage.take()['payload'] == 'job'
        with stage.rival() as token:
            assert token > lock.token


def test_a_worker_that_was_paused_or_cut_off_commits_nothing():
    @on_every_api
    def scenario(stage):
        for absence in stage.paused, stage.relay.partition:
            stage.rename()
            stage.create('job')
            worker = stage.work(visibility=SHORT)
            handler = worker.handler('job')
            with absence():
                receipt = stage.take()['receipt']
                if absence == stage.relay.partition:
                    wait_for('the loss to be read from the clock', handler.lost)
            handler.wait_cancelled()
            assert handler.lost()
            handler.commit(f'{stage.name}:done').result('STALERECEIPT')
            handler.end()
            assert stage.raw.cmd('EXISTS', f'{stage.name}:done') == 0
            assert stage.raw.cmd('QUEUE.ACK', stage.name, *GROUP, receipt) == 1
            stage.publish('next')
            worker.handler('next').end()


def test_a_worker_takes_only_what_it_can_run_and_finishes_that_when_it_stops():
    @on_every_api
    def scenario(stage):
        stage.create(*'abcde')
        worker = stage.work(concurrency=3)
        handlers = [worker.handler() for _ in range(3)]
        stage.wait_for_messages(in_flight=3, ready=2)
        worker.interrupt()
        for handler in handlers:
            assert worker.results.empty() and not handler.lost()
            handler.end()
        worker.result()
        stage.wait_for_messages(ready=2)
        wait_for('the worker to leave', lambda: not stage.members())


def test_a_worker_that_stops_returns_a_delivery_in_flight():
    @on_every_api
    def scenario(stage):
        for duration in stage.attempts('a returned message'):
            stage.create('unseen')
            reply, worker = stage.relay.hold_reply('QUEUE.CONSUME'), stage.work()
            reply.wait()
            worker.stop()
            if happens(lambda: stage.lag()['ready'] == 1, duration):
                break


def test_a_busy_worker_stays_a_member():
    @on_every_api
    def scenario(stage):
        stage.create('slow', visibility=20_000)
        worker = stage.work()
        handler = worker.handler('slow')
        # The server removes a silent consumer after MAXPOLL, which is 20 s here, plus at most its TTL of 10 s.
        assert not happens(lambda: not stage.members(), 32_000)
        handler.end()
        worker.stop()
        stage.wait_for_messages()
