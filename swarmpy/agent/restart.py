"""Announces a planned restart to the leader, so that the node's tasks are not replaced."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from swarmpy.agent.stream import Stream
from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.errors import NotLeader, SwarmPyError, Unavailable, WrongState
from swarmpy.interfaces import Clock, Transport
from swarmpy.pb.dispatcher_pb2 import (
    AgentMessage,
    AnnounceRestartRequest,
    Heartbeat,
    Hello,
    ManagerMessage,
)
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.task_group import TaskGroup

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

CALL_TIMEOUT_S: Final = 2.0
"""Short, so that one unresponsive manager does not use up the node's heartbeat timeout."""
RETRY_S: Final = 0.1
HEARTBEAT_S: Final = 0.5


async def announce_restart(
    transport: Transport, managers: Sequence[str], hello: Hello, clock: Clock
) -> bool:
    """Try the managers in turn until the leader accepts. Return False after RESTART_GRACE_S.

    Call it after the agent's session has ended. A leader of the first release does not know the
    announcement; it gets a session with only heartbeats, until the next daemon replaces that.
    """
    addresses, leader = itertools.cycle(managers), ""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(RESTART_GRACE_S):
            while managers:
                channel, leader = transport.channel(leader or next(addresses)), ""
                try:
                    await _announce(DispatcherStub(channel), hello, clock)
                except SwarmPyError as error:
                    leader = error.leader if isinstance(error, NotLeader) else ""
                else:
                    return True
                finally:
                    await channel.close(None)
                await clock.sleep(RETRY_S)
    return False


async def _announce(stub: DispatcherAsyncStub, hello: Hello, clock: Clock) -> None:
    try:
        with convert_grpc_errors():
            await stub.AnnounceRestart(AnnounceRestartRequest(), timeout=CALL_TIMEOUT_S)
    except WrongState:  # UNIMPLEMENTED
        await _hold_session(stub, hello, clock)


async def _hold_session(stub: DispatcherAsyncStub, hello: Hello, clock: Clock) -> None:
    """Send heartbeats until another session of this node replaces this one."""
    call: Stream[AgentMessage, ManagerMessage] = Stream(stub.Session())  # type: ignore[call-arg]

    async def send_heartbeats() -> None:
        with contextlib.suppress(SwarmPyError):  # the reader gets the reason
            await call.send(AgentMessage(hello=hello))
            while True:
                await clock.sleep(HEARTBEAT_S)
                beat = Heartbeat(sent_at_ms=int(clock.now() * 1000))
                await call.send(AgentMessage(heartbeat=beat))

    error: SwarmPyError = Unavailable("the manager ended the session")
    async with TaskGroup() as group:
        sending = group.create_task(send_heartbeats())
        try:
            while await call.read() is not None:
                pass
        except SwarmPyError as failure:
            error = failure
        finally:
            sending.cancel()
            call.cancel()
    if not isinstance(error, WrongState):
        raise error
