"""Sends requests, with retries and failover, and decides what a failure says about the outcome."""
import enum
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeAlias

from ._cluster import Cluster, Node
from ._connection import Connection, LinkError, OnStall, ResourceError, TlsError, checked
from ._errors import TRANSIENT, DeniedError, Error, RefusedError, StoppedError, UnavailableError, UnknownOutcomeError
from ._pipeline import Pipeline
from ._protocol import Command, encode, random_id
from ._resp import CHUNK_BYTES, pack
from ._routes import hash_tag, service_of
from ._runtime import Stop
from ._time import now

# This receives the index and the reply of each command as it arrives. The index restarts when a request is resent.
OnReply: TypeAlias = Callable[[int, Any], None]
# This sends commands and reads their replies. It closes the connection unless all of them have been answered.
Dialogue: TypeAlias = Callable[[Connection, OnStall], Awaitable[None]]

RETRY_PAUSE = 0.05
# A node that has received a large command may be too busy with it to answer a health check.
PROCESSED_BYTES_PER_SECOND = 32 << 20
# These commands on keys go to the current node. They neither block nor leave state on their connection.
_UNROUTED_COMMANDS = frozenset(b"""
    APPEND DECR DECRBY EXISTS EXPIRE EXPIREAT GETBIT GETDEL GETEX GETRANGE GETSET INCR INCRBY INCRBYFLOAT MSET PERSIST PEXPIRE
    PEXPIREAT PSETEX PTTL SETBIT SETEX SETNX SETRANGE STRLEN TTL TYPE UNLINK HDEL HEXISTS HEXPIRE HGET HGETALL HINCRBY HINCRBYFLOAT
    HKEYS HLEN HMGET HMSET HSET HSETNX HVALS LINDEX LLEN LMOVE LPOP LPUSH LRANGE LREM LSET LTRIM RPOP RPUSH SADD SCARD SISMEMBER
    SMEMBERS SMISMEMBER SPOP SREM ZADD ZCARD ZCOUNT ZINCRBY ZPOPMAX ZPOPMIN ZRANGE ZRANGEBYSCORE ZRANK ZREM ZREMRANGEBYRANK
    ZREMRANGEBYSCORE ZREVRANGE ZREVRANK ZSCORE GEOADD GEOSEARCH PFADD PFCOUNT XACK XADD XDEL XLEN XTRIM EVAL EVALSHA""".split())
# Tasks share a connection for each of these commands, because the server runs their repetitions concurrently.
_SHARED_COMMANDS = _UNROUTED_COMMANDS.union(b"""
    GET MGET SET DEL DELEX LOCK.ACQUIRE LOCK.RELEASE LOCK.OBSERVE CACHE.LEASE QUEUE.PUBLISH QUEUE.PUBLISHBATCH QUEUE.ACK QUEUE.NACK
    QUEUE.EXTEND QUEUE.CANCEL QUEUE.PROMOTE QUEUE.REDRIVE QUEUE.DISCARD QUEUE.DESCRIBE QUEUE.STATE QUEUE.LAG QUEUE.INFO QUEUE.GROUPS
    QUEUE.SCAN QUEUE.DLQ""".split())
# A script may be slow, so a commit that has one keeps a connection to itself.
_SHARED_IN_COMMIT = _SHARED_COMMANDS - {b'EVAL', b'EVALSHA'}
# With EXEC in capitals, a node could take this client for phpredis, and report an error as each command's result.
_MULTI, _EXEC = pack([[b'MULTI']])[0], pack([[b'exec']])[0]


class Kind(enum.Enum):
    """What may be done with a request whose reply is lost."""
    READ = enum.auto()  # It is resent, and whether it was executed does not matter.
    IDEMPOTENT = enum.auto()  # It is resent.
    ONCE = enum.auto()  # It is not resent.
    MARKED = enum.auto()  # It is resent. It has the option SINCE, which lets only one attempt take effect.
    GUARDED = enum.auto()  # It is not resent. It is a DEL that WATCH guards, for cluster version 12.
    BATCH = enum.auto()  # It is resent, also if its reply is an array with a transient error.
    PIPELINE = enum.auto()  # Its commands are like READ. It returns their replies, including lasting errors.
    SERIES = enum.auto()  # Its commands are like ONCE. It returns the last one's reply.
    TRANSACTION = enum.auto()  # Its commands run in MULTI and include an acknowledgement, so it can be resent.


class Lane(enum.Enum):
    """How a request competes with the client's others for connections."""
    ORDINARY = enum.auto()
    UNSHARED = enum.auto()  # It is ordinary, but the server would not run it beside others of a shared connection.
    URGENT = enum.auto()  # It maintains or ends a lock or a delivery, and is sent even after the client is closed.
    WAITING = enum.auto()  # It may block at the server, so it must not count towards a limit.


_SINGLE_KINDS = (Kind.READ, Kind.IDEMPOTENT, Kind.ONCE, Kind.MARKED, Kind.BATCH)


class Channel:
    """Keeps a connection for a series of requests, while they go to one node. One caller at a time may use it."""

    def __init__(self, cluster: Cluster, lane: Lane) -> None:
        self.cluster = cluster
        self.process = cluster.enter()
        self.lane = lane
        self.node = cluster.current
        self.connection: Connection | None = None
        self.in_doubt = False  # An attempt of a MARKED request may have been executed. Only the caller clears this.

    async def request(self, kind: Kind, *commands: Command, timeout: float | None = None, stop: Stop | None = None,
                      on_reply: OnReply | None = None) -> Any:
        """Returns the reply to a request. It keeps trying for `timeout` seconds, by default those of the client."""
        self.process.check()
        return await _Request(self, kind, commands, timeout, stop, on_reply).start()

    async def converse(self, route: Command, dialogue: Dialogue, stop: Stop) -> None:
        """Runs a dialogue of reads at the node that would get the command `route`, and repeats it during an outage."""
        await _Request(self, Kind.PIPELINE, [route], math.inf, stop, None, dialogue).start()

    def reserved(self) -> int:
        """Returns how many idle connections to leave for renewals, in case no more can be opened."""
        return 1 if self.cluster.held_locks and self.lane is not Lane.URGENT else 0

    def move_to(self, node: Node) -> Connection | None:
        """Returns a connection to the node, unless one must be opened."""
        if self.connection:
            if self.node is node and self.connection.is_usable():
                return self.connection
            # A node renews a consumer's membership for as long as its connection is open.
            if self.node is node or self.lane is Lane.WAITING or now() < self.node.avoided_until:
                self.connection.close()
            self.close()
        self.node, self.connection = node, node.take_idle(self.reserved())
        return self.connection

    def close(self) -> None:
        """Returns the connection to its pool."""
        connection, self.connection = self.connection, None
        if connection:
            self.node.put(connection)


async def request(cluster: Cluster, kind: Kind, *commands: Command, timeout: float | None = None,
                  stop: Stop | None = None, lane: Lane = Lane.ORDINARY,
                  if_sent_once: Callable[[], None] | None = None) -> Any:
    """Sends a single request, as Channel.request() does, on any connection of the pool."""
    if cluster.closed and lane is not Lane.URGENT:
        cluster.check_open()
    channel = Channel(cluster, lane)
    try:
        reply = await (attempts := _Request(channel, kind, commands, timeout, stop, None)).start()
    finally:
        channel.close()
    if if_sent_once and not attempts.was_resent:
        if_sent_once()
    if not cluster.runtime.is_blocking and lane is not Lane.URGENT:
        await cluster.runtime.wait_to_resume()
    return reply


async def request_publish(cluster: Cluster, kind: Kind, head: Command, options: Command, timeout: float | None = None) -> Any:
    """Sends a publish with an IDEM id, which makes the server forget that of the writer's previous command.

    A writer is not reused while an abandoned attempt may still arrive (docs/internals/queue.md, "Deduplication").
    """
    idle = cluster.enter().idle_writers
    try:
        writer = idle.pop()
    except IndexError:
        writer = random_id()
    return await request(cluster, kind, [*head, 'IDEM', f'~{random_id()}~{writer}', *options], timeout=timeout,
                         if_sent_once=lambda: idle.append(writer))


def _without_transient(replies: list[Any]) -> list[Any]:
    """Returns the replies, or raises the first transient error among them."""
    checked(next((reply for reply in replies if isinstance(reply, TRANSIENT)), None))
    return replies


def _results(replies: list[Any]) -> Any:
    """Returns the reply to EXEC, or raises the first error among the replies to a transaction's commands."""
    return [checked(reply) for reply in replies][-1]


class _Request:
    """The attempts to execute one command or transaction."""
    waiting_since: float
    was_resent = False

    def __init__(self, channel: Channel, kind: Kind, commands: Sequence[Command], timeout: float | None,
                 stop: Stop | None, on_reply: OnReply | None, dialogue: Dialogue | None = None) -> None:
        self._channel = channel
        self._cluster = cluster = channel.cluster
        self._kind = kind
        self._commands = commands
        self._pieces = pack(commands)
        self._stop = stop
        self._on_reply = on_reply
        self._dialogue = dialogue
        self._began = now()
        self._deadline = self._began + (cluster.timeout if timeout is None else timeout)
        command = commands[-1 if kind is Kind.TRANSACTION else 0]  # A handler's commit ends with its acknowledgement.
        self._name = encode(command[0]).upper()
        self._service = service_of(self._name) if len(command) > 1 else None
        self._group = cluster.group(self._service, command[1]) if self._service else None
        self._node = cluster.current
        self._is_shared = False
        self.sent = False  # The latest attempt has got as far as sending the command.
        self._maybe_executed = channel.in_doubt
        self._refusal: Error | None = None  # This explains a failure better than another node that is down.

    def start(self) -> Awaitable[Any]:
        """Returns the coroutine that executes the request."""
        if self._cluster.runtime.is_blocking or self._channel.lane is Lane.WAITING:
            return self._run()
        self._is_shared = self._channel.lane is not Lane.UNSHARED and self._may_share()
        return self._run() if self._is_shared and self._channel.lane is Lane.ORDINARY else self._run_in_turn()

    @property
    def _size(self) -> int:
        return sum(map(len, self._pieces))

    def _may_share(self) -> bool:
        """Returns True if the request is unlikely to delay those behind it on a connection."""
        if self._name not in _SHARED_COMMANDS or self._size > CHUNK_BYTES:
            return False
        if self._kind is Kind.TRANSACTION:
            return self._name == b'QUEUE.ACK' and all(encode(one[0]).upper() in _SHARED_IN_COMMIT for one in self._commands)
        if self._kind is Kind.PIPELINE and self._name == b'QUEUE.PUBLISH':
            return all(self._cluster.group('topics', command[1]) == self._group for command in self._commands)
        if self._kind not in _SINGLE_KINDS:
            return False
        if self._name == b'CACHE.LEASE':
            return len(self._commands[0]) == 2  # With options, it may be a wait or a renewal.
        if self._name in (b'QUEUE.REDRIVE', b'QUEUE.DISCARD'):
            return b'\r\nID\r\n' in self._pieces[0]  # Without IDs, it works through all dead letters.
        if self._name == b'LOCK.OBSERVE' and len(self._commands[0]) > 2:
            return False  # With CHANGED, it may block.
        if self._service != 'locks':
            return True
        if self._group is None and hash_tag(encode(self._commands[0][1])):
            return False  # The tag may select another Raft group.
        return b'\r\nWAIT\r\n' not in self._pieces[0].upper()

    def _pipeline(self) -> Pipeline:
        """Returns the pipeline for this command and its Raft group, which an outage of another group does not delay."""
        command, group = self._commands[0], self._group
        if self._name in _UNROUTED_COMMANDS and len(command) > (key := 3 if self._name.startswith(b'EVAL') else 1):
            group = self._cluster.group('keys', command[key])
        return Pipeline.at(self._node, (self._name, group), self._channel.reserved())

    async def _run_in_turn(self) -> Any:
        async with self._cluster.runtime.turn(self._channel.lane is Lane.URGENT, self._is_shared, self._deadline):
            self._channel.process.check()
            return await self._run()

    async def _run(self) -> Any:
        cluster, channel, attempts = self._cluster, self._channel, 0
        while True:
            if attempts or self._stop:
                self._check_stop()
            attempts += 1
            self._node = node = cluster.leaders.get(self._group, cluster.current)
            self.sent = False
            if self._is_shared and self._kind is Kind.TRANSACTION and not node.has_safe_multi:
                self._is_shared = False
                return await self._run_in_turn()
            try:
                if self._is_shared and self._kind is Kind.TRANSACTION:
                    whole, count = b''.join([_MULTI, *self._pieces, _EXEC]), len(self._commands) + 2
                    reply = _results(await Pipeline.for_commit(node, channel.reserved()).call(self, [whole], count))
                elif self._is_shared:
                    packed = self._pieces if self._kind in _SINGLE_KINDS else [b''.join(pack([one])) for one in self._commands]
                    replies = await self._pipeline().call(self, packed)
                    reply = replies[0] if self._kind in _SINGLE_KINDS else _without_transient(replies)
                elif self._kind in _SINGLE_KINDS:
                    connection = channel.move_to(node) or await self._connect()
                    self.sent = True
                    reply, = await connection.exchange(self._pieces, 1, self.on_stall)
                else:
                    reply = await self._attempt_several()
                return self._checked_batch(checked(reply)) if self._kind is Kind.BATCH else checked(reply)
            except StoppedError:
                raise
            except Error as error:
                self.was_resent = True
                await self._prepare_retry(error, tried_all=attempts % len(cluster.nodes) == 0)

    async def _prepare_retry(self, error: Error, tried_all: bool) -> None:
        """Returns when the next attempt may begin, or raises the request's outcome."""
        self._note(error)
        is_turned_away = not self.sent and isinstance(error, (DeniedError, RefusedError, ResourceError))
        if is_turned_away and self._node is not self._cluster.current and now() < self._deadline:
            # A leader is only a preference. The current node's connections outlast a changed password, for example.
            self._cluster.leave(self._node, str(error))
            return
        if tried_all and isinstance(self._refusal, TlsError) and not self._cluster.has_connected:
            raise DeniedError(str(self._refusal)) from None
        if not self._may_retry(error):
            raise self._outcome(error) from None
        if tried_all or not isinstance(error, LinkError):
            await self._cluster.runtime.sleep(RETRY_PAUSE)

    def _checked_batch(self, results: list[Any]) -> list[Any]:
        if errors := [result for result in results if isinstance(result, Error)]:
            if len(errors) < len(results) or any(map(self._is_unsettled, errors)):
                self._maybe_executed = True
            raise errors[0]
        return results

    async def _attempt_several(self) -> Any:
        """Makes one attempt at a request that consists of several commands."""
        if self._kind is Kind.TRANSACTION:
            return await self._transaction()
        if self._kind is Kind.GUARDED and (results := await self._try_guarded()):
            return results[0]
        connection = await self._connect()
        self.sent = True
        if self._dialogue:
            return await self._dialogue(connection, self.on_stall)
        if self._on_reply:
            replies = await self._report_replies(connection, self._on_reply)
        else:
            replies = await connection.exchange(self._pieces, len(self._commands), self.on_stall)
        return _without_transient(replies) if self._kind is Kind.PIPELINE else replies[-1]

    async def _report_replies(self, connection: Connection, on_reply: OnReply) -> list[Any]:
        replies = []
        try:
            for index in range(len(self._commands)):
                replies += await connection.exchange(() if index else self._pieces, 1, self.on_stall)
                on_reply(index, replies[-1])
        except BaseException:
            connection.abort()
            raise
        return replies

    async def _connect(self) -> Connection:
        self.sent = False
        channel, node = self._channel, self._node
        if connection := channel.move_to(node):
            return connection
        if self._cluster.runtime.is_blocking and channel.lane in (Lane.ORDINARY, Lane.UNSHARED):
            channel.connection = await node.acquire(channel.reserved(), self._deadline, self.on_stall)
        else:
            channel.connection = await node.connect(self._deadline, self.on_stall)
        channel.process.check()
        return channel.connection

    async def _try_guarded(self) -> list[Any] | None:
        """Sends a DEL in a transaction that watches its key, and returns the reply to EXEC.

        DEL has no IDEM id, and a node that was cut off may still execute an attempt that was abandoned. With
        WATCH, that attempt cannot undo a later write. None means that the write must be sent without a guard: the user
        may not use transactions, or the key has other writers, which could starve one.
        """
        try:
            return await self._transaction([b'WATCH', self._commands[0][1]])
        except Error as error:
            if error.code in ('NOPERM', 'EXECABORT'):
                return None
            raise

    async def _transaction(self, *preamble: Command) -> list[Any] | None:
        """Returns the reply to EXEC."""
        connection = await self._connect()
        is_clean = False  # The connection is neither watching nor inside MULTI.
        try:
            pieces, count = [*self._pieces], len(self._commands) + 1
            if connection.has_safe_multi and not preamble:
                pieces[0], count = _MULTI + pieces[0], count + 1
            else:  # The commands wait for these replies, or a refusal would let them run unguarded.
                replies = await connection.exchange(pack([*preamble, [b'MULTI']]), len(preamble) + 1, self.on_stall)
                is_clean = not connection.has_safe_multi and all(isinstance(reply, Error) for reply in replies)
                _results(replies)
            pieces[-1] += _EXEC
            self.sent = True
            results: list[Any] | None = _results(await connection.exchange(pieces, count, self.on_stall))
            is_clean = True
            return results
        finally:
            if not is_clean:
                connection.close()

    def _check_stop(self) -> None:
        if self._stop and self._stop():
            raise StoppedError('the stop event was set')
        self._channel.process.check()

    def on_stall(self, since: float) -> None:
        self._check_stop()
        if self.sent:
            since += self._size / PROCESSED_BYTES_PER_SECOND
        if self._node.failed_at > since:
            raise LinkError(f'{self._node.endpoint.address}: the node is frozen or cut off')
        if now() >= self._deadline:
            raise LinkError(f'{self._node.endpoint.address}: no answer in time')
        self._cluster.suspect(self._node, since)

    def _is_unsettled(self, error: Error) -> bool:
        """Returns True if the attempt that has failed with this error may have been executed."""
        return self.sent and isinstance(error, (LinkError, UnknownOutcomeError))

    def _note(self, error: Error) -> None:
        """Records what a failed attempt says about the command and about its node."""
        if not isinstance(error, TRANSIENT) or isinstance(error, ResourceError):
            return
        if self._is_unsettled(error):
            self._maybe_executed = True
            self._channel.in_doubt = self._kind is Kind.MARKED
        if error.code or isinstance(error, TlsError):
            self._refusal = error
        if isinstance(error, TlsError):
            self._cluster.warn_of_tls_refusal(error)
        if not self.sent or isinstance(error, LinkError) or error.code in ('NOQUORUM', 'NOREPLICAS', 'SEALED'):
            self._cluster.leave(self._node, str(error))
        else:  # A node that keeps refusing is checked like one that does not reply.
            self._cluster.suspect(self._node, self._began)

    def _may_retry(self, error: Error) -> bool:
        if self._is_unsettled(error) and self._kind in (Kind.ONCE, Kind.GUARDED, Kind.SERIES):
            return False
        return isinstance(error, TRANSIENT) and now() + RETRY_PAUSE < self._deadline

    def _outcome(self, error: Error) -> Error:
        """Returns the exception for the caller, given that of the last attempt."""
        # The refusal of a retry does not show that an earlier attempt had no effect.
        if self._maybe_executed and self._kind not in (Kind.READ, Kind.PIPELINE):
            return UnknownOutcomeError(f'the request may or may not have been executed: {error}', error.code)
        if isinstance(error, TRANSIENT):
            cause = self._refusal or error
            return UnavailableError(f'no node served the request in time: {cause}', cause.code)
        return error
