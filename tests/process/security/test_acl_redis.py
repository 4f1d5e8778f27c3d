"""Applies the same random ACL rules, valid and invalid, to Redis and Synaxis, and compares the permissions."""
import random

from harness import Cluster, wait_raised
from resp import Client, RespError
from streams_compare import Redis
from traits import traits

RULES = """on off nopass resetpass reset ~* ~a* ~b %R~a* %W~a* %RW~c %rw~c %R~b allkeys resetkeys &* &a* &b allchannels resetchannels +@all -@all
allcommands nocommands +get -get +set +@read -@read +@write +@string -@dangerous +@fast +client -client +client|id +client|kill -client|kill
+config|get -config|get +select|0 +select|1 +get|a +mget +eval +acl|whoami -acl +@admin +@connection -@keyspace +xread +xreadgroup +GET
-@ALL OFF sanitize-payload clearselectors +nothing -nothing +@nothing foo ~ %~a %X~a & + - ( ) () (+get (on) -select|0 +client|nothing +|x
+get| +client| +client|id| +client|id|x +get|a|b ~a\tb #zz !zz""".split() + [
    '(~x* +set)', '(%R~a* +get)', '(+@all -get ~a)', '( ~a)', '(~a )', '~a b', '']
LINES = """GET a|GET ab|GET b|GET x1|SET a 1|SET x1 1|SET a 1 GET|MGET a b|MSET a 1 b 2|DEL a|INCR a|GETSET a 1|GETDEL a|STRLEN a|EXISTS a b|TYPE a
RENAME a b|COPY a b|CLIENT ID|CLIENT KILL x|CLIENT|CLIENT LIST|CONFIG GET x|CONFIG SET x y|SELECT 0|SELECT 1|FLUSHALL|KEYS *|SCAN 0|INFO
PING|AUTH x|HELLO|SUBSCRIBE a|SUBSCRIBE b zz|PSUBSCRIBE a* b|XREAD STREAMS a b 0 0|XREADGROUP GROUP g c STREAMS a >|XADD a * f v|XACK a g 1|XLEN a
XRANGE a - +|XGROUP CREATE a g 0|XINFO STREAM a|ACL WHOAMI|ACL LIST|SETBIT a 1 1|BITCOUNT a|EXPIRE a 5|TTL a|OBJECT ENCODING a
MEMORY USAGE a|APPEND a 1|GETRANGE a 0 1|GETEX a|TOUCH a|UNLINK a|DBSIZE|TIME|MULTI|WAIT 0 0|COMMAND COUNT|LCS a b|MSETNX a 1
XCLAIM a g c 0 1|XAUTOCLAIM a g c 0 0|XPENDING a g|SCRIPT LOAD x|RESET|QUIT|NOSUCH a|GET|GET a b|CLIENT NOSUCH|RANDOMKEY|SHUTDOWN|ROLE
SETEX a 1 1""".replace('\n', '|').split('|')
# The ACL categories of these commands differ from those in Redis, because Synaxis treats scripts as writes.
OTHER_HERE = ('eval', 'evalsha')


def ask(client, *words):
    try:
        return client.cmd(*words)
    except RespError as error:
        return '-' + error.text


def categories(client):
    found = {}
    for category in client.cmd('ACL', 'CAT'):
        for name in client.cmd('ACL', 'CAT', category):
            found.setdefault(name, set()).add(category)
    return found


@traits(tier='extended')
def test_rules_mean_what_they_do_to_redis():
    dice, wrong = random.Random(7), {}
    with Redis() as redis, Cluster(1) as cluster:
        wait_raised(cluster)
        with Client(redis.port) as theirs, cluster.nodes[0].client(timeout=30) as ours:
            for _ in range(250):
                taken = ['reset']
                for rule in ['reset', *dice.choices(RULES, k=dice.randint(1, 8))]:
                    expected, found = (ask(client, 'ACL', 'SETUSER', 'u', rule) for client in (theirs, ours))
                    if found != expected:
                        wrong.setdefault(f'SETUSER {rule!r}', (taken, expected, found))
                    taken = taken + [rule] if expected == 'OK' else taken
                for line in dice.sample(LINES, 25):
                    expected, found = (ask(client, 'ACL', 'DRYRUN', 'u', *line.split()) for client in (theirs, ours))
                    if found != expected:
                        wrong.setdefault(line, (taken, expected, found))
            there, here = categories(theirs), categories(ours)
    own = {'lock', 'queue', 'cache', 'cluster'}
    for name in sorted((set(there) & set(here)) - set(OTHER_HERE)):
        if there[name] != here[name] - own:
            wrong[name] = (there[name], here[name])
    assert not wrong, '\n'.join(f'{what}: {told}' for what, told in wrong.items())
