#!/usr/bin/env python3
"""Plants one violation of each rule in a small tree and demands that check_structure.py names it, and nothing else."""
import os
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import check_structure  # noqa: E402

HEAD = '/* A file. */\n'
CLEAN = {
    'src/utils/buf.h': '',
    'src/utils/errors.h': '    X(ERR, 400, "what", "todo")\n    X(OOM, 507, "what", "todo")\n',
    'src/consensus/consensus.h': '#include "utils/buf.h"\n',
    'src/consensus/raft/raft.h': '#include "consensus/consensus.h"\nint raft_led(void);\n',
    'src/consensus/raft/raft.c': HEAD + '#include "consensus/raft/raft.h"\nint raft_led(void)\n{\n    return 1;\n}\n',
    'src/communication/messages.h': '#include "consensus/consensus.h"\n',
    'src/storage/store.h': '#include "consensus/consensus.h"\n',
    'src/storage/embedded/embedded.h': '#include "storage/store.h"\n',
    'src/storage/embedded/open.c': HEAD + '#include "storage/embedded/embedded.h"\n',
    'src/io/startup/store_backend.c': HEAD + '#include "storage/embedded/embedded.h"\n',
    'tests/storage/test_open.c': HEAD + '#include "storage/embedded/embedded.h"\n',
    'src/nodes/node.h': '#include "consensus/consensus.h"\n#include "storage/store.h"\n',
    'src/nodes/lock_manager/machine/lock_sm.h': '#include "utils/buf.h"\n',
    'src/nodes/queue_node/machine/queue_sm.h': '#include "utils/buf.h"\n',
    'src/nodes/lock_manager/fencing.h': '#include "utils/buf.h"\n',
    'src/nodes/queue_node/queue_machine.c': HEAD + '#include "nodes/lock_manager/fencing.h"\n',
    'src/nodes/legacy/old.c': HEAD + '#include "nodes/lock_manager/machine/lock_sm.h"\n#include "nodes/queue_node/machine/queue_sm.h"\n',
    'src/nodes/service_calls.c': HEAD + '#include "nodes/lock_manager/machine/lock_sm.h"\n',
    'src/io/loop.c': HEAD + '#include <uv.h>\n#include <unistd.h>\n#include "nodes/node.h"\nint x(void)\n{\n    return open("a", 0);\n}\n',
    'src/nodes/base_node.c': HEAD + '#include "nodes/node.h"\n/* time() and open() in a comment, "rand()" in a string */\n'
                                    'const char *s = "open(";\nint t(struct v *v)\n{\n    return v->time(1) + v.open(2);\n}\n',
    'src/main.c': HEAD + '#include "nodes/node.h"\n#include <unistd.h>\n',
    'sim/world.c': HEAD + '#include "nodes/node.h"\n',
}
LONG = HEAD + 'int f(void)\n{\n' + '    ;\n' * 71 + '}\n'
PLANTED = [
    ('arrow', 'src/utils/list.c', HEAD + '#include "consensus/consensus.h"\n'),
    ('arrow', 'src/communication/resp.c', HEAD + '#include "consensus/raft/raft.h"\n'),
    ('arrow', 'src/storage/log.c', HEAD + '#include "nodes/node.h"\n'),
    ('arrow', 'src/consensus/raft/store.c', HEAD + '#include "storage/store.h"\n'),
    ('service', 'src/nodes/queue_node/machine/queue.c', HEAD + '#include "nodes/lock_manager/machine/lock_sm.h"\n'),
    ('arrow', 'src/nodes/lock_manager/machine/lock_sm.c', HEAD + '#include "consensus/raft/raft.h"\n'),
    ('arrow', 'src/consensus/pbft/pbft.c', HEAD + '#include "consensus/raft/raft.h"\n'),
    ('arrow', 'sim/check.c', HEAD + '#include "consensus/raft/raft.h"\n'),
    ('protocol', 'src/nodes/links.c', HEAD + 'int f(void)\n{\n    return raft_led();\n}\n'),
    ('arrow', 'sim/disk.c', HEAD + '#include "../src/io/loop.h"\n'),
    ('arrow', 'src/io/log_thread.c', HEAD + '#include "storage/embedded/embedded.h"\n'),
    ('arrow', 'sim/faults.c', HEAD + '#include "storage/embedded/embedded.h"\n'),
    ('arrow', 'src/storage/redis/open.c', HEAD + '#include "storage/embedded/embedded.h"\n'),
    ('service', 'src/nodes/base_node/reads.c', HEAD + '#include "nodes/queue_node/machine/queue_sm.h"\n'),
    ('service', 'src/nodes/lock_manager/doors/cmd_lock.c', HEAD + '#include "nodes/queue_node/machine/queue_sm.h"\n'),
    ('service', 'src/nodes/doors/conn.c', HEAD + '#include "nodes/lock_manager/machine/lock_sm.h"\n'),
    ('service', 'src/nodes/cache_node/queries.c', HEAD + '#include "nodes/lock_manager/fencing.h"\n'),
    ('service', 'src/nodes/queue_node/machine/publish.c', HEAD + '#include "nodes/lock_manager/fencing.h"\n'),
    ('service', 'src/nodes/queue_node/claims.c', HEAD + '#include "nodes/lock_manager/machine/lock_sm.h"\n'),
    ('service', 'src/nodes/base_node/replica/apply.c', HEAD + '#include "nodes/lock_manager/fencing.h"\n'),
    ('service', 'src/nodes/lock_manager/fencing.h', '#include "nodes/lock_manager/machine/lock_sm.h"\n'),
    ('service', 'src/nodes/service_calls.h', '#include "nodes/lock_manager/fencing.h"\n'),
    ('replicated', 'src/nodes/state_machine/dedup.c', HEAD + '#include "../node.h"\n'),
    ('layer', 'src/nodes/queue_node/log/queue_log.c', HEAD + '#include "nodes/node.h"\n'),
    ('layer', 'src/nodes/geo/geo.c', HEAD),
    ('uv', 'src/cli/cli.c', HEAD + '#include <uv.h>\n'),
    ('pure', 'src/nodes/doors/http.c', HEAD + '#include <sys/socket.h>\n'),
    ('pure', 'src/consensus/dice.c', HEAD + 'int d(void)\n{\n    return rand ();\n}\n'),
    ('pure', 'src/storage/clock.c', HEAD + 'int d(void)\n{\n    return time(NULL);\n}\n'),
    ('function', 'src/io/long.c', LONG),
    ('function', 'tools/long.py', 'def f():\n' + '    pass\n' * 71),
    ('word', 'src/nodes/doors/cmd.c', HEAD + 'int f(void)\n{\n    call_error(c, "ERR", "x"); /* "-WORD text" */\n    call_error(c, "FULL", "x");\n}\n'),
    ('word', 'src/nodes/doors/say.c', HEAD + 'const char *s = "-OOM x", *t = "-NONE of ours";\n'),
    ('file', 'src/io/huge.h', '\n' * 701),
    ('head', 'src/io/bare.c', 'int x;\n'),
    ('undefined', 'src/io/gone.h', 'int here(void);\n'),
    ('unused', 'src/io/idle.c', HEAD + 'int f(int a)\n{\n    (void)a;\n    return 1;\n}\n'),
    ('constant', 'src/io/spare.c', HEAD + 'enum { WAIT_MS = 5, HERE = 1 };\nint x = HERE;\n'),
    ('label', 'src/io/said.c', HEAD + 'int x; /* as K8 wants it */\n'),
    ('marker', 'docs/internals/raft.md', 'later: TO' 'DO\n'),
    ('path', 'docs/internals/disk.md', 'see /ro' 'ot/notes\n'),
]


class Planted(unittest.TestCase):
    def findings(self, extra):
        with tempfile.TemporaryDirectory() as root:
            for name, text in {**CLEAN, 'src/io/loop.h': '', **extra}.items():
                path = os.path.join(root, name)
                os.makedirs(os.path.dirname(path), exist_ok=True)
                with open(path, 'w', encoding='utf-8') as stream:
                    stream.write(text)
            return check_structure.check_tree(root)[1]

    def test_clean_tree_has_no_findings(self):
        self.assertEqual(self.findings({}), [])


def planted_test(rule, name, text):
    def test(self):
        found = self.findings({name: text})
        if rule in ('service', 'replicated'):  # Such an include may also point upward, or leave the replicated code.
            found = [line for line in found if f': {rule}: ' in line]
        self.assertEqual(len(found), 1, found)
        self.assertRegex(found[0], f'^{name}:[0-9]+: {rule}: ')
    return test


for number, (rule, name, text) in enumerate(PLANTED, 1):
    setattr(Planted, f'test_{number:02d}_{rule}_{os.path.basename(name)}', planted_test(rule, name, text))

if __name__ == '__main__':
    unittest.main()
