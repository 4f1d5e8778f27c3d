"""Scripts cannot take a cluster down, either under tight process limits or when many of them loop forever."""
import subprocess

import harness
from harness import CALM, SLOW, Cluster, Skip, acquire, retry, wait_raised
from resp import RespError, encode
from traits import traits

TRAITS = traits(tier='full', pbft=True, tls=True)

# Each level goes through gsub and pcall, until Lua refuses to go deeper. At the bottom, cjson nests as far as it can.
DEEPEST = '''
cjson.decode_max_depth(1e6) cjson.encode_max_depth(1e6)
local function bottom()
    local t = {} for i = 1, 10000 do t = {t} end
    pcall(cjson.encode, t) pcall(cmsgpack.pack, t) pcall(cjson.decode, string.rep('[', 20000))
    pcall(cmsgpack.unpack, string.rep('\\145', 20000)) pcall(string.find, string.rep('a', 2000), string.rep('a?', 2000))
end
local function down(n) if n == 0 then bottom() else string.gsub('a', 'a', function() down(n - 1) end) end end
down(190)
return #string.rep('x', 3e6)
'''


def under(limits):
    """A wrapper that starts a node with these arguments of ulimit."""
    if harness.MEMORY_SLACK > 1:
        raise Skip('a sanitizer reserves terabytes of address space')
    return ['sh', '-c', f'ulimit {limits} && exec "$@"', 'sh']


def test_scripts_run_with_little_address_space_and_stack():
    with Cluster(3, env=CALM, wrapper=under('-v 3000000 && ulimit -S -s 256')) as cluster:
        wait_raised(cluster)
        assert retry(cluster.nodes[0].client().cmd, 'EVAL', DEEPEST, 0) == 3000000
        assert retry(cluster.nodes[0].client().cmd, 'EVAL', "return redis.call('INCR', KEYS[1])", 1, 'n') == 1
        for node in cluster.all:
            node.kill()
        cluster.start()
        for node in cluster.all:
            assert retry(node.client().cmd, 'GET', 'n') == '1'


@traits(tier='default')
def test_a_node_that_could_not_run_scripts_does_not_start():
    for limits, advice in (('-v 300000', 'ulimit -v'), ('-d 100000', 'ulimit -d'), ('-s 512', 'ulimit -s')):
        with Cluster(1, start=False, wrapper=under(limits)) as cluster:
            node = cluster.nodes[0].start()
            try:
                code = node.wait()
            except subprocess.TimeoutExpired:
                code = None
            assert code == 69 and advice in node.log(), f'ulimit {limits}: exit code {code}: {node.log()}'


def test_endless_scripts_run_once_each_and_locks_go_on():
    endless = "redis.call('INCR', KEYS[1]) while true do end"
    with Cluster(3, env={**CALM, 'WORK_CEILING': '20ms', 'REQUEST_TIMEOUT': str(int(60000 * SLOW))}) as cluster:
        wait_raised(cluster)
        clients = [cluster.nodes[i % 3].client(timeout=60) for i in range(12)]
        for i, client in enumerate(clients):
            script = encode('EVAL', f'{endless} -- {i}', 1, f'k{i}')  # Different scripts are not restrained.
            client.send(script if i % 2 else encode('MULTI') + script + encode('EXEC'))
        acquire(cluster.nodes[1].client(timeout=60), 'report')
        for i, client in enumerate(clients):
            reply = client.read() if i % 2 else [client.read() for _ in range(3)][2]
            reply = reply[0] if isinstance(reply, list) else reply  # At cluster versions 9 to 12, EXEC fails instead.
            assert isinstance(reply, RespError) and ('wrote stays' in reply.text or 'writes remain' in reply.text), reply
            assert client.cmd('GET', f'k{i}') == '1'
