"""The data directories of every NODE_TYPE layout (tests/compat) open, give the recorded replies, and can be upgraded."""
from compat_engine import LAYOUTS
from test_compat_data import hold_conversations


def test_clusters_with_one_node_type():
    for name, nodes in LAYOUTS.items():
        if len(nodes) == 1:
            hold_conversations(name)


def test_clusters_with_several_node_types():
    for name, nodes in LAYOUTS.items():
        if len(nodes) > 1:
            hold_conversations(name)
