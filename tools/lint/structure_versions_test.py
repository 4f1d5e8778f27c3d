#!/usr/bin/env python3
"""Tests the rule of structure_versions.py on small trees."""
import pathlib
import tempfile
import unittest

import check_structure
import structure_versions as versions

CONSTANTS = {versions.FEATURES: 'CLUSTER_VERSION_FIRST = 1, FEATURE_OLD = 8, FEATURE_FLOOR = 12, FEATURE_NEW = 13, CLUSTER_VERSION_NEWEST = 13,',
             'src/utils/limits.h': 'enum { PACKED_SINCE = 11, FAR_AWAY = 99 };'}
DOOR, LIBRARY = 'src/nodes/doors/door.c', 'clients/python/synaxis/_cache.py'
OLD = ['if (n->cluster_version >= FEATURE_OLD)', 'needs(c, FEATURE_FLOOR);', 'o.version = CLUSTER_VERSION_FIRST;',
       'n->cluster_version >= 2', 'p->version_max<12', '9 <= n->cluster_version', 'cluster_version_of(n, group_of(c)) == 12u',
       'x->env.version != 7', 'm->cluster_version >= PACKED_SINCE']
CURRENT = ['n->cluster_version >= FEATURE_NEW', 'n->cluster_version < CLUSTER_VERSION_FLOOR', 'p->version_max != 0', 'table.version > 1',
           '/* FEATURE_OLD */', 'n->cluster_version > FAR_AWAY', 'n->cluster_version << 8', '{"GET", "0.3.0",\n FEATURE_OLD, get},']


def findings(texts, stored_data=()):
    found = []
    versions.check({**CONSTANTS, **texts}, lambda path, line, *_: found.append((path, line)), stored_data)
    return found


class VersionsTest(unittest.TestCase):
    def test_old_versions_are_refused_in_serving_code(self):
        for path in DOOR, 'sim/world.c', 'src/cli/status.h':
            for code in OLD:
                self.assertEqual(findings({path: f'/* A\nfile. */\n{code}'}), [(path, 3)], code)
            for code in CURRENT:
                self.assertEqual(findings({path: code}), [], code)

    def test_frozen_code_and_listed_files_may_test_them(self):
        paths = 'src/nodes/replicated/a.c', 'src/nodes/queue_node/machine/a.c', 'src/nodes/legacy/replay/a.c', 'tests/a.c', DOOR
        self.assertEqual(findings(dict.fromkeys(paths, '\n'.join(OLD)), [DOOR]), [])

    def test_a_needless_entry_is_refused(self):
        for texts in {}, {DOOR: CURRENT[0]}:
            self.assertEqual(findings(texts, [DOOR]), [(versions.THIS_FILE, 1)])

    def test_the_fallbacks_of_libraries_are_refused(self):
        for path in LIBRARY, 'clients/node/src/writer.ts', 'src/client/cache.c':
            for code in 'VERSION_11_ASSUMED_MS', '/* as at cluster version 11 */', 'before cluster version 12', 'clusterVersion === 10':
                self.assertEqual(findings({path: code}), [(path, 1)], code)
            self.assertEqual(findings({path: 'VERSION_12_ASSUMED_MS, as at cluster version 12, before cluster version 13'}), [])

    def test_the_next_release_is_told_what_to_delete(self):
        texts = {**CONSTANTS, DOOR: f'{OLD[0]}\n{CURRENT[0]}', LIBRARY: 'VERSION_12_ASSUMED_TIME = 60',
                 'src/nodes/replicated/a.c': CURRENT[0], 'src/nodes/apply.c': CURRENT[0]}
        self.assertEqual(versions.find_next(texts, ['src/nodes/apply.c']),
                         [(LIBRARY, 1, 'VERSION_12_ASSUMED_TIME'), (DOOR, 2, 'FEATURE_NEW')])

    def test_the_structure_check_runs_the_rule(self):
        with tempfile.TemporaryDirectory() as root:
            for name, text in {**CONSTANTS, DOOR: OLD[0]}.items():
                path = pathlib.Path(root, name)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)
            self.assertIn(f'{DOOR}:1: version: FEATURE_OLD', '\n'.join(check_structure.check_tree(root)[1]))


if __name__ == '__main__':
    unittest.main()
