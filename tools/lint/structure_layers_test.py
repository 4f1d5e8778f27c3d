#!/usr/bin/env python3
"""Tests the rules of structure_layers.py and structure_replicated.py on small lists of includes."""
import unittest

import structure_layers as layers
import structure_replicated as replicated

HOST = 'keyspace/host/exec_report.c'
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


def replicated_findings(pairs=(), sources=None):
    includes = [layers.Include(layers.NODES + source, 7, layers.NODES + header) for source, header in pairs]
    found = []
    replicated.check({layers.NODES + path: code for path, code in (sources or {}).items()}, includes,
                     lambda path, line, *_: found.append((path.removeprefix(layers.NODES), line)))
    return found


class Layers(unittest.TestCase):
    def test_the_same_and_lower_layers_may_be_included(self):
        self.assertEqual(layer_findings([(HOST, 'replicated/engine/unit.h'), (HOST, 'node_state.h')]), [])

    def test_an_upward_include_is_reported_at_its_line(self):
        self.assertEqual(layer_findings([(HOST, ROUTING)]), [(layers.NODES + HOST, 7)])

    def test_only_the_wiring_of_a_service_may_include_every_layer(self):
        self.assertEqual(layer_findings([('cache_node/cache_service.c', ROUTING)]), [])
        for source in ('cache_node/cache_service.h', 'doors/missing_service.c', 'service.c'):
            self.assertEqual(len(layer_findings([(source, ROUTING)])), 1, source)

    def test_an_exception_covers_one_file_and_one_header(self):
        for other in ((HOST, 'keyspace/routing/route_command.h'), ('replicated/engine/unit.c', ROUTING)):
            self.assertEqual(layer_findings([(HOST, ROUTING), other], [(HOST, ROUTING)]),
                             [(layers.NODES + other[0], 7)])

    def test_an_exception_is_stale_if_its_include_is_gone_or_not_upward(self):
        downward = (HOST, 'node_state.h')
        for exception in ((HOST, ROUTING), downward):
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


class Replicated(unittest.TestCase):
    FROZEN = ('replicated/engine/execute.c', 'replicated/commands/keys/keys.c', 'lock_manager/machine/lock_sm.c', 'state_machine/dedup.h')

    def test_frozen_code_includes_only_frozen_code(self):
        for source in self.FROZEN:
            self.assertEqual(replicated_findings([(source, 'queue_node/machine/queue_sm.h'), (source, 'service_ids.h')]), [])
            for header in ('node_state.h', 'doors/command.h', ROUTING, 'cache_node/group_cache.h'):
                self.assertEqual(replicated_findings([(source, header), (HOST, header)]), [(source, 7)])

    def test_an_open_header_must_not_lead_to_the_node(self):
        chain = [(self.FROZEN[0], 'legacy/replay/a.h'), ('legacy/replay/a.h', 'legacy/replay/b.h'), ('legacy/replay/b.h', 'legacy/replay/a.h')]
        self.assertEqual(replicated_findings(chain), [])
        self.assertEqual(replicated_findings([*chain, ('legacy/replay/b.h', 'node_state.h')]), [(self.FROZEN[0], 7)])

    def test_frozen_code_cannot_declare_the_node_itself(self):
        code = 'struct node_id;\nvoid cache_send(struct node *n);\n'
        self.assertEqual(replicated_findings(sources={self.FROZEN[0]: code, HOST: code}), [(self.FROZEN[0], 2)])

    def test_an_exec_function_must_be_frozen(self):
        code = 'void a_command(struct command_context *c);\nstatic void b_command(struct command_context *c)\n{\n}\n'
        self.assertEqual(replicated_findings(sources={self.FROZEN[1]: code, 'doors/cmd_conn.c': code}), [('doors/cmd_conn.c', 2)])

    def test_a_report_returns_nothing(self):
        reports = replicated.REPORTS.removeprefix(layers.NODES)
        code = 'void report_flush(const struct execution *x);\nbool report_is_full(const struct execution *x);\n'
        self.assertEqual(replicated_findings(sources={reports: code}), [(reports, 2)])


if __name__ == '__main__':
    unittest.main()
