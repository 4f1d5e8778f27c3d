"""The checkers of test_combined.py accept correct histories and find each kind of anomaly."""
from cluster.combined_load import forgive_lost_writes, processing_anomalies, token_anomalies
from cluster.list_append import APPEND, FAILED, OBSERVE, READ, UNKNOWN, Transaction, anomalies


def kinds(found):
    return [anomaly.split(':')[0] for anomaly in found]


def concurrent(*steps, **options):
    return Transaction(list(steps), 0, 100, **options)


def test_correct_histories_pass():
    history = [concurrent((APPEND, 'x', 1), (READ, 'x', [1]), (APPEND, 'y', 2)),
               Transaction([(READ, 'x', [])], 1, 2),
               Transaction([(READ, 'y', [2]), (APPEND, 'x', 3)], 3, 4),
               Transaction([(APPEND, 'y', 4)], 5, 6, UNKNOWN),
               Transaction([(READ, 'y', [2])], 7, 8),
               concurrent((APPEND, 'y', 5), outcome=UNKNOWN),
               concurrent((APPEND, 'y', 6), outcome=FAILED)]
    assert anomalies(history, {'x': [1, 3], 'y': [2, 4]}) == []
    assert list(token_anomalies([(0, 9, 7), (1, 2, 5), (10, 11, 8)])) == []
    assert processing_anomalies([1, 2], [2, 1]) == []


def test_wrong_writes_are_found():
    both = [(APPEND, 'x', 1), (APPEND, 'y', 2)]
    for kind, txn, final in [('lost write', concurrent(*both), {'x': [], 'y': []}),
                             ('partial transaction', concurrent(*both, outcome=UNKNOWN), {'x': [1], 'y': []}),
                             ('aborted write', concurrent(*both, outcome=FAILED), {'x': [1], 'y': [2]}),
                             ('duplicate write', concurrent(*both), {'x': [1, 1], 'y': [2]}),
                             ('invented write', concurrent(*both), {'x': [1, 9], 'y': [2]})]:
        assert kinds(anomalies([txn], final)) == [kind]


def test_wrong_reads_are_found():
    for kind, steps in [('dirty read', [(APPEND, 'x', 1), (READ, 'x', [9, 1])]),
                        ('dirty read', [(APPEND, 'x', 1), (OBSERVE, 'x', 9)]),
                        ('internal inconsistency', [(APPEND, 'x', 1), (READ, 'x', [])]),
                        ('internal inconsistency', [(READ, 'x', [1]), (APPEND, 'x', 1)])]:
        assert kinds(anomalies([concurrent(*steps)], {'x': [1]})) == [kind], steps


def test_cycles_are_found():
    write_both, write_x = concurrent((APPEND, 'x', 1), (APPEND, 'y', 2)), concurrent((APPEND, 'x', 1))
    write_y, new_x = concurrent((APPEND, 'y', 2)), concurrent((READ, 'x', [1]))
    histories = {
        'read skew': [write_both, concurrent((READ, 'x', [1]), (READ, 'y', []))],
        'write skew': [concurrent((READ, 'y', []), (APPEND, 'x', 1)), concurrent((READ, 'x', []), (APPEND, 'y', 2))],
        'stale read': [Transaction(write_both.steps, 0, 1), Transaction([(READ, 'x', [])], 2, 3)],
        'old key after a new key': [write_both, Transaction([(READ, 'x', [1])], 1, 2),
                                    Transaction([(READ, 'y', [])], 3, 4)],
        'old key after a delivery': [write_both, Transaction([(OBSERVE, 'x', 1)], 1, 2),
                                     Transaction([(READ, 'y', [])], 3, 4)],
        'pipeline out of order': [write_x, write_y, concurrent((READ, 'x', []), after=(write_x,))],
        'pipeline out of order across keys': [write_both, new_x, concurrent((READ, 'y', []), after=(new_x,))],
    }
    for name, history in histories.items():
        assert kinds(anomalies(history, {'x': [1], 'y': [2]})) == ['cycle'], name
    crossed = [write_both, concurrent((APPEND, 'x', 3), (APPEND, 'y', 4))]
    assert kinds(anomalies(crossed, {'x': [1, 3], 'y': [4, 2]})) == ['cycle']


def test_write_back_may_lose_only_single_writes_during_a_fault():
    write, read, final = Transaction([(APPEND, 'x', 1)], 1, 2), Transaction([(READ, 'x', [1])], 3, 4), {'x': []}
    for on_copies, faults, expected in [({write, read}, [(0, 9)], []),
                                        ({write, read}, [(5, 9)], ['lost write', 'dirty read']),
                                        ({read}, [(0, 9)], ['lost write', 'dirty read']),
                                        ({write}, [(0, 9)], ['dirty read'])]:
        assert kinds(anomalies(forgive_lost_writes([write, read], final, on_copies, faults), final)) == expected


def test_wrong_tokens_and_deliveries_are_found():
    assert kinds(token_anomalies([(0, 1, 5), (2, 3, 5)])) == ['token granted twice']
    assert kinds(token_anomalies([(0, 1, 6), (2, 3, 5)])) == ['token fell']
    assert kinds(processing_anomalies([1, 2, 3], [1, 1, 3])) == ['not exactly once'] * 2
