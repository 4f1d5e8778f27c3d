"""The cache and the queues of all four client APIs, when requests and replies are lost or late."""
from libraries.scenarios.stage import GROUP, SHORT, on_every_api
from traits import traits

TRAITS = traits(tier='extended', pbft=True)


def test_set_and_delete_take_effect_once():
    @on_every_api
    def scenario(stage):
        reply, call = stage.relay.hold_reply('SET'), stage.begin('set', key=stage.name, value='token')
        reply.wait()
        assert stage.raw.cmd('GETDEL', stage.name) == 'token'
        reply.lose()
        call.result()
        assert stage.raw.cmd('SET', stage.name, 'old', 'GET') is None
        reply, call = stage.relay.hold_reply('DEL'), stage.begin('delete', key=stage.name)
        reply.wait()
        assert stage.raw.cmd('SET', stage.name, 'new', 'GET') is None
        reply.lose()
        call.result()
        assert stage.raw.cmd('GET', stage.name) == 'new'


def test_a_late_set_or_delete_does_not_undo_a_later_write():
    @on_every_api
    def scenario(stage):
        for command, function, options in ('SET', 'set', {'value': 'late'}), ('DEL', 'delete', {}):
            request = stage.relay.hold_request(command)
            stage.begin(function, key=stage.name, **options).status('OK UNKNOWN')
            stage.call('set', key=stage.name, value=f'after {function}')
            request.deliver()
            assert stage.raw.cmd('GET', stage.name) == f'after {function}'


def test_messages_and_batches_are_published_once():
    many, large = [str(number) for number in range(2100)], [letter * 200_000 for letter in 'abcd']

    @on_every_api
    def scenario(stage):
        for payloads in ['one'], ['same', 'same', 'other'], many, large:
            command, function, options = 'QUEUE.PUBLISHBATCH', 'batch', {'payloads': payloads}
            if len(payloads) == 1:
                command, function, options = 'QUEUE.PUBLISH', 'publish', {'payload': payloads[0]}
            stage.rename()
            stage.create()
            # The first attempt arrives last, and the second loses its reply.
            request, reply = stage.relay.hold_request(command), stage.relay.hold_reply(command)
            call = stage.begin(function, topic=stage.name, **options)
            reply.lose()
            ids = call.result()
            request.deliver()
            assert stage.stored() == payloads and stage.stored('id') == ids


def test_a_late_publish_is_recognised_after_later_ones():
    @on_every_api
    def scenario(stage):
        stage.create()
        request = stage.relay.hold_request('QUEUE.PUBLISH')
        for payload in 'abc':
            stage.queue('publish', payload=payload)
        request.deliver()
        assert stage.stored() == ['a', 'b', 'c']
        late, resent, second, third = (sent[sent.index('IDEM') + 1].split('~')[2] for sent in stage.relay.sent('QUEUE.PUBLISH'))
        assert late == resent != second == third  # The server keeps only the last ID of a writer.


def test_a_resent_publish_does_not_bring_back_a_purged_message():
    @on_every_api
    def scenario(stage):
        stage.create()
        for options in {}, {'id': 'order'}:
            reply = stage.relay.hold_reply('QUEUE.PUBLISH')
            call = stage.begin('publish', topic=stage.name, payload='purged', **options)
            reply.wait()
            assert stage.raw.cmd('QUEUE.PURGE', stage.name) == 1
            reply.lose()
            call.result()
        stage.queue('publish', payload='new', id='order')
        assert [message['payload'] for message in stage.raw.cmd('QUEUE.PEEK', stage.name, 0, 0, 'COUNT', 9)] == ['new']


def test_a_lost_count_is_an_unknown_outcome():
    @on_every_api
    def scenario(stage):
        for function in 'cancel', 'redrive', 'discard':
            stage.rename()
            ids, command = stage.create('job'), f'QUEUE.{function.upper()}'
            stage.raw.cmd('QUEUE.NACK', stage.name, *GROUP, stage.take()['receipt'], 'FATAL')
            reply = stage.relay.hold_reply(command)
            call = stage.begin(function, topic=stage.name, **({'ids': ids} if function == 'cancel' else {}))
            reply.lose()
            call.result('UNKNOWN')
            assert len(stage.relay.sent(command)) == 1


def test_a_lost_delivery_comes_back_and_spares_the_running_handler():
    @on_every_api
    def scenario(stage):
        stage.create('running')
        worker = stage.work(concurrency=2)
        running = worker.handler('running')
        reply = stage.relay.hold_reply('QUEUE.CONSUME')
        stage.publish('unseen')
        reply.lose()
        stage.publish('next')
        second = worker.handler()
        running.commit(f'{stage.name}:done').result()
        running.end()
        second.end()
        third = worker.handler()
        third.end()
        assert {second.payload, third.payload} == {'unseen', 'next'}
        stage.wait_for_messages()
        worker.stop()


def test_a_delivery_that_expired_on_its_way_commits_nothing():
    @on_every_api
    def scenario(stage):
        stage.create('late', visibility=SHORT)
        reply, worker = stage.relay.hold_reply('QUEUE.CONSUME'), stage.work()
        reply.wait()
        receipt = stage.take()['receipt']
        reply.deliver()
        handler = worker.handler('late', 1)
        handler.wait_cancelled()
        assert handler.lost()
        handler.commit(f'{stage.name}:done').result('STALERECEIPT')
        handler.end()
        worker.stop()
        assert stage.raw.cmd('EXISTS', f'{stage.name}:done') == 0
        assert stage.raw.cmd('QUEUE.ACK', stage.name, *GROUP, receipt) == 1


def test_an_outcome_is_reported_although_its_request_and_its_reply_are_lost():
    @on_every_api
    def scenario(stage):
        stage.create()
        worker = stage.work()
        for command, how, dead in ('QUEUE.ACK', 'return', 0), ('QUEUE.NACK', 'dead', 1):
            request, reply = stage.relay.hold_request(command), stage.relay.hold_reply(command)
            stage.publish(how)
            worker.handler(how, 1).end(how, reason='bad')
            reply.lose()
            stage.wait_for_messages(dead=dead)
            request.deliver()
        stage.publish('last')
        worker.handler('last', 1).end()
        worker.stop()
        stage.wait_for_messages(dead=1)


def test_a_commit_takes_effect_once():
    @on_every_api
    def scenario(stage):
        stage.create('lost', 'late')
        worker, key = stage.work(), f'{stage.name}:done'
        handler, reply = worker.handler('lost', 1), stage.relay.hold_reply('HINCRBY')
        commit = handler.commit(key)
        reply.lose()
        commit.result('UNKNOWN')
        handler.end()
        handler, request = worker.handler('late', 1), stage.relay.hold_request('HINCRBY')
        assert handler.commit(key).result() == ['1', '2']
        request.deliver()
        handler.end()
        worker.stop()
        stage.wait_for_messages()
        assert stage.raw.cmd('HGETALL', key) == {'lost': '1', 'late': '1'}
