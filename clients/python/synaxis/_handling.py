"""Runs the handler of one delivery, and reports every outcome except the acknowledgement, which deliveries share."""
import contextlib
import logging
import sys
from typing import TYPE_CHECKING, Any

from ._channel import Channel, Lane
from ._delivery import NOT_EXTENDED, Delivery
from ._errors import Error, lacks_room
from ._outcome import DeadLetter, Postpone, Retry, check_result, decisive, exit_child, failure_reason, traceback_of
from ._process import is_forking_thread, this_process
from ._result import result_options
from ._time import TICK, milliseconds

if TYPE_CHECKING:
    from ._worker import Worker

log = logging.getLogger('synaxis')

ROOM_DELAY = 3.0  # how long a message is postponed after its handler has found a database full
ROOM_PAUSE = 0.1  # Its slot rests this long, so that the worker does not race through a backlog that cannot be stored.


async def handle(worker: 'Worker', delivery: Delivery, fields: dict[str, Any]) -> bool:
    """Returns True if the caller must acknowledge the message. If a report is lost, the message is delivered again."""
    await worker.park_in_child()
    if not await worker.isolation.wait_to_start(delivery, worker.should_stop):
        await _give_back(worker, delivery)
        return False
    result, failure = await worker.invoke(fields, delivery)
    delivery.is_settling = True
    if worker.process is not this_process():
        if is_forking_thread():
            exit_child(failure)
        await worker.park_in_child()
    check_result(result)
    if not delivery.take_report():
        while not delivery.is_hang_reported:  # A worker that ended before the report would return the message.
            await worker.cluster.runtime.sleep(TICK)
    elif delivery.committed:
        if failure is not None:
            log.error('the handler of the message %s failed after its commit', delivery.id, exc_info=failure)
        _note_result(delivery, result, failure)
        return not delivery.is_settled
    elif delivery.stale:
        log.warning('the message %s was cancelled or taken back while its handler ran', delivery.id,
                    exc_info=failure if isinstance(failure, Exception) else None)
        _note_result(delivery, result, None)
        # The receipt of a delivery that has timed out is still good until the message is delivered again.
        return delivery.has_returned and not (delivery.knows_of_loss or delivery.is_overdue or delivery.commit_failure)
    elif _stopped_halfway(delivery.commit_failure):
        await _reject(worker, delivery, DeadLetter(str(delivery.commit_failure)))
    elif delivery.is_excused:
        await _give_back(worker, delivery)
    else:
        return await _settle(worker, delivery, result, failure)
    return False


async def reject_hung(worker: 'Worker', delivery: Delivery) -> None:
    """Reports the failure of a handler that still runs after its time limit, with the place where its thread is."""
    frame = sys._current_frames().get(delivery.thread_id) if worker.cluster.runtime.is_blocking else None
    failure = time_limit_error().with_traceback(traceback_of(frame))
    try:
        if delivery.committed:
            _note_result(delivery, None, failure)
            await worker.acknowledge([delivery])
        else:
            await _reject(worker, delivery, failure)
    except Error as error:
        delivery.hang_report_failure = error
        worker.report(error)
    finally:
        delivery.is_hang_reported = True


def time_limit_error() -> TimeoutError:
    return TimeoutError('the handler exceeded its time limit')


async def _settle(worker: 'Worker', delivery: Delivery, result: object, failure: BaseException | None) -> bool:
    if delivery.is_overdue and (failure is None or not worker.is_cancelled):
        cause, failure = failure, time_limit_error()
        failure.__cause__ = cause
    if failure is None:
        failure = delivery.commit_failure
    if failure is None and delivery.knows_of_loss:
        failure = TimeoutError(NOT_EXTENDED)
    if failure is None:
        _note_result(delivery, result, None)
        return True
    failure = decisive(failure)
    if isinstance(failure, Postpone):
        delivery.return_delay = max(failure.delay, 0.001)  # Without a delay, it would keep its place in the queue.
        await _give_back(worker, delivery)
    elif isinstance(failure, Error) and lacks_room(failure) and await _allows_retries(worker):
        worker.report_no_room(failure)
        delivery.return_delay = ROOM_DELAY
        await _give_back(worker, delivery, 'REASON', str(failure))
        await worker.stopping.wait(ROOM_PAUSE)
    elif _was_interrupted(delivery, failure) and worker.isolation.excuse_once(delivery) and await _allows_retries(worker):
        log.warning('the message %s is returned, because its delivery could not be extended in time', delivery.id)
        await _give_back(worker, delivery)
    else:
        await _reject(worker, delivery, failure)
    return False


def _was_interrupted(delivery: Delivery, failure: BaseException) -> bool:
    """Returns True if a handler has failed after the worker's clock had declared its delivery lost."""
    return delivery.lost and not delivery.is_overdue and not isinstance(failure, (DeadLetter, Retry))


async def _allows_retries(worker: 'Worker') -> bool:
    """Returns True if the topic is known to let a handler run twice."""
    with contextlib.closing(Channel(worker.cluster, Lane.ORDINARY)) as channel:
        await worker.read_topic_options(channel)
    return worker.max_deliveries not in (None, 1)


def _stopped_halfway(failure: BaseException | None) -> bool:
    """Returns True if a commit has left writes without the acknowledgement, as it can at cluster version 12."""
    return isinstance(failure, Error) and failure.code == 'LIMIT' and 'earlier writes remain' in str(failure)


async def _reject(worker: 'Worker', delivery: Delivery, failure: BaseException) -> None:
    worker.isolation.note_failure(delivery)
    await worker.reject(delivery, failure)


def _note_result(delivery: Delivery, result: object, failure: BaseException | None) -> None:
    """Prepares the acknowledgement of a plain handler. A task's job has done that itself."""
    if delivery.has_outcome and delivery.worker and not delivery.job:
        delivery.result_options = (result_options(result, delivery.worker.cluster.codec) if failure is None
                                   else ['RESULT', failure_reason(failure), 'TYPE', 'error'])


async def _give_back(worker: 'Worker', delivery: Delivery, *options: str) -> None:
    """Returns a message to its topic without using up a delivery."""
    delivery.is_excused = True
    await worker.settle('QUEUE.NACK', delivery.receipt, 'SILENT', 'DELAY', milliseconds(delivery.return_delay), *options)
