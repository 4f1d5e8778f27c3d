"""The Python library serves a site, and tasks, in servers that fork their workers after it has connected."""
import os
import signal

from harness import CALM, Cluster, wait_for, wait_raised
from support.programs import Process, celery_worker, python
from support.python_client_help import PATIENCE, addresses, ask, in_background, one_node, synaxis, working
from support.site import environment, gunicorn, prepare_visits, uwsgi
from traits import traits

TRAITS = traits(tier='extended')


def check_workers(server, *options):
    with one_node() as (node, client), prepare_visits(client), server([node], *options) as site:
        site.visit_workers(2)
        with working(client.queue('echo'), lambda message: message.payload):
            calls = [in_background(site.get, 'call', 'echo', number) for number in range(8)]
            responses = [call.result(PATIENCE) for call in calls]
        assert [response.get('result') for response in responses] == [str(number) for number in range(8)]
        assert all(len(set(response['connections'])) == len(response['connections']) for response in responses), responses
        assert 'Traceback' not in site.text()


def test_uwsgi_with_a_master():
    check_workers(uwsgi, '--master', '--processes', '4')


def test_uwsgi_without_a_master():
    check_workers(uwsgi, '--processes', '4')


def test_uwsgi_with_threads():
    check_workers(uwsgi, '--master', '--processes', '2', '--threads', '2')


def test_uwsgi_with_lazy_apps():
    check_workers(uwsgi, '--master', '--processes', '2', '--lazy-apps')


def test_uwsgi_with_lazy_apps_and_threads():
    check_workers(uwsgi, '--processes', '2', '--lazy-apps', '--threads', '2')


def test_gunicorn_with_preload():
    check_workers(gunicorn, '--preload', '--workers', '2')


def test_uwsgi_over_tls_with_a_reload():
    with Cluster(1, env=CALM, tls=True) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        with synaxis.connect(addresses(node), tls_ca=node.env['TLS_CA']) as client, prepare_visits(client), \
                uwsgi([node], '--master', '--processes', '2') as site:
            site.visit_workers(2)
            site.reload()
            wait_for('the new workers', lambda: site.text().count('spawned uWSGI worker') == 4, 45)
            site.visit_workers(2)


def test_celery_with_a_prefork_pool():
    with one_node() as (node, client), prepare_visits(client), Process(celery_worker('celery_app'), environment(node)), \
            Process(python('celery', '-m', 'celery_app'), environment(node)) as sender:
        assert sender.child.wait(4 * PATIENCE) == 0


def holders(node, name):
    return ask(node, 'LOCK.INFO', name)['holders']


def wait_for_a_renewal(node, name):
    least = wait_for('the lock', lambda: holders(node, name))[0]['ttl_ms']

    def has_grown():
        nonlocal least
        left = holders(node, name)[0]['ttl_ms']
        least = min(least, left)
        return left > least + 1000
    wait_for('a renewal', has_grown)


def test_uwsgi_without_threads_renews_a_lock_during_a_request():
    with one_node() as (node, client), uwsgi([node], '--master') as site:
        response = in_background(site.get, 'hold', 'report', 'done')
        wait_for_a_renewal(node, 'report')
        client.cache.set('done', 'yes')
        assert 'error' not in response.result(PATIENCE)


def test_uwsgi_with_threads_renews_a_lock_between_requests():
    with one_node() as (node, _), uwsgi([node], '--master', '--enable-threads') as site:
        site.get('keep', 'leader', 20)
        wait_for_a_renewal(node, 'leader')
        assert 'error' not in site.get('check', 'leader')


def test_uwsgi_without_threads_reports_the_loss_of_a_lock_between_requests():
    with one_node() as (node, _), uwsgi([node], '--master') as site:
        wait_for('the lock', lambda: 'error' not in site.get('keep', 'leader', 1))
        wait_for('the lock to expire', lambda: not holders(node, 'leader'))
        error = site.get('check', 'leader')['error']
        assert error.startswith('LockLostError') and '--enable-threads' in error, error


def test_uwsgi_replaces_a_worker_of_a_site_that_locks_while_it_loads():
    with one_node() as (node, _):
        for options in [], ['--enable-threads', '--py-call-uwsgi-fork-hooks'], ['--lazy-apps']:
            with uwsgi([node], '--master', *options, SITE_LOCKS_WHILE_LOADING='1', SYNAXIS_NODES=f'localhost:{node.resp}') as site:
                first = site.get('lock_while_loading')
                os.kill(first['pid'], signal.SIGKILL)
                wait_for('a new worker', lambda: 'Respawned uWSGI worker' in site.text())
                assert site.get('read', 'any')['pid'] != first['pid']
                assert first['result'] > 0 and not holders(node, 'loading')
