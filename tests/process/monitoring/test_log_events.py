"""Each JSON log line names its event, and its group or peer where it has one. docs/log.md lists the events."""
import json
import os
import re

from harness import ROOT, Cluster, wait_for
from traits import traits

TRAITS = traits(pbft=True)


def lines(node):
    return [json.loads(line) for line in node.log().splitlines()]


def test_each_line_names_its_event():
    with open(os.path.join(ROOT, 'docs', 'log.md'), encoding='utf-8') as page:
        listed = set(re.findall(r'^\| `(\w+)` \|', page.read(), re.MULTILINE))
    with Cluster(3, env={'LOG_FORMAT': 'json'}) as cluster:
        leader = cluster.leader()
        other = next(node for node in cluster.nodes if node is not leader)
        assert any(line['event'] == 'leading' and line['group'] == 0 for line in lines(leader)), leader.log()
        assert leader.terminate() == 0
        wait_for('the loss of the link to be logged', lambda: any(line['event'] == 'link_lost' and line['peer'] == leader.name for line in lines(other)))
        seen = [line for node in cluster.all for line in lines(node)]
        assert all(line['event'] in listed and {'ts', 'level', 'node', 'msg'} <= set(line) for line in seen), listed
        assert {'start', 'settings', 'founding', 'linked', 'leading', 'stop'} <= {line['event'] for line in seen}
        assert all(isinstance(line['group'], int) for line in seen if line['msg'].startswith('group '))
