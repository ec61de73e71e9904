"""Announces a planned restart to the leader, so that the node's tasks are not replaced."""

import asyncio
import contextlib
import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.errors import NotLeader, SwarmPyError
from swarmpy.interfaces import Clock, Transport
from swarmpy.pb.dispatcher_pb2 import (
    AnnounceRestartRequest,
)
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.rpc.grpc_errors import convert_grpc_errors

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

CALL_TIMEOUT_S: Final = 2.0
"""Short, so that one unresponsive manager does not use up the node's heartbeat timeout."""
RETRY_S: Final = 0.1


async def announce_restart(transport: Transport, managers: Sequence[str], clock: Clock) -> bool:
    """Try the managers in turn until the leader accepts. Return False after RESTART_GRACE_S.

    Call it after the agent's session has ended.
    """
    addresses, leader = itertools.cycle(managers), ""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(RESTART_GRACE_S):
            while managers:
                channel, leader = transport.channel(leader or next(addresses)), ""
                try:
                    stub: DispatcherAsyncStub = DispatcherStub(channel)
                    with convert_grpc_errors():
                        await stub.AnnounceRestart(AnnounceRestartRequest(), timeout=CALL_TIMEOUT_S)
                except SwarmPyError as error:
                    leader = error.leader if isinstance(error, NotLeader) else ""
                else:
                    return True
                finally:
                    await channel.close(None)
                await clock.sleep(RETRY_S)
    return False
