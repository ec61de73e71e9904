"""A seeded client workload that creates, scales, updates and removes services.

Acknowledged writes must be present at the end. A write with an unknown outcome may or may not be.
The network may still deliver it, so that service is left alone for DOUBT_S.
"""

import asyncio
from collections.abc import Awaitable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from swarmpy.core.model.service import desired_replicas
from swarmpy.errors import (
    AlreadyExists,
    NotFound,
    OutcomeUnknown,
    SwarmPyError,
    TimedOut,
    Unavailable,
)
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    RemoveServiceRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Service
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.simulator.swarm.workload_specs import (
    BARE,
    JOBS,
    SERVICES,
    STATEFUL,
    UNSIZED,
    spec_of,
)

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub
    from tests.support.simulator.swarm.simulation import Swarm

REPLICAS = 6
CALL_S = 15.0
DOUBT_S = 30.0
"""Longer than the network can delay a request."""
PAUSE_S = (1.0, 6.0)

type Shape = tuple[int, str] | None
"""A service's (size, image), or None if it does not exist. The size may be UNSIZED."""


@dataclass(slots=True)
class Belief:
    """The state that the client expects one service to be in."""

    known: Shape = None
    doubts: list[Shape] = field(default_factory=list)
    """Other possible states, from writes with an unknown outcome."""
    wait_until_s: float = 0.0

    def acknowledge(self, shape: Shape) -> None:
        self.known, self.doubts = shape, []

    def doubt(self, shape: Shape, now_s: float) -> None:
        self.doubts.append(shape)
        self.wait_until_s = now_s + DOUBT_S

    def allows(self, shape: Shape) -> bool:
        return shape == self.known or shape in self.doubts


class Workload:
    """A client that sends one request at a time to a random running manager."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._rng = swarm.world.rng("workload")
        self._images = 0
        self.beliefs = {name: Belief() for name in SERVICES}

    async def run(self, seconds: float) -> None:
        """Send random requests for the given duration."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + seconds
        while loop.time() < end_s:
            await asyncio.sleep(self._rng.uniform(*PAUSE_S))
            name = self._rng.choice(SERVICES)
            if self.beliefs[name].wait_until_s <= loop.time():
                await self._random_operation(name, self.beliefs[name])

    async def _random_operation(self, name: str, belief: Belief) -> None:
        known = belief.known
        if known is None:
            shape = (self._size(name), self._new_image())
            create = CreateServiceRequest(spec=spec_of(name, shape))
            await self._send(belief, shape, lambda stub: stub.CreateService(create, timeout=CALL_S))
            return
        action = self._rng.choice(["scale", "scale", "update", "update", "remove"])
        if action == "remove":
            remove = RemoveServiceRequest(service=name)
            await self._send(belief, None, lambda stub: stub.RemoveService(remove, timeout=CALL_S))
        elif action == "update" or known[0] == UNSIZED or name == BARE or belief.doubts:
            shape = (known[0], self._new_image())
            update = UpdateServiceRequest(service=name, spec=spec_of(name, shape))
            await self._send(belief, shape, lambda stub: stub.UpdateService(update, timeout=CALL_S))
        else:
            shape = (self._replicas(), known[1])
            scale = ScaleServiceRequest(service=name, replicas=shape[0])
            await self._send(belief, shape, lambda stub: stub.ScaleService(scale, timeout=CALL_S))

    async def _send(self, belief: Belief, shape: Shape, call: Any) -> None:
        """Make one call and update the expected state from its outcome."""
        managers = [name for name in self._swarm.world.managers if self._swarm.hosts[name].is_up]
        if not managers:
            return
        stub: ControlAsyncStub = self._swarm.client(self._rng.choice(managers))
        self._swarm.story.tell("client_request", shape=shape)
        outcome = await self._outcome(call(stub))
        self._swarm.story.tell("client_response", shape=shape, error=outcome)
        self._update_expectation(belief, shape, outcome)

    async def _outcome(self, call: Awaitable[Any]) -> SwarmPyError | None:
        try:
            with convert_grpc_errors():
                await call
        except SwarmPyError as error:
            return error
        return None

    def _update_expectation(
        self, belief: Belief, shape: Shape, outcome: SwarmPyError | None
    ) -> None:
        if outcome is None:
            belief.acknowledge(shape)
        elif in_doubt(outcome):
            belief.doubt(shape, asyncio.get_running_loop().time())
        elif isinstance(outcome, NotFound):
            if not belief.allows(None):
                self._swarm.story.blame(f"an acknowledged service is gone: {outcome}")
            belief.acknowledge(None)
        elif isinstance(outcome, AlreadyExists) and belief.doubts:
            belief.acknowledge(belief.doubts[-1])

    def _size(self, name: str) -> int:
        may_be_global = name != BARE and name not in STATEFUL
        if name in JOBS or (may_be_global and self._rng.random() < 0.2):
            return UNSIZED
        return 1 if name == BARE else self._replicas()

    def _replicas(self) -> int:
        return self._rng.randint(1, REPLICAS)

    def _new_image(self) -> str:
        self._images += 1
        return f"demo:{self._images}"


def in_doubt(error: SwarmPyError) -> bool:
    """Return whether a write that failed with this error may still have been applied."""
    return isinstance(error, OutcomeUnknown | TimedOut) or type(error) is Unavailable


def shape_of(service: Service | None) -> Shape:
    """Return the size and image of a stored service, or None if it is absent or being removed."""
    if service is None or service.removing:
        return None
    image = service.spec.task.containers[0].image
    size = desired_replicas(service)
    return UNSIZED if size is None else size, image
