"""Every command, route, metric, setting and flag of the last release still exists. Additions are allowed."""
import json
import lzma
import pathlib
import subprocess

from harness import BINARY, CALM, SANITIZER, SLOW, Cluster, released
from support.compat_data import FOLDER
from support.upgrades import offered, settings
from traits import traits

TRAITS = traits(tier='extended')

WORDS_FOR_PEOPLE = ('summary', 'description', 'example', 'info', 'title')
SETTINGS_THAT_FOLLOW_THE_MEMORY = ('CLIENT_MEMORY', 'LOCK_MEMORY', 'QUEUE_MEMORY', 'CACHE_MEMORY', 'SCRIPT_MEMORY', 'CACHE_SIZE')
# These differences are intended, and the changelog gives the upgrade step for each.
REMOVED_SETTINGS = ('MAX_RETRIES', 'MIN_QUORUM', 'STRICT_REDIS')
INTENDED_BREAKS = ('/http/paths//metrics/get/security', *(f'/settings/{name}' for name in REMOVED_SETTINGS),
                   *(f"/command line/flags/{command}: --{name.lower().replace('_', '-')}" for command in ('server', 'gateway') for name in REMOVED_SETTINGS),
                   '/command line/flags/sim: --upgrade-from',
                   '/command line/flags/restore: --wait-for-replicas', '/command line/flags/rescue: --wait-for-replicas')


def missing(old, new, where=''):
    """Returns the path of each map key, list item or value that is in `old` but missing or changed in `new`."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [place for name, value in old.items() if name not in WORDS_FOR_PEOPLE
                for place in (missing(value, new[name], f'{where}/{name}') if name in new else [f'{where}/{name}'])]
    if isinstance(old, list) and isinstance(new, list):
        return [f'{where}: {item}' for item in old if not any(missing(item, other) == [] for other in new)]
    raised = where.endswith(('/maxLength', '/maximum')) and new > old
    return [] if old == new or raised else [f'{where}: {old} is now {new}']


def required(http):
    """Returns (path, method, field) for each required request field in an OpenAPI document."""
    found = set()
    for path, methods in http['paths'].items():
        for method, told in methods.items():
            if method == 'parameters':
                continue  # This key holds the path's shared parameters, and is not a method.
            body = told.get('requestBody', {}).get('content', {}).get('application/json', {}).get('schema', {})
            schema = http['components']['schemas'][body['$ref'].rsplit('/', 1)[1]] if '$ref' in body else body
            found |= {(path, method, name) for name in schema.get('required', [])}
            found |= {(path, method, one['name']) for one in told.get('parameters', []) if one.get('required')}
    return found


def let_requests_take_more(http):
    """Removes `required` and `additionalProperties: false` from request schemas. Relaxing them breaks no client."""
    for methods in http['paths'].values():
        for told in methods.values():
            body = told.get('requestBody', {}).get('content', {}).get('application/json', {}).get('schema', {}) if isinstance(told, dict) else {}
            schema = http['components']['schemas'][body['$ref'].rsplit('/', 1)[1]] if '$ref' in body else body
            schema.pop('required', None)
            if schema.get('additionalProperties') is False:
                del schema['additionalProperties']


def takes_as_many(old, new):
    """Returns whether arity `new` accepts all argument counts that `old` does. A negative arity is a minimum."""
    return new == old or new < 0 and -new <= abs(old)


def without_sizes_of_this_machine(interface):
    """Keeps the names of the settings whose defaults depend on the machine's memory, but not their values."""
    defaults = {name: None if name in SETTINGS_THAT_FOLLOW_THE_MEMORY else value for name, value in interface['settings'].items()}
    return {**interface, 'settings': defaults}


def check_is_kept(old, new):
    if SANITIZER:  # These fields come from jemalloc, which a sanitizer replaces.
        old['INFO'] = [field for field in old['INFO'] if field not in ('allocator_allocated', 'mem_fragmentation_ratio')]
    arguments = new.pop('arguments')
    places = [f'{name} takes other numbers of arguments' for name, count in old.pop('arguments').items()
              if name in arguments and not takes_as_many(count, arguments[name])]
    paths = old['http']['paths']
    places += [f'HTTP requests must have more: {one}' for one in required(new['http']) - required(old['http']) if one[1] in paths.get(one[0], {})]
    let_requests_take_more(old['http'])
    places += [place for place in missing(old, new) if place not in INTENDED_BREAKS]
    assert not places, f'{len(places)} things are gone or changed:\n' + '\n'.join(places[:40])


def test_upgrade_keeps_the_stored_interfaces():
    """tests/compat/make_interfaces.py has recorded them."""
    [path] = pathlib.Path(FOLDER).glob('*/interfaces/server.json.xz')
    stored = json.loads(lzma.decompress(path.read_bytes()))
    check_is_kept(without_sizes_of_this_machine(stored), without_sizes_of_this_machine(offered(BINARY)))


def test_upgrade_keeps_the_default_settings_of_version_12():
    """Both programs run on this machine, so CACHE_MEMORY is compared too. The changelog explains the defaults that changed."""
    changed = {*REMOVED_SETTINGS, *SETTINGS_THAT_FOLLOW_THE_MEMORY} - {'CACHE_MEMORY'}
    kept = {name: value for name, value in settings(released('d033241')).items() if name not in changed}
    assert missing(kept, settings(BINARY)) == []


def test_upgrade_leaves_the_older_command_line_useful():
    """The CLI of the last release, like the current one, works against nodes that run this binary."""
    with Cluster(3, env=CALM) as cluster:
        nodes = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
        for number, binary in enumerate((released(), BINARY)):
            def does(*words, binary=binary, said=''):
                done = subprocess.run([binary, *words, '--nodes', nodes], capture_output=True, text=True, check=False, timeout=60 * SLOW)
                assert done.returncode == 0 and said in done.stdout, (words, done)
            does('status')
            does('lock', 'acquire', f'lock{number}', '--ttl', '1m')
            does('lock', 'info', f'lock{number}', said='EXCLUSIVE')
            does('session', 'create', '--ttl', '1m')
            does('queue', 'publish', 'jobs', f'job {number}')
            does('queue', 'consume', 'jobs', '--group', 'g', '--count', '1', said=f'job {number}')
            does('queue', 'info', 'jobs')
            does('cache', 'set', 'key', f'value {number}')
            does('cache', 'get', 'key', said=f'value {number}')
            does('cache', 'state', 'key')
