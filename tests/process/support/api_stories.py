"""Calls every HTTP route that the OpenAPI description lists."""
from harness import PBFT


def story(door, other):
    """Sends a successful request for every operation. Add a request here for each new operation."""
    def ask(method, path, body=None, template=None):
        status, answer = door.request(method, path, body, template=template)
        assert status < 300, (method, path, status, answer)
        return answer
    for path in ('/', '/livez', '/readyz', '/servez', '/health', '/metrics', '/openapi.json', '/consensus/state', '/raft/state', '/cluster', '/stats',
                 '/events'):
        ask('GET', path)
    ask('GET', '/connections')
    ask('GET', '/topics/counts')
    ask('POST', '/permissions', {'commands': [['QUEUE.PURGE', 'mail']]})
    ask('GET', '/docs')
    ask('GET', '/docs/http.md', template='/docs/{page}')
    ask('GET', '/console/console.css', template='/console/{file}')
    tell_locks(ask)
    tell_queues(ask)
    tell_keys(ask, other)


def tell_locks(ask):
    held = ask('POST', '/lock/acquire', {'resource_id': 'r', 'client_id': 'ann', 'ttl': 60, 'meta': 'for a report'})
    ask('GET', '/lock?resource_id=r')
    assert ask('GET', '/lock/r', template='/lock/{resource}')['holders']
    assert ask('GET', '/locks')
    ask('GET', '/locks/observe?resource_id=r&changed=0&wait_ms=1')
    ask('GET', '/locks/graph')
    ask('GET', '/locks/graph?format=dot')
    ask('POST', '/lock/renew', {'lock_id': held['lock_id'], 'ttl': 90})
    ask('POST', '/lock/convert', {'lock_id': held['lock_id'], 'lock_type': 'shared'})
    ask('POST', '/lock/release', {'lock_id': held['lock_id']})
    ask('POST', '/lock/acquire', {'resource_id': 'r'})
    ask('POST', '/lock/force', {'resource_id': 'r', 'reason': 'a test'})
    session = ask('POST', '/session', {'ttl': 60, 'name': 'one'})['session']
    ask('GET', '/sessions')
    ask('PUT', f'/session/{session}', template='/session/{session}')
    ask('DELETE', f'/session/{session}', template='/session/{session}')


def tell_keys(ask, other=None):
    ask('POST', '/cache', {'key': 'k', 'value': 'v', 'ttl': 60})
    assert other is None or other.request('GET', '/cache?key=k')[1]['value'] == 'v'
    ask('GET', '/cache?key=k')
    ask('GET', '/cache/k', template='/cache/{key}')
    ask('POST', '/cache/invalidate', {'key': 'k'})
    ask('PUT', '/value/k?ttl=60', 'bytes', template='/value/{key}')
    ask('PUT', '/value?key=l', 'bytes')
    assert ask('GET', '/value/k', template='/value/{key}') == ask('GET', '/value?key=l') == 'bytes'
    assert ask('GET', '/value?key=l&start=1&end=2') == 'yt'
    assert ask('POST', '/read', {'commands': [['GETRANGE', 'l', 0, 1]]}) == {'results': ['by']}
    if not PBFT:
        ask('POST', '/txn', {'commands': [['SET', '{a}k', 'v'], ['GET', '{a}k']]})


def tell_queues(ask):
    ask('POST', '/topic', {'topic': 't', 'partitions': 2})
    group = {'topic': 't', 'consumer_group': 'g'}

    def take():
        return ask('POST', '/consume', {**group, 'consumer_id': 'c', 'timeout': 10, 'max_messages': 1})['messages'][0]
    ask('POST', '/publish', {'topic': 't', 'payload': 'x', 'key': 'k', 'headers': {'a': 'b'}})
    ask('POST', '/publish', {'topic': 't', 'messages': [{'payload': 'y'}, {'payload': {'z': [1, None]}}]})
    assert any(ask('GET', f'/peek?topic=t&partition={partition}')['messages'] for partition in (0, 1))
    message = take()
    ask('POST', '/extend', {**group, 'receipt': message['receipt'], 'ms': 60000})
    ask('POST', '/nack', {**group, 'receipt': message['receipt'], 'mode': 'fatal', 'reason': 'a test'})
    ask('POST', '/ack', {**group, 'receipt': take()['receipt']})
    for path, template in (('/topics', None), ('/topic?topic=t', None), ('/topic/t', '/topic/{topic}'), ('/dlq?topic=t&group=g', None),
                           ('/topic/t/dlq?group=g', '/topic/{topic}/dlq'), ('/group?topic=t&group=g', None), ('/group/g?topic=t', '/group/{group}')):
        ask('GET', path, template=template)
    ask('GET', f'/state?topic=t&id={message["message_id"]}')
    ask('POST', '/state', {**group, 'message_ids': [message['message_id']]})
    ask('GET', '/scan?topic=t&group=g&state=dead')
    ask('POST', '/redrive', group)
    ask('POST', '/cancel', {'topic': 't', 'message_ids': [message['message_id']]})
    ask('GET', f'/message?id={message["message_id"]}&payload=true')
    ask('POST', '/wait', {'message_ids': [message['message_id']]})
    ask('POST', '/promote', {'topic': 't', 'message_ids': [message['message_id']]})
    ask('POST', '/limit', {**group, 'concurrency': 100, 'split': True})
    ask('POST', '/purge', {'topic': 't', 'before': ['0'] * ask('GET', '/topic?topic=t')['partitions']})
    for path in ('/discard', '/pause', '/resume'):
        ask('POST', path, group)
    ask('DELETE', '/topic?topic=t')
    ask('POST', '/topic', {'topic': 't'})
    ask('DELETE', '/topic/t', template='/topic/{topic}')


def operations(document):
    """Yields (method, path template, concrete path, operation) for each operation in the document."""
    for path, methods in document['paths'].items():
        for method, operation in methods.items():
            if method != 'parameters':
                asked = '/'.join('1' if part.startswith('{') else part for part in path.split('/'))
                yield method.upper(), path, asked, operation
