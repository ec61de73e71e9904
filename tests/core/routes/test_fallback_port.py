"""A Traefik router without a port reaches the exposed port, unless the task listens on port 80."""

import pytest

from swarmpy.core.container.port_readiness import PortWait, check_ports, needs_check, record_check
from swarmpy.core.container.state import Container, Listeners
from swarmpy.core.network.endpoints import service_endpoints
from swarmpy.core.network.gossip_endpoints import endpoint_of
from swarmpy.core.routes.fallback_port import lowest_exposed, set_fallback_port
from swarmpy.core.routes.table import ingress_table
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.objects_pb2 import Listening, Route, Service, Task, TaskStatus
from swarmpy.pb.types_pb2 import NODE_STATE_READY, TASK_STATE_RUNNING, TASK_STATE_STARTING
from swarmpy.runtime.docker.config import (
    FALLBACK_PORT_LABEL,
    PORTS_LABEL,
    ContainerPlan,
    use_fallback_port,
)
from tests.support import builders

RULE = "traefik.http.routers.r.rule: Host(`a.test`)"


def deployed(keys="", label=""):
    text = f"services: {{web: {{image: i, labels: {{{RULE}, {label}}}, {keys}}}}}"
    spec = load_stack_text(text, name="s", deployed={}).spec
    service = Service(id="s", spec=spec.services[0], ports=spec.services[0].endpoint.ports)
    route = Route(id="r", spec=spec.routes[0])
    task = Task(id="t", node_id="n1", service_name="s_web", ports=service.ports)
    set_fallback_port(task, [route])
    return service, route, task


@pytest.mark.parametrize(
    ("keys", "label", "image", "expected"),
    [
        ("", "", [9091], (80, 9091)),
        ("", "", [9091, 3000], (80, 3000)),
        ("", "", [22, 80], (80, 0)),
        ("", "", [], (80, 0)),
        ("expose: [53/udp, 3000-3005, 0, x]", "", [9091], (80, 3000)),
        ("expose: [22, 80]", "", [], (80, 0)),
        ("ports: ['9000:9000', '8000:8000']", "", [9091], (80, 8000)),
        ("ports: ['9000:9000']", "", [3000], (9000, 0)),
        ("", "traefik.http.services.s.loadbalancer.server.port: 80", [9091], (80, 0)),
    ],
)
def test_the_fallback_is_the_lowest_exposed_port(keys, label, image, expected):
    _, route, task = deployed(keys, label)
    fallback = lowest_exposed(task, image) if task.HasField("fallback_port") else 0
    assert (route.spec.backends[0].port, fallback) == expected


def test_the_fallback_port_is_bound_like_port_80():
    binding = [{"HostIp": "10.0.0.1", "HostPort": ""}]
    host = {"PortBindings": {"80/tcp": binding}}
    body = {"HostConfig": host, "ExposedPorts": {}, "Labels": {PORTS_LABEL: "80/tcp"}}
    use_fallback_port(ContainerPlan("c", body, {}), 9091)
    assert host["PortBindings"] == {"80/tcp": binding, "9091/tcp": binding}
    assert body["Labels"] == {PORTS_LABEL: "80/tcp,9091/tcp", FALLBACK_PORT_LABEL: "9091"}


ON_80, ON_9091 = Listening(found=True), Listening(found=True, fallback_port=9091)


@pytest.mark.parametrize(
    ("previous", "opens_at_s", "expected"),
    [
        (None, {80: 0, 9091: 0}, [(0, 80)]),
        (None, {9091: 0}, [(3, 9091)]),
        (None, {9091: 0, 80: 2}, [(2, 80)]),
        (None, {9091: 0, 80: 30}, [(3, 9091), (30, 80)]),
        (None, {9091: 100}, [(60, 80), (100, 9091)]),
        (ON_9091, {9091: 1}, [(1, 9091)]),
        (ON_80, {9091: 0, 80: 10}, [(10, 80)]),
        (ON_80, {9091: 0}, [(15, 9091)]),
    ],
)
def test_port_80_is_preferred(previous, opens_at_s, expected):
    task = Task(awaited_ports=[80], previous_listening=previous)
    status, served = TaskStatus(state=TASK_STATE_STARTING), []
    for now_s in range(200):
        if needs_check(task, status, Container("t", "c", running=True)):
            ports = frozenset(port for port, at in opens_at_s.items() if at <= now_s)
            found = Listeners(ports, fallback_port=9091)
            check = check_ports(task, status, found, PortWait(now_s * 1000), is_healthy=False)
            if check.listening is not None:
                status.state = TASK_STATE_RUNNING
                record_check(status, check)
                served.append((now_s, status.listening.fallback_port or 80))
    assert served == expected
    assert not status.warnings


@pytest.mark.parametrize(
    ("listening", "names_port", "host_ports"),
    [(ON_80, False, [30080]), (ON_9091, False, [39091]), (ON_9091, True, [])],
)
def test_only_a_route_without_a_port_follows_the_task(listening, names_port, host_ports):
    service, route, task = deployed()
    if names_port:
        route.spec.backends[0].ClearField("fallback_port")
    task.desired_state = task.status.state = TASK_STATE_RUNNING
    task.status.listening.CopyFrom(listening)
    for target in (80, 9091):
        task.status.ports.add(target=target, host_port=30000 + target)
    node = builders.node("n1")
    node.status.state, node.status.address = NODE_STATE_READY, "10.0.0.1"
    [pool] = ingress_table(
        [route], [service_endpoints(service, [task], {"n1": node})]
    ).pools.values()
    assert [upstream.port for upstream in pool.upstreams] == host_ports
    gossiped = {binding.target for binding in endpoint_of(task).ports}
    assert (80 in gossiped) == (not listening.fallback_port)
