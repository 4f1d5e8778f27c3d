"""Workers of all four client APIs, with handlers that are slow or hang, and processes that stop, pause or die."""
from harness import cluster_version, needs_raft, retry, wait_for
from libraries.scenarios.drivers import LONG, PATIENCE
from libraries.scenarios.stage import GROUP, SHORT, happens, on_every_api, play, steady_node
from queue_help import spread
from support.c_client import addresses
from traits import traits

TRAITS = traits(tier='extended', pbft=True)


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


def test_a_crash_in_a_last_delivery_takes_no_other_message_with_it():
    @on_every_api
    def scenario(stage):
        stage.create()
        for expire in [stage.time_out(payload, 4) for payload in 'abcd']:
            expire()
        wait_for('the deliveries to time out', lambda: stage.lag()['in_flight'] == 0)
        worker = stage.work(concurrency=8)
        worker.handler(deliveries=5).end()
        crashing = worker.handler(deliveries=5)
        assert stage.lag()['in_flight'] == 1
        stage.kill()
        for message in stage.take(), stage.take():
            assert message['deliveries'] >= 5 and message['id'] != crashing.id


def test_a_last_delivery_waits_for_running_handlers_and_holds_up_new_ones():
    @on_every_api
    def scenario(stage):
        stage.create()
        expire = stage.time_out('last', 4)
        stage.publish('running')
        worker = stage.work(concurrency=4)
        running = worker.handler('running')
        expire()
        wait_for('both deliveries to be extended', lambda: len({words[-2] for words in stage.relay.sent('QUEUE.EXTEND')}) == 2)
        assert worker.events.empty()
        running.end()
        last = worker.handler('last', 5)
        stage.publish('new')
        stage.wait_for_messages(in_flight=1, ready=1)
        last.end()
        worker.handler('new', 1).end()
        worker.stop()
        stage.wait_for_messages()


def test_the_delivery_before_the_last_runs_alone_too():
    @on_every_api
    def scenario(stage):
        stage.create()
        for expire in [stage.time_out(payload, 3) for payload in 'abc']:
            expire()
        wait_for('the deliveries to time out', lambda: stage.lag()['in_flight'] == 0)
        stage.work(concurrency=8).handler(deliveries=4)
        assert stage.lag()['in_flight'] == 1, stage.lag()
        stage.kill()


def test_a_last_delivery_is_not_held_beside_a_job_that_may_crash():
    @on_every_api
    def scenario(stage):
        stage.create()
        expire = stage.time_out('last', 4)
        stage.time_out('suspect', 1)()
        worker = stage.work(concurrency=2)
        suspect = worker.handler('suspect', 2)
        expire()
        wait_for('the message to be returned', lambda: stage.relay.sent('QUEUE.NACK'))
        suspect.end()
        worker.handler('last', 5).end()
        worker.stop()
        stage.wait_for_messages()


def test_a_last_delivery_does_not_wait_forever():
    @on_every_api
    def scenario(stage):
        for visibility in stage.attempts('a last delivery beside a handler that hangs'):
            stage.create()
            expire = stage.time_out('last', 4)
            stage.publish('hangs')
            worker = stage.work(concurrency=2, visibility=visibility)
            worker.handler('hangs')
            expire()
            if happens(worker.events.qsize, 2.5 * visibility) and worker.handler().payload == 'last':
                break
        stage.kill()


def test_a_job_that_fails_without_a_crash_does_not_pause_its_worker():
    @on_every_api
    def scenario(stage):
        stage.create('fails', max_deliveries=2)
        worker = stage.work(concurrency=2)
        worker.handler('fails', 1).end('throw', reason='no')
        last = worker.handler('fails', 2)
        stage.publish('other')
        worker.handler('other').end()
        last.end()
        worker.stop()


def test_a_commit_with_a_runaway_script_is_not_repeated() -> None:
    def scenario(stage):
        [message] = stage.create('job')
        worker, key = stage.work(), f'{stage.name}:done'
        handler = worker.handler('job', 1)
        retry(stage.raw.cmd, 'EVAL', 'return 1', 0)  # A script waits until the ceiling is replicated.
        commit = handler.commit(key, script=f'while true do end -- {stage.api}')
        if cluster_version(stage.node) >= 13:
            assert 'WORK_CEILING' in commit.result('PARTIAL ERR')[-1]
            assert stage.raw.cmd('QUEUE.STATE', stage.name, *GROUP, 'ID', message)[0]['state'] == 'dead'
            handler.end()
        else:  # The transaction stops before its acknowledgement.
            commit.result('LIMIT')
            handler.end('retry', delay=1, reason='again')
            [letter] = wait_for('the dead letter', lambda: stage.raw.cmd('QUEUE.DLQ', stage.name, *GROUP))
            assert 'earlier writes remain' in letter['reason'], letter
        worker.stop()
        assert stage.raw.cmd('HGETALL', key) == {'job': '1'}

    with steady_node(WORK_CEILING='10ms') as (node, _):
        play(scenario, node)


def test_a_commit_on_an_untagged_topic_says_how_to_name_it():
    needs_raft('there is only one group')

    def scenario(stage):
        stage.raw.cmd('QUEUE.CREATE', stage.name, 'PARTITIONS', 6, 'MAXDELIVER', 1, 'VISIBILITY', LONG, *spread(stage.raw.cmd))
        worker = stage.work()
        for number in range(100):
            stage.publish('job', key=number)
            handler = worker.handler('job')
            status, *fields = handler.commit('{shop}done').results.get(timeout=PATIENCE)
            handler.end()
            if status != 'OK':
                break
        assert status == 'CROSSGROUP' and f"the topic '{{shop}}{stage.name}' and the key '{{shop}}done'" in fields[0], fields
        worker.stop()

    with steady_node(GROUPS='4') as (node, _):
        play(scenario, node)
