"""Checks a history of list-append transactions for strict serializability, by the method of Jepsen's Elle.

Every object is a list, and every appended element is unique. The final value of a list therefore gives the order of
its writes, and each read shows which of them it came after. These dependencies, together with the order in real time,
must not form a cycle.
"""
import bisect
import collections
import dataclasses
import graphlib

OK, FAILED, UNKNOWN = 'ok', 'failed', 'unknown'
APPEND, READ, OBSERVE = 'append', 'read', 'observe'


@dataclasses.dataclass(eq=False)
class Transaction:
    """One atomic operation of a client.

    Each step is (APPEND, list, element), (READ, list, elements), or (OBSERVE, list, element). An observation, such as
    the delivery of a message, proves that one element exists and says nothing about the others.
    """

    steps: list
    start: float
    end: float
    outcome: str = OK
    after: tuple = ()  # The transactions that must take effect first, because they were pipelined before this one.
    label: str = ''

    def appends(self):
        return [(name, element) for kind, name, element in self.steps if kind == APPEND]

    def __str__(self):
        steps = [(kind, name, value[-3:] if kind == READ else value) for kind, name, value in self.steps]
        return f'{self.label} {steps} {self.outcome} {self.start:.3f}..{self.end:.3f}'


def anomalies(history, final):
    """Returns a description of each anomaly, starting with its kind. `final` maps every list to its last value."""
    writers = {append: txn for txn in history for append in txn.appends()}
    found = list(_wrong_writes(history, final, writers)) + list(_wrong_reads(history, final))
    return found or list(_cycles(history, final, writers))


def _wrong_writes(history, final, writers):
    stored = collections.Counter((name, element) for name, elements in final.items() for element in elements)
    for append, count in stored.items():
        if append not in writers:
            yield f'invented write: nobody appended {append}'
        elif count > 1:
            yield f'duplicate write: {append} was applied {count} times'
    for txn in history:
        applied = [append in stored for append in txn.appends()]
        if any(applied) and not all(applied):
            yield f'partial transaction: {txn}'
        elif txn.outcome == OK and not all(applied):
            yield f'lost write: {txn}'
        elif txn.outcome == FAILED and any(applied):
            yield f'aborted write: {txn}'


def _wrong_reads(history, final):
    for txn in (txn for txn in history if txn.outcome == OK):
        own, appended = set(txn.appends()), collections.defaultdict(list)
        for kind, name, value in txn.steps:
            if kind == APPEND:
                appended[name].append(value)
            elif kind == OBSERVE:
                if value not in final[name]:
                    yield f'dirty read: {txn}'
            elif value != final[name][:len(value)]:
                yield f'dirty read: {txn}'
            elif [element for element in value if (name, element) in own] != appended[name]:
                yield f'internal inconsistency: {txn}'


def _cycles(history, final, writers):
    before = collections.defaultdict(set)  # Maps a node of the graph to the nodes that must come before it.

    def order(first, second):
        if first is not second:
            before[second].add(first)

    for name, elements in final.items():
        for first, second in zip(elements, elements[1:]):
            order(writers[name, first], writers[name, second])
    completed = sorted((txn for txn in history if txn.outcome == OK), key=lambda txn: txn.end)
    for txn in completed:
        for earlier in txn.after:
            if earlier.outcome == OK:
                order(earlier, txn)
        for kind, name, value in txn.steps:
            if kind == OBSERVE:
                order(writers[name, value], txn)
            elif kind == READ:
                if value:
                    order(writers[name, value[-1]], txn)
                if len(value) < len(final[name]):
                    order(txn, writers[name, final[name][len(value)]])

    # The moments of completion are nodes too. That gives the real-time order with a linear number of edges.
    ends = [txn.end for txn in completed]
    for moment, txn in enumerate(completed):
        order(txn, moment)
        before[moment + 1].add(moment)
    for txn in history:
        ended = bisect.bisect_left(ends, txn.start)
        if ended:
            order(ended - 1, txn)
    try:
        graphlib.TopologicalSorter(before).prepare()
    except graphlib.CycleError as error:
        yield 'cycle:\n  ' + '\n  '.join(str(node) for node in error.args[1] if isinstance(node, Transaction))
