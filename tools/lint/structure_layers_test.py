#!/usr/bin/env python3
"""Tests the rules of structure_layers.py on small lists of includes."""
import unittest

import structure_layers as layers

ENGINE = 'replicated/engine/execute.c'
ROUTING = 'keyspace/routing/client_queue.h'


def layer_findings(pairs, exceptions=()):
    includes = [layers.Include(layers.NODES + source, 7, layers.NODES + header) for source, header in pairs]
    found = []
    layers.check_layers([layers.NODES + path for pair in pairs for path in pair], includes,
                        dict.fromkeys(exceptions, 'a reason'), lambda path, line, *_: found.append((path, line)))
    return found


def legacy_findings(sources, header):
    found = []
    layers.check_legacy([layers.Include(source, 1, layers.LEGACY + header) for source in sources],
                        lambda path, *_: found.append(path))
    return found


class Layers(unittest.TestCase):
    def test_the_same_and_lower_layers_may_be_included(self):
        self.assertEqual(layer_findings([(ENGINE, 'replicated/engine/unit.h'), (ENGINE, 'node_state.h')]), [])

    def test_an_upward_include_is_reported_at_its_line(self):
        self.assertEqual(layer_findings([(ENGINE, ROUTING)]), [(layers.NODES + ENGINE, 7)])

    def test_only_the_wiring_of_a_service_may_include_every_layer(self):
        self.assertEqual(layer_findings([('cache_node/cache_service.c', ROUTING)]), [])
        for source in ('cache_node/cache_service.h', 'doors/missing_service.c', 'service.c'):
            self.assertEqual(len(layer_findings([(source, ROUTING)])), 1, source)

    def test_an_exception_covers_one_file_and_one_header(self):
        for other in ((ENGINE, 'replicated/commands/handlers.h'), ('replicated/engine/unit.c', ROUTING)):
            self.assertEqual(layer_findings([(ENGINE, ROUTING), other], [(ENGINE, ROUTING)]),
                             [(layers.NODES + other[0], 7)])

    def test_an_exception_is_stale_if_its_include_is_gone_or_not_upward(self):
        downward = (ENGINE, 'node_state.h')
        for exception in ((ENGINE, ROUTING), downward):
            self.assertEqual(layer_findings([downward], [exception]), [(layers.THIS_FILE, 1)])

    def test_a_new_folder_needs_a_layer(self):
        for source in ('geo/geo.c', 'geo/geo_service.c', 'keyspace/geo/geo.c', 'keyspace/geo.c', 'access/ldap/ldap.c'):
            self.assertEqual(layer_findings([(source, ROUTING)]), [(layers.NODES + source, 1)])

    def test_legacy_may_include_every_layer(self):
        self.assertEqual(layer_findings([('legacy/replay/old.c', ROUTING)]), [])


class Legacy(unittest.TestCase):
    def test_the_limit_counts_files_of_the_program_outside_legacy(self):
        users = [f'src/nodes/user{i}.c' for i in range(layers.LEGACY_USERS_MAX)]
        self.assertEqual(legacy_findings(users * 2 + ['tests/t.c', layers.LEGACY + 'replay/a.c'], 'replay/a.h'), [])
        self.assertIn('sim/more.c', legacy_findings([*users, 'sim/more.c'], 'replay/a.h'))

    def test_only_the_handlers_include_their_headers(self):
        outside = ['src/nodes/node.c', layers.LEGACY + 'replay/a.c']
        self.assertEqual(legacy_findings([*outside, layers.LEGACY_HANDLERS + 'a.c'], 'handlers/a.h'), outside)


if __name__ == '__main__':
    unittest.main()
