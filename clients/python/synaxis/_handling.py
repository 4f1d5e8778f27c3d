"""Runs the handler of one delivery, and reports every outcome except the acknowledgement, which deliveries share."""
import logging
import os
import threading
from typing import TYPE_CHECKING, Any

from ._delivery import Delivery
from ._errors import Error
from ._outcome import DeadLetter, Postpone, check_result, exit_child, failure_reason, nack_options
from ._result import encode_result, reply_address
from ._sockets import fork_guard
from ._time import milliseconds

if TYPE_CHECKING:
    from ._worker import Worker

log = logging.getLogger('synaxis')


async def handle(worker: 'Worker', delivery: Delivery, fields: dict[str, Any]) -> bool:
    """Returns True if the caller must acknowledge the message. If a report is lost, the message is delivered again."""
    await worker.park_in_child()
    if not await worker.isolation.wait_to_start(delivery, worker.should_stop):
        await _give_back(worker, delivery)
        return False
    delivery.reply_to = reply_address(worker.topic, worker.group, fields)
    result, failure = await worker.invoke(fields, delivery)
    delivery.is_settling = True
    if worker.pid != os.getpid():
        if fork_guard.forked_by == threading.get_ident():
            exit_child(failure)
        await worker.park_in_child()
    check_result(result)
    if delivery.committed and failure is None:
        await _store_result(worker, delivery, result)
    elif delivery.committed and failure is not None:
        log.error('the handler of the message %s failed after its commit', delivery.id, exc_info=failure)
        await worker.answer(delivery, 'error', failure_reason(failure))
    elif delivery.stale:
        log.warning('the message %s was cancelled or taken back while its handler ran', delivery.id,
                    exc_info=failure if isinstance(failure, Exception) else None)
    elif _stopped_halfway(delivery.commit_failure):
        await _reject(worker, delivery, DeadLetter(str(delivery.commit_failure)))
    elif delivery.is_excused:
        await _give_back(worker, delivery)
    else:
        return await _settle(worker, delivery, result, failure)
    return False


async def _settle(worker: 'Worker', delivery: Delivery, result: object, failure: BaseException | None) -> bool:
    if delivery.is_overdue and (failure is None or not worker.is_cancelled):
        cause, failure = failure, TimeoutError('the handler exceeded its time limit')
        failure.__cause__ = cause
    if failure is None:
        failure = delivery.commit_failure
    if failure is None:
        await _store_result(worker, delivery, result)
    elif isinstance(failure, Postpone):
        delivery.return_delay = failure.delay
        await _give_back(worker, delivery)
    else:
        await _reject(worker, delivery, failure)
    return failure is None


def _stopped_halfway(failure: BaseException | None) -> bool:
    """Returns True if a commit has left writes without the acknowledgement. A redelivery would repeat them."""
    return isinstance(failure, Error) and failure.code == 'LIMIT' and 'earlier writes remain' in str(failure)


async def _reject(worker: 'Worker', delivery: Delivery, failure: BaseException) -> None:
    worker.isolation.note_failure(delivery)
    await worker.settle('QUEUE.NACK', delivery.receipt, *nack_options(failure, delivery.id, delivery.number))
    await worker.answer(delivery, 'nacked')


async def _store_result(worker: 'Worker', delivery: Delivery, result: object) -> None:
    if delivery.reply_to:
        await worker.answer(delivery, *encode_result(result))


async def _give_back(worker: 'Worker', delivery: Delivery) -> None:
    """Returns a message to its topic without using up a delivery."""
    await worker.settle('QUEUE.NACK', delivery.receipt, 'SILENT', 'DELAY', milliseconds(delivery.return_delay))
