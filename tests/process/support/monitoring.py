"""Runs Prometheus, and reads the alerts and dashboards."""
import contextlib
import glob
import json
import math
import os
import shutil
import subprocess
import time
import urllib.request

from harness import ROOT, SLOW, Skip, free_port, retry, wait_for

MONITORING = os.path.join(ROOT, 'docker', 'monitoring')
RULES = os.path.join(MONITORING, 'rules', 'synaxis.yml')
DASHBOARDS = os.path.join(MONITORING, 'grafana', 'dashboards')


def tool(name):
    for path in (shutil.which(name), os.path.join(ROOT, '.run', 'tools', name)):
        if path and os.access(path, os.X_OK):
            return path
    raise Skip(f'{name} is not installed (tools/setup.sh test)')


def run(*words, **more):
    done = subprocess.run(words, capture_output=True, text=True, timeout=120 * SLOW, check=False, **more)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:]
    return done.stdout


def text_of(path):
    with open(path, encoding='utf-8') as stream:
        return stream.read()


def dashboards():
    return {os.path.basename(path)[:-5]: json.loads(text_of(path)) for path in sorted(glob.glob(os.path.join(DASHBOARDS, '*.json')))}


def as_grafana(query, job='.*'):
    """Substitutes the dashboard variables as Grafana does when "All" is selected for every variable but `job`."""
    for name, value in {'$cluster': '.*', '$namespace': '.*', '$job': job, '$instance': '.*', '$__rate_interval': '20s'}.items():
        query = query.replace(name, value)
    assert '$' not in query, query
    return query


@contextlib.contextmanager
def full_database(prometheus, node):
    """Keeps database 3 over its quota for keys, and yields a client of it once Prometheus has seen that."""
    with node.client() as client:
        client.cmd('SELECT', 3)
        retry(client.cmd, 'SETRANGE', 'backlog', 200000, 'x')
        retry(client.cmd, 'CONFIG', 'SET', 'maxmemory-db3', '100kb')
        # An increase needs an earlier sample from the node that will count the refusal, which can be any of them.
        wait_for('every node to report the full database', lambda: prometheus.now(
            'sum by (cluster, job) (synaxis_database_full{db="3"}) == count by (cluster, job) (up)'), 40)
        yield client
        retry(client.cmd, 'CONFIG', 'SET', 'maxmemory-db3', 0)


class Prometheus:
    """A real Prometheus on loopback."""

    def __init__(self, base, config):
        self.port = free_port()
        self.path = os.path.join(base, 'prometheus.yml')
        with open(self.path, 'w', encoding='utf-8') as stream:
            stream.write(config)
        self.log = os.path.join(base, 'prometheus.log')
        self.begun = time.time()
        with open(self.log, 'wb') as log:
            self.proc = subprocess.Popen([tool('prometheus'), f'--config.file={self.path}', f'--storage.tsdb.path={base}/prometheus',
                                          f'--web.listen-address=127.0.0.1:{self.port}'], stdout=log, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.proc.kill()
        self.proc.wait()

    def ask(self, path, **words):
        """Waits as long as the test may run, because a range query takes longer the longer the test has taken."""
        url = f'http://127.0.0.1:{self.port}/api/v1/{path}'
        with urllib.request.urlopen(url, urllib.parse.urlencode(words).encode() if words else None) as answer:
            return json.load(answer)['data']

    def values(self, query):
        """Returns all values that a graph of the query would show since Prometheus started."""
        end = time.time() + 1  # The latest sample is newer than the last whole step.
        found = self.ask('query_range', query=query, start=self.begun, end=end, step=1)['result']
        return [value for series in found for _, text in series['values'] if not math.isnan(value := float(text))]

    def now(self, query):
        return {tuple(sorted(series['metric'].items())): float(series['value'][1]) for series in self.ask('query', query=query)['result']}
