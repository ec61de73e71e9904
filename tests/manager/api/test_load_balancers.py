"""Creating, updating and removing load balancers, and reporting their backends."""

import pytest

from swarmpy.errors import AlreadyExists, Conflict, InvalidInput, NotFound
from swarmpy.manager.api.load_balancers import LoadBalancers
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateLoadBalancerRequest,
    GetLoadBalancerRequest,
    ListLoadBalancersRequest,
    RemoveLoadBalancerRequest,
    UpdateLoadBalancerRequest,
)
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import BalancedPort, LoadBalancerSpec, TaskWeight
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.manager.one_manager import leader_context, put
from tests.support import builders

V1 = TaskWeight(label="v", value="1", weight=9)


def front(*ports: BalancedPort, **selector: str) -> LoadBalancerSpec:
    return LoadBalancerSpec(
        name="front", ports=ports or [BalancedPort(port=80)], selector=selector or {"app": "web"}
    )


async def context_with_tasks() -> ManagerContext:
    """Return a context with two ready app=web tasks: one in stack k1 and one in no stack."""
    ctx = await leader_context()
    services, tasks = [], []
    for name, stack_id in (("alone", ""), ("shop_web", "k1")):
        service = builders.service(name)
        service.stack_id = stack_id
        service.spec.task.labels["app"] = "web"
        services.append(service)
        tasks.append(builders.task(f"t-{name}", of=service, on="m1", state=TASK_STATE_RUNNING))
    await put(ctx.store, stacks=[Stack(id="k1", name="shop")], services=services, tasks=tasks)
    return ctx


async def test_the_summary_counts_backends_or_explains_why_there_are_none() -> None:
    api = LoadBalancers(await context_with_tasks())
    await api.create_load_balancer(CreateLoadBalancerRequest(spec=front()))
    found = await api.get_load_balancer(GetLoadBalancerRequest(load_balancer="front"))
    assert (found.tasks_ready, found.trouble) == (2, "")
    changed = UpdateLoadBalancerRequest(spec=front(app="db"), version=found.load_balancer.version)
    await api.update_load_balancer(changed)
    (found,) = (await api.list_load_balancers(ListLoadBalancersRequest())).load_balancers
    assert (found.tasks_ready, found.trouble) == (0, "no task has the labels app=db")
    with pytest.raises(Conflict, match="has changed"):
        await api.update_load_balancer(changed)


async def test_a_stacks_load_balancer_selects_only_that_stacks_tasks() -> None:
    ctx = await context_with_tasks()
    row = await LoadBalancers(ctx).create_load_balancer(CreateLoadBalancerRequest(spec=front()))
    async with ctx.store.update() as tx:
        with tx.load_balancers.edit(row.id) as edited:
            edited.stack_id = "k1"
    request = GetLoadBalancerRequest(load_balancer="front")
    assert (await LoadBalancers(ctx).get_load_balancer(request)).tasks_ready == 1


async def test_names_are_unique_and_a_load_balancer_can_be_removed() -> None:
    api = LoadBalancers(await leader_context())
    await api.create_load_balancer(CreateLoadBalancerRequest(spec=front()))
    with pytest.raises(AlreadyExists, match="a load balancer named 'front'"):
        await api.create_load_balancer(CreateLoadBalancerRequest(spec=front()))
    await api.remove_load_balancer(RemoveLoadBalancerRequest(load_balancer="front"))
    with pytest.raises(NotFound) as caught:
        await api.get_load_balancer(GetLoadBalancerRequest(load_balancer="front"))
    assert caught.value.remedy == "swarmpy balancer ls"


async def test_an_unknown_network_is_rejected() -> None:
    spec = front()
    spec.networks.add(network="nowhere")
    with pytest.raises(NotFound, match="no network is named 'nowhere'"):
        await LoadBalancers(await leader_context()).create_load_balancer(
            CreateLoadBalancerRequest(spec=spec)
        )


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (LoadBalancerSpec(name="a b", ports=[BalancedPort(port=80)]), "'a b' is not a valid name"),
        (front(BalancedPort(port=0)), r"ports\[0\].port: is 0"),
        (front(BalancedPort(port=80), BalancedPort(port=80)), "has a duplicate '80/tcp'"),
        (front(BalancedPort(port=80, target=1, target_name="x")), "cannot be combined with target"),
        (LoadBalancerSpec(name="a", external_name="x.y", selector={"a": "b"}), "selector: cannot"),
        (LoadBalancerSpec(name="a", weights=[V1, V1]), "has a duplicate 'v=1'"),
        (
            LoadBalancerSpec(name="a", weights=[V1], affinity_s=9),
            "cannot be combined with affinity_s",
        ),
        (
            LoadBalancerSpec(name="a", weights=[TaskWeight(weight=101)]),
            r"weights\[0\].weight: is 101, expected 0 to 100",
        ),
    ],
    ids=[
        "name",
        "port-0",
        "twice",
        "two-targets",
        "external",
        "weight-twice",
        "weight-or-affinity",
        "weight-101",
    ],
)
async def test_an_invalid_spec_is_rejected(spec: LoadBalancerSpec, expected: str) -> None:
    with pytest.raises(InvalidInput, match=expected):
        await LoadBalancers(await leader_context()).create_load_balancer(
            CreateLoadBalancerRequest(spec=spec)
        )
