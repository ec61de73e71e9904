"""When a task joins its stack. tests/simulation/test_colocation.py has whole deployments."""

import pytest

from swarmpy.core.model.volumes import no_volume
from swarmpy.core.routes.other_proxies.own_proxy import proxy_kind
from swarmpy.core.scheduler.context import SchedulingContext, StackLookup
from swarmpy.manager.queries.selectors import planned_colocation
from swarmpy.pb.objects_pb2 import Service, Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.view import View
from tests.core.scheduler.placement_builders import node, service, service_spec, task
from tests.core.scheduler.test_place import RUNNING, nodes_of, placed

OBSTACLES = {
    "none": lambda _node, _spec: None,
    "memory": lambda node, _spec: setattr(node.status, "memory_pressure", "low"),
    "docker": lambda _node, spec: spec.docker.SetInParent(),
    "kubernetes": lambda _node, spec: spec.task.pod.SetInParent(),
    "rule": lambda _node, spec: spec.task.placement.spread.append("node.labels.zone"),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_task_joins_its_stack_unless_something_prevents_it(obstacle):
    rows = [Service(id=name, stack_id="s", spec=service_spec(name)) for name in ("web", "db")]
    nodes, db = [node("a"), node("b")], task("db", service="db", on="b", state=RUNNING)
    OBSTACLES[obstacle](nodes[1], rows[0].spec)
    lookup = StackLookup(tasks_of=lambda key: [db] if key == "db" else [])
    context = SchedulingContext(
        stacks=lookup.planned(Stack(id="s", colocate=True), rows, no_volume)
    )
    expected = "b" if obstacle == "none" else "a"
    assert nodes_of(placed([task("t")], nodes, [db], context=context)) == [expected]


def test_an_existing_stack_is_colocated_only_on_request():
    view = View()
    view.stacks.put_all({"s": Stack(id="s", name="shop")})
    assert planned_colocation(view, StackSpec(name="shop")).colocate
    view.services.put_all({"web": Service(id="web", stack_id="s", spec=service_spec())})
    assert not planned_colocation(view, StackSpec(name="shop")).colocate
    assert planned_colocation(view, StackSpec(name="shop", colocate=True)).colocate


@pytest.mark.parametrize(
    ("image", "args", "kind"),
    [
        ("traefik:3", "", "traefik"),
        ("own:1", "--providers.docker", "traefik"),
        ("traefik:3", "--providers.swarm", ""),
        ("traefik:2", "--providers.docker.swarmMode=true", ""),
        ("nginxproxy/nginx-proxy", "", "nginx-proxy"),
        ("portainer/agent", "", ""),
    ],
)
def test_a_proxy_in_swarm_mode_sees_all_nodes(image, args, kind):
    row = service()
    container = row.spec.task.containers[0]
    container.image, container.args[:] = image, args.split()
    assert not proxy_kind(row)
    container.mounts.add(source="/var/run/docker.sock")
    assert proxy_kind(row) == kind
