"""Runs every command and every HTTP route as each kind of restricted user.

The commands come from the running program, and the routes from its OpenAPI document, which tests/nodes/test_openapi.c
compares with the route table. What each user may do is worked out here from the command's flags and syntax, and from
the lists below. A new command or route that is not protected like its neighbours fails until it is listed.
"""
import base64
import hashlib
import re

from harness import CALM, Cluster, wait_raised
from resp import Client, RespError, as_map, encode
from support.api_stories import story
from support.command_table import all_calls
from traits import traits

# Anybody may send these.
NO_LOGIN = {'auth', 'hello', 'quit', 'reset'}
# These show everything that is stored.
READ_EVERYTHING = {'cluster.backup', 'monitor'}
# Ordinary commands that take no key, topic or lock name, so that the right to the command alone decides.
NAMELESS = NO_LOGIN | set("""
acl client cluster cluster.groups cluster.nodes command dbsize discard echo exec flushall flushdb function info keys
latency lock.list lock.waitgraph memory|doctor memory|help memory|malloc-stats memory|purge memory|stats module multi
object|help ping psubscribe punsubscribe queue.list randomkey scan script select sentinel session.create session.end
publish pubsub spublish ssubscribe sunsubscribe
session.keepalive session.list slowlog subscribe swapdb time unsubscribe unwatch wait xgroup|help xinfo|help cache.stats
config fcall fcall_ro waitaof""".split())
# Consumers change their group's position, but need only the right to read the topic.
CONSUMERS = set('xreadgroup queue.consume queue.ack queue.nack queue.extend queue.join queue.leave cache.lease'.split())
# These return the previous value, so they need read permission as well.
READ_AND_WRITE = set("""
incr decr incrby decrby incrbyfloat getdel getex getset setbit eval evalsha rename renamenx move copy
blpop brpop blmpop blmove brpoplpush bzpopmin bzpopmax bzmpop
bitfield lpop rpop lmpop lmove rpoplpush spop smove sinterstore sunionstore sdiffstore bitop sort
hincrby hincrbyfloat zincrby zpopmin zpopmax zmpop zrangestore zunionstore zinterstore zdiffstore
hgetex hgetdel pfmerge georadius georadiusbymember geosearchstore
cache.resetfence queue.resetfence""".split())
# These reveal little more than whether the name exists. As in Redis, any right to the name is enough.
EXISTENCE = set('exists touch type strlen xlen llen scard sismember hexists hlen hstrlen zcard object memory'.split())
# The administrative commands of Redis keep the categories that Redis gives them.
REDIS_ADMIN_CATEGORIES = {'admin', 'dangerous', 'slow', 'fast', 'connection'}

OPEN_ROUTES = {'/livez', '/readyz', '/servez', '/health', '/', '/docs', '/docs/{page}', '/console/{file}'}
NAMELESS_ROUTES = {'/metrics', '/consensus/state', '/raft/state', '/cluster', '/stats', '/events', '/locks', '/locks/graph',
                   '/topics', '/session', '/sessions', '/session/{session}', '/connections', '/topics/counts'}
CONSUMER_ROUTES = {'/consume', '/ack', '/nack', '/extend'}
ADMIN_ROUTES = {'/lock/force', '/connections'}
READING_POSTS = {'/read', '/state', '/wait'}

PASSWORD = '#' + hashlib.sha256(b'pw').hexdigest()  # This hash is quick to check.
ENV = {**CALM, 'REQUEST_TIMEOUT': '30000'}


def among(call, names):
    return call.name in names or call.name.split('|')[0] in names


def log_in(node, user):
    client = Client(node.resp, host=node.host, timeout=60)
    if user is not None:
        client.cmd('AUTH', user, 'pw')
    return client


def make_users(cluster, users):
    """Creates the users and an administrator, turns user default off, and returns the administrator's connection."""
    wait_raised(cluster)
    with cluster.nodes[0].client(timeout=60) as client:
        for name, rules in {**users, 'root': '~* &* +@all'}.items():
            client.cmd('ACL', 'SETUSER', name, 'on', PASSWORD, *rules.split())
        client.cmd('ACL', 'SETUSER', 'default', 'off')
    return log_in(cluster.nodes[0], 'root')


def kinds_of_users(categories):
    """Maps a user name to its rules, and to a function that says whether it may make a call."""
    admin = categories['admin']

    def writes(call):
        return 'write' in call.flags and not among(call, CONSUMERS)

    def reads(call):
        return not (writes(call) or among(call, EXISTENCE)) or among(call, READ_AND_WRITE)

    def nameless(call):
        named = re.search(r'\b(key|resource|topic)\b', call.syntax)
        return among(call, NAMELESS) or (call.name in admin and not named)

    def without_names(call):
        return nameless(call) and call.name not in READ_EVERYTHING

    def outside_write(call):
        by_flag = 'write' in call.flags and '|' not in call.name and call.name not in categories['scripting']
        return not by_flag and call.name not in categories['write']

    users = {
        'no-commands': ('~* &*', lambda call: False),
        'no-names': ('&* +@all', without_names),
        'other-names': ('~elsewhere:* &* +@all', without_names),
        'names-in-another-selector': ('&* +@all (~*)', without_names),
        'read-names': ('%R~* &* +@all', lambda call: nameless(call) or not writes(call)),
        'write-names': ('%W~* &* +@all', lambda call: without_names(call) if nameless(call) else not reads(call)),
        'not-admin': ('~* &* +@all -@admin', lambda call: call.name not in admin),
        'not-write': ('~* &* +@all -@write', outside_write),
    }
    for category, members in categories.items():
        if members:
            users[f'only-{category}'] = (f'~* &* +@{category}', lambda call, members=members: call.name in members)
    return users


def first_word(node, user, words):
    """Runs a call on a connection of its own. Returns the first word of its error, or OK."""
    with log_in(node, user) as client:
        client.send(encode(*words))
        reply = client.read()
        return reply.word if isinstance(reply, RespError) else 'OK'


def categories_of(client):
    return {category: set(client.cmd('ACL', 'CAT', category)) for category in client.cmd('ACL', 'CAT')}


def test_administrative_commands_are_in_no_ordinary_category():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        categories, calls = categories_of(client), all_calls(client)
        flagged = {call.name for call in calls if 'admin' in call.flags and '|' not in call.name}
        assert {'cluster.backup', 'cluster.remove', 'lock.force'} <= flagged <= categories['admin']
        for name in sorted(categories['admin']):
            found = {category for category, members in categories.items() if name in members}
            assert found <= ({'admin', 'dangerous'} if '.' in name else REDIS_ADMIN_CATEGORIES), (name, found)
        for call in calls:
            assert call.name not in categories['read'] or 'write' not in call.flags, f'{call.name} is in @read'


@traits(tier='extended')
def test_every_command_as_each_kind_of_user():
    with Cluster(1, env=ENV) as cluster:
        node = cluster.nodes[0]
        with node.client() as client:
            categories, calls = categories_of(client), all_calls(client)
        users, wrong = kinds_of_users(categories), []
        with make_users(cluster, {name: rules for name, (rules, _) in users.items()}) as root:
            for call in (call for call in calls if call.name not in NO_LOGIN):
                # Before a login, a command of more than 8 arguments is a protocol error.
                if first_word(node, None, call.words) != ('NOAUTH' if len(call.words) <= 8 else 'ERR'):
                    wrong.append(f'{call.name} runs without a login')
                for user, (rules, may) in users.items():
                    # An allowed administrative command could stop the node, so only ACL DRYRUN checks it.
                    allowed = root.cmd('ACL', 'DRYRUN', user, *call.words) == 'OK'
                    if not (allowed and call.name in categories['admin']):
                        ran = first_word(node, user, call.words) != 'NOPERM'
                        assert ran == allowed, f'ACL DRYRUN and the command disagree about {call.words} for "{rules}"'
                    if allowed != may(call):
                        wrong.append(f'{call.name} is {"allowed" if allowed else "refused"} for "{rules}"')
        assert not wrong, ('\n'.join(wrong) + '\nGive the command its flags and names in its row, and its needs in '
                           'replicated/access/command_catalogue.c. If it is meant to be so, add it to a list at the top of this file.')


class EachUser:
    """A client for story(). It sends each request as every user that must be refused, then as a permitted user."""

    USERS = {'no-commands': '~* &*', 'no-names': '+@all', 'other-names': '~elsewhere:* +@all',
             'read-names': '%R~* +@all', 'write-names': '%W~* +@all', 'only-read': '~* +@read',
             'not-admin': '~* +@all -@admin',
             'ordinary': '~* +@read +@write +@lock +@queue +@cache +@cluster +@transaction +info'}

    def __init__(self, node):
        self.node, self.seen, self.wrong = node, set(), []

    @staticmethod
    def refused(method, route):
        if route in OPEN_ROUTES or route in ('/openapi.json', '/permissions'):
            return []
        writes = method != 'GET' and route not in READING_POSTS
        users = ['no-commands'] + (['only-read'] if writes else [])
        users += ['not-admin', 'ordinary'] if route in ADMIN_ROUTES else []
        if route not in NAMELESS_ROUTES:
            users += ['no-names', 'other-names']
            users += ['read-names' if writes and route not in CONSUMER_ROUTES else 'write-names']
        return users

    def send(self, user, method, path, body):
        headers = {'Authorization': 'Basic ' + base64.b64encode(f'{user}:pw'.encode()).decode()} if user else None
        return self.node.request(method, path, body, headers, timeout=60)

    def request(self, method, path, body=None, template=None):
        route = template or path.split('?')[0]
        self.seen.add((method, route))
        expected = [(user, 403) for user in self.refused(method, route)]
        expected += [] if route in OPEN_ROUTES else [(None, 401)]
        for user, status in expected:
            found = self.send(user, method, path, body)[0]
            if found != status:
                rules = self.USERS.get(user, 'no login')
                self.wrong.append(f'{method} {route} answers {found}, not {status}, for "{rules}"')
        return self.send('root' if route in ADMIN_ROUTES else 'ordinary', method, path, body)


def test_every_route_as_each_kind_of_user():
    with Cluster(1, env=ENV) as cluster, make_users(cluster, EachUser.USERS):
        door = EachUser(cluster.nodes[0])
        try:
            story(door, door)
        finally:
            assert not door.wrong, ('\n'.join(door.wrong) + '\nHave the route run a command or call http_lacks_right. '
                                    'If it is meant to be so, add it to a list at the top of this file.')
        paths = as_map(door.send('root', 'GET', '/openapi.json', None)[1])['paths']
        routes = {(method.upper(), path) for path, methods in paths.items() for method in methods
                  if method != 'parameters'}
        assert not routes - door.seen, f'add a request to story() in test_openapi.py for: {sorted(routes - door.seen)}'
