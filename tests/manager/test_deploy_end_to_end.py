"""Deploys, scales and removes a stack with all controllers and real sessions, without a network."""

import asyncio

from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.leader import CONTROLLERS, LeaderState
from swarmpy.pb.control_pb2 import DeployStackRequest, RemoveStackRequest, ScaleServiceRequest
from swarmpy.pb.dispatcher_pb2 import ManagerMessage
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import (
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
    TaskState,
)
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import leader_context, put
from tests.manager.stopped_clock import settle
from tests.support import builders

STACK = StackSpec(
    name="shop",
    services=[
        builders.service_spec("shop_web", replicas=4, ports=[PortConfig(target=80, published=8080)])
    ],
)


class InstantAgent:
    """An agent that immediately reports every task as being in its desired state."""

    def __init__(self, agent: FakeAgent) -> None:
        self._agent = agent
        self._read = 0
        self._sequence = 0
        self.routes: set[str] = set()

    def process(self) -> None:
        for message in self._agent.received[self._read :]:
            self._handle(message)
        self._read = len(self._agent.received)

    def _handle(self, message: ManagerMessage) -> None:
        for item in (*message.assignments.items, *message.diff.changed):
            if item.HasField("task"):
                stops = item.task.desired_state > TASK_STATE_RUNNING
                self._report(item.task.id, TASK_STATE_SHUTDOWN if stops else TASK_STATE_RUNNING)
            if item.HasField("service_endpoints"):
                self.routes.add(item.service_endpoints.id)

    def _report(self, task_id: str, state: TaskState.ValueType) -> None:
        self._sequence += 1
        self._agent.report(task_id, state, self._sequence)


async def converge(swarm: Swarm, agents: list[InstantAgent]) -> None:
    for _ in range(20):
        await swarm.clock.advance(0.1)
        await asyncio.sleep(0.002)  # controller requeues use the event loop's time
        for agent in agents:
            agent.process()
        await settle()


async def test_a_stack_is_deployed_scaled_and_fully_removed() -> None:
    ctx = await leader_context()
    nodes = ["w1", "w2"]
    await put(ctx.store, nodes=[builders.node(node) for node in nodes])
    swarm = Swarm(ctx, LeaderState(ctx, CONTROLLERS))
    view = ctx.store.view
    try:
        agents = [InstantAgent(await swarm.connect(node, cpus=4)) for node in nodes]
        await Stacks(ctx).deploy_stack(DeployStackRequest(spec=STACK))
        await converge(swarm, agents)
        running = [task for task in view.tasks if task.status.state == TASK_STATE_RUNNING]
        assert sorted(task.node_id for task in running) == ["w1", "w1", "w2", "w2"]
        (service,) = view.services
        assert all(agent.routes == {service.id} for agent in agents)

        await Services(ctx).scale_service(ScaleServiceRequest(service="shop_web", replicas=1))
        await converge(swarm, agents)
        live = [task for task in view.tasks if task.status.state == TASK_STATE_RUNNING]
        assert len(live) == 1

        await Stacks(ctx).remove_stack(RemoveStackRequest(stack="shop"))
        await converge(swarm, agents)
        assert (len(view.tasks), len(view.services), len(view.stacks)) == (0, 0, 0)
    finally:
        await swarm.close()
