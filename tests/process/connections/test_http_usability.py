"""Usability of the HTTP API.

It covers acknowledging by message ID, reusing responses as requests, names with any characters, probes without a
password, and the status page.
"""
import base64
import html.parser
import urllib.parse
import urllib.request

from harness import PBFT, Cluster, wait_for
from openapi import Checked
from traits import traits

TRAITS = traits(pbft=True)


def consume(door, group, topic='mail', **more):
    """Returns the messages from one POST /consume."""
    return door.request('POST', '/consume', {'topic': topic, 'consumer_group': group, 'consumer_id': 'c', 'timeout': 10, **more})[1]['messages']


def publish(door, payload, topic='mail', **more):
    return door.request('POST', '/publish', {'topic': topic, 'payload': payload, **more})[1]['message_id']


def in_flight(door, group, topic='mail'):
    status, answer = door.request('GET', f'/group/{group}?topic={topic}', template='/group/{group}')
    assert status == 200, answer
    return sum(part['in_flight'] for part in answer['partitions'])


def test_ack_nack_and_extend_need_only_the_message_id():
    with Cluster(3) as cluster:
        door, other = Checked(cluster.nodes[0]), Checked(cluster.nodes[1])
        sent = publish(door, 'one', key='k')
        assert [m['message_id'] for m in consume(other, 'a')] == [sent]
        assert door.request('POST', '/ack', {'message_id': sent}) == (200, {'acked': 1})
        assert in_flight(door, 'a') == 0
        status, again = door.request('POST', '/ack', {'message_id': sent})
        assert (status, again['code']) == (409, 'STALERECEIPT'), again
        # A nack returns the message to the queue, and it is delivered again.
        sent = publish(door, 'two', key='k')
        assert consume(door, 'a')[0]['deliveries'] == 1
        assert other.request('POST', '/nack', {'message_id': sent, 'delay_ms': 0}) == (200, {'nacked': 1})
        assert consume(door, 'a')[0]['deliveries'] == 2
        assert door.request('POST', '/extend', {'message_id': sent, 'ms': 60000}) == (200, {'extended': 1})
        assert door.request('POST', '/nack', {'message_id': sent, 'mode': 'fatal', 'reason': 'no such address'}) == (200, {'nacked': 1})
        dead = door.request('GET', '/dlq?topic=mail&group=a')[1]['messages']
        assert [(m['message_id'], m['reason']) for m in dead] == [(sent, 'no such address')]


def test_ack_needs_a_consumer_group_if_several_hold_the_message():
    with Cluster(3) as cluster:
        door = Checked(cluster.nodes[0])
        sent = publish(door, 'x')
        assert consume(door, 'first') and consume(door, 'second')
        status, refused = door.request('POST', '/ack', {'message_id': sent})
        assert status == 400 and 'first' in refused['error'] and 'second' in refused['error'] and 'specify consumer_group' in refused['error'], refused
        assert in_flight(door, 'first') == in_flight(door, 'second') == 1
        assert door.request('POST', '/ack', {'message_id': sent, 'consumer_group': 'second'}) == (200, {'acked': 1})
        assert (in_flight(door, 'first'), in_flight(door, 'second')) == (1, 0)
        assert door.request('POST', '/ack', {'message_id': sent}) == (200, {'acked': 1})
        assert in_flight(door, 'first') == 0


def test_messages_that_are_not_there():
    with Cluster(1) as cluster:
        door = Checked(cluster.nodes[0])
        publish(door, 'x')
        for body, status, words in (({'message_id': 'mail:0:77'}, 409, 'in flight for no consumer group'),
                                    ({'message_id': 'mail:99:0'}, 400, 'partitions 0 to'),
                                    ({'message_id': 'nothing:0:0'}, 404, 'nothing'), ({'message_id': 'mail:0:0', 'topic': 'post'}, 400, 'another topic'),
                                    ({'message_id': 'mail'}, 400, 'topic is missing'), ({'message_id': 'mail:x:0'}, 400, 'topic is missing'),
                                    ({'message_id': 'mail:0:99999999999999999999'}, 400, 'topic is missing'), ({}, 400, 'topic is missing'),
                                    ({'topic': 'mail', 'consumer_group': 'g'}, 400, 'message_id'),
                                    ({'message_id': 'mail:0:0', 'receipts': ['1-1-1-1']}, 400, 'exclude')):
            got, answer = door.request('POST', '/ack', body)
            assert got == status and words in answer['error'], (body, got, answer)


def test_responses_can_be_reused_as_requests():
    with Cluster(1) as cluster:
        door = Checked(cluster.nodes[0])
        publish(door, 'x', headers={'a': 'b'})
        message = consume(door, 'g')[0]
        assert door.request('POST', '/ack', message) == (200, {'acked': 1})
        assert door.request('POST', '/ack', message)[0] == 409
        publish(door, 'y')
        old = consume(door, 'g', visibility_ms=10)[0]
        new = wait_for('the message to come again', lambda: consume(door, 'g', timeout=1))[0]
        assert door.request('POST', '/ack', old)[0] == 409, 'its receipt is of a delivery that is over'
        assert door.request('POST', '/ack', new) == (200, {'acked': 1})
        wanted = {'resource_id': 'a@b', 'client_id': 'c', 'ttl': 60}
        held = door.request('POST', '/lock/acquire', wanted)[1]
        assert door.request('POST', '/lock/renew', held) == (200, {'renewed': True})
        assert door.request('POST', '/lock/convert', {**held, 'lock_type': 'shared'})[0] == 200
        assert door.request('POST', '/lock/release', {**held, 'note': 'of this client'}) == (200, {'released': True})
        assert door.request('GET', '/lock?resource_id=a%40b')[1]['state'] == 'FREE'
        held = door.request('POST', '/lock/acquire', wanted)[1]
        fields = {name: held[name] for name in ('resource_id', 'fencing_token', 'client_id')}
        assert door.request('POST', '/lock/release', fields) == (200, {'released': True})
        assert door.request('POST', '/lock/release', {'resource_id': 'a@b'})[0] == 400


def test_invalid_fields_are_reported_in_a_fixed_order():
    """Makes every field invalid, and then removes the reported one until none is left."""
    cases = [
        ('/lock/acquire', {'resource_id': 'r'}, 'lock_type client_id ttl wait_ms max_hold_ms session meta once key permits'),
        ('/publish', {'topic': 't', 'payload': 'x'}, 'messages encoding id delay_ms key priority fence headers'),
        ('/consume', {'topic': 't', 'consumer_group': 'g', 'consumer_id': 'c'},
         'max_messages shared timeout max_poll_ms visibility_ms'),
        ('/nack', {'topic': 't', 'consumer_group': 'g'}, 'mode reason delay_ms'),
        ('/topic', {'topic': 't'}, 'ordered partitions replicas'),
    ]
    with Cluster(1) as cluster:
        for path, valid, order in cases:
            names = order.split()
            for i, name in enumerate(names):
                invalid = {later: [] for later in sorted(names[i:])}
                status, answer = cluster.nodes[0].request('POST', path, {**valid, **invalid})
                assert status == 400 and answer['error'].startswith(f'{name} must be'), (path, name, answer)


@traits(tier='extended')
def test_names_of_any_characters():
    """Each name is used in the path and as a query parameter, both fully and minimally percent-encoded."""
    names = ['a b', 'ä/ö', '日本語', '🔒', 'a%2Fb', '100%', 'a+b', 'a?b#c', 'a&b=c', '"quoted"', "it's", 'a\\b', '/', '//', '/a/', 'a/',
             '...', '~', 'new\nline', 'tab\t', '\u202eabc',
             'acquire', 'dlq', 'x' * 1024, 'ü' * 512, '/' * 1024]
    with Cluster(1) as cluster:
        door = Checked(cluster.nodes[0])
        for name in names:
            assert door.request('POST', '/lock/acquire', {'resource_id': name, 'client_id': 'c', 'ttl': 60})[0] == 200, name
            assert door.request('POST', '/cache', {'key': name, 'value': 'v'})[0] == 200, name
            encoded = ''.join(f'%{byte:02x}' for byte in name.encode())
            for asked in {encoded, urllib.parse.quote(name, safe=''), urllib.parse.quote(name, safe='/')}:
                for path, template, field in ((f'/lock/{asked}', '/lock/{resource}', 'resource_id'), (f'/lock?resource_id={asked}', '/lock', 'resource_id'),
                                              (f'/cache/{asked}', '/cache/{key}', 'key'), (f'/cache?key={asked}', '/cache', 'key')):
                    status, answer = door.request('GET', path, template=template)
                    assert status == 200 and answer[field] == name, (path[:100], status, str(answer)[:300])
        assert door.request('POST', '/lock/acquire', {'resource_id': 'x' * 1025})[0] == 400


def test_a_topic_name_may_look_like_a_route():
    with Cluster(1) as cluster:
        door = Checked(cluster.nodes[0])
        publish(door, 'x', topic='a/dlq')
        assert door.request('GET', '/topic/a%2Fdlq', template='/topic/{topic}')[1]['topic'] == 'a/dlq'
        assert door.request('GET', '/topic/a/dlq?group=g', template='/topic/{topic}/dlq')[0] == 404


class Links(html.parser.HTMLParser):
    """Collects a page's links, and checks that its tags are balanced and that it runs only the console's scripts."""

    def __init__(self, text):
        super().__init__()
        self.links, self.open = [], []
        self.feed(text)
        assert not self.open, self.open

    def handle_starttag(self, tag, attrs):
        assert not any(name.startswith('on') or name == 'style' for name, _ in attrs), (tag, attrs)
        assert tag != 'style' and (tag != 'script' or dict(attrs).get('src', '').startswith('/console/')), (tag, attrs)
        self.links += [value for name, value in attrs if name in ('href', 'src')]
        if tag not in ('meta', 'link', 'img', 'input', 'br', 'hr'):
            self.open.append(tag)

    def handle_endtag(self, tag):
        assert self.open.pop() == tag, tag


def test_the_status_page():
    with Cluster(3) as cluster:
        node = cluster.nodes[0]
        status, page = Checked(node).request('GET', '/')
        assert status == 200 and 'is <strong>ready</strong>' in page and all(f'<td>{other.name}</td>' in page for other in cluster.nodes), page
        links = Links(page).links
        assert {'/metrics', '/openapi.json', '/health', '/docs/http.md', '/docs/operating.md'} <= set(links), links
        for link in links:
            if link.startswith('/'):
                assert node.request('GET', link)[0] == 200, link
        assert node.request('GET', '/docs/http.md')[1].startswith('# HTTP')
        assert node.request('GET', '/docs/..%2Fhttp.md')[0] == 404
        cluster.nodes[2].kill()
        wait_for('the page to say so', lambda: '<td>down</td>' in node.request('GET', '/')[1])


def head_of(node, path):
    with urllib.request.urlopen(f'http://127.0.0.1:{node.http}{path}', timeout=10) as answer:
        return answer.headers


def test_the_consoles_files():
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster:
        node = cluster.nodes[0]
        del node.env['REQUIREPASS']
        door = Checked(node)
        page = door.request('GET', '/')[1]
        files = [link for link in Links(page).links if link.startswith('/console/')]
        kinds = {'js': 'text/javascript; charset=utf-8', 'css': 'text/css; charset=utf-8', 'svg': 'image/svg+xml'}
        assert {link.rsplit('.')[-1] for link in files} >= {'js', 'css'}, files
        for path in ['/'] + files:
            headers = head_of(node, path)
            assert headers['Content-Type'] == (kinds[path.rsplit('.')[-1]] if path != '/' else 'text/html; charset=utf-8'), path
            policy = dict(rule.strip().split(' ', 1) for rule in headers['Content-Security-Policy'].split(';'))
            assert policy['default-src'] == "'none'" and policy['script-src'] == policy['style-src'] == "'self'", policy
            assert policy['connect-src'] == "'self' http: https:", policy
            assert headers['Cache-Control'] == 'no-store', path
        assert door.request('GET', '/console/..%2Fhttp.md', template='/console/{file}')[0] == 404


def test_probes_need_no_password_and_details_do():
    with Cluster(3, env={'REQUIREPASS': 'secret'}) as cluster:
        node = cluster.nodes[0]
        password = node.env.pop('REQUIREPASS')
        door = Checked(node)
        wrong, right = ({'Authorization': 'Basic ' + base64.b64encode(f'default:{word}'.encode()).decode()} for word in ('guess', password))
        outside = {'live': True, 'reasons': [], 'node_id': ''}
        assert door.request('GET', '/health') == (200, {'status': 'ok', 'ready': True, **outside})
        assert door.request('GET', '/health', headers=right)[1]['node_id'] == 'n1'
        assert door.request('GET', '/health', headers=wrong)[0] == 401
        for path in ('/livez', '/readyz'):
            assert [door.request('GET', path, headers=headers)[0] for headers in ({}, right, wrong)] == [200, 200, 200], path
        assert 'group 0' in door.request('GET', '/readyz?verbose')[1]
        status, page = door.request('GET', '/')
        assert status == 200 and 'ready' in page and 'n1' not in page and '/?cluster' in Links(page).links, page
        assert door.request('GET', '/?cluster')[0] == 401
        assert '<td>n1</td>' in door.request('GET', '/?cluster', headers=right)[1]
        assert node.request('GET', '/cluster')[0] == 401
        for other in cluster.nodes[1:] + ([] if not PBFT else cluster.all[3:]):
            other.kill()
        wait_for('the fall of /health', lambda: door.request('GET', '/health') == (503, {'status': 'degraded', 'ready': False, **outside}))
