"""share/openapi.json is valid OpenAPI, and describes a live node's responses to successful and refused requests.

tests/nodes/test_openapi.c checks that the document lists exactly the server's routes.
"""
import http.client
import subprocess

from harness import PBFT, Cluster, wait_for
from openapi import Checked, answers_of, load
from support.api_stories import operations, story
from test_drivers import node_modules
from traits import traits


def test_every_operation_answers_as_described():
    with Cluster(3) as cluster:
        door = Checked(cluster.nodes[0])
        story(door, Checked(cluster.nodes[1]))
        done = {(method, path) for method, path, status in door.seen if status < 300}
        missing = [f'{method.upper()} {path}' for path, methods in door.document['paths'].items() for method, operation in methods.items()
                   if method != 'parameters' and answers_of(operation) and (method, path) not in done]
        assert not missing, f'{", ".join(missing)}: described in share/openapi.json, and no request in story() of this test shows that it is so'


def test_every_refusal_is_as_described():
    """Sends requests without a password, with a wrong one, with a malformed body, and without the required fields."""
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster:
        node = cluster.nodes[0]
        door = Checked(node)
        password = {'Authorization': f"Bearer {node.env.pop('REQUIREPASS')}"}
        for method, path, asked, operation in operations(door.document):
            closed = operation.get('security', door.document['security'])
            # Only a few paths get a wrong password, because the node delays logins after repeated failures.
            if path in ('/health', '/locks', '/publish'):
                assert door.request(method, asked, headers={'Authorization': 'Bearer guess'}, template=path)[0] == 401, path
            if {} not in closed and closed:
                assert door.request(method, asked, template=path)[0] == 401, (method, path)
            if method == 'POST':
                for body in ('{', '[]', '{"no such field": 1}'):
                    status, answer = door.request(method, asked, body, headers=password, template=path)
                    assert status == 400 and answer['code'] == 'ERR', (path, body, answer)


def test_no_majority_is_as_described():
    with Cluster(3, env={'REQUEST_TIMEOUT': '200ms'}) as cluster:
        door = Checked(cluster.nodes[0])
        for other in cluster.nodes[1:] + (cluster.all[3:] if PBFT else []):
            other.kill()
        lock = {'resource_id': 'r'}
        wait_for('a refusal', lambda: door.request('POST', '/lock/acquire', lock)[0] >= 500)
        for method, path, body in (('POST', '/publish', {'topic': 't', 'payload': 'x'}), ('POST', '/cache', {'key': 'k', 'value': 'v'}),
                                   ('GET', '/locks', None), ('POST', '/session', {}), ('GET', '/topics', None),
                                   ('GET', '/health', None), ('GET', '/readyz', None)):
            status, answer = door.request(method, path, body)
            assert status >= 500 and (method == 'GET' or 'code' in answer), (path, status, answer)


def test_an_answer_that_differs_is_noticed():
    with Cluster(1) as cluster:
        document = load()
        document['components']['schemas']['Health']['properties']['node_id'] = {'type': 'integer'}
        del document['paths']['/topics']['get']['responses']['200']
        for path, word in (('/health', 'node_id'), ('/topics', 'is not among')):
            try:
                Checked(cluster.nodes[0], document).request('GET', path)
            except AssertionError as error:
                assert word in str(error), error
            else:
                raise AssertionError(f'{path} was taken')


@traits(tier='extended')
def test_the_document_is_openapi():
    """Checks the document that a node serves, which includes its version, with a third-party validator."""
    with Cluster(1) as cluster:
        port = cluster.nodes[0].http
        door = http.client.HTTPConnection('127.0.0.1', port, timeout=10)
        door.request('GET', '/openapi.json')
        served = door.getresponse().read()
    script = '''import { Validator } from '@seriousme/openapi-schema-validator'
import { json } from 'node:stream/consumers'
const validator = new Validator()
const result = await validator.validate(await json(process.stdin))
if (!result.valid) console.log(JSON.stringify(result.errors, null, 1))
else console.log('valid', validator.version)
'''
    done = subprocess.run(['node', '--input-type=module', '-e', script], cwd=node_modules(), input=served, capture_output=True, check=False)
    assert done.stdout == b'valid 3.1\n', (done.stdout + done.stderr).decode()[-3000:]
