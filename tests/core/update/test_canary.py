"""When a canary cannot run, how it divides requests, and which version fills new slots."""

import pytest

from swarmpy.core.routes.table import ingress_table
from swarmpy.core.update.canary import canary_obstacle
from swarmpy.pb.dispatcher_pb2 import CanarySplit, ServiceEndpoints
from swarmpy.pb.http_pb2 import RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_PASSED,
    CANARY_STATE_RUNNING,
    ROLLOUT_STATE_UPDATING,
    Route,
)
from tests.core.update.test_rollout import deployed
from tests.support.builders import node, service, service_spec


def router(name):
    row = node(name)
    row.description.has_ingress = True
    return row


@pytest.mark.parametrize(
    ("backend", "nodes", "obstacle"),
    [
        (RouteBackend(service="web"), [router("n1"), node("n2")], ""),
        (RouteBackend(service="nginx"), [router("n1")], "no route"),
        (RouteBackend(service="web", mirror_percent=5), [router("n1")], "no route"),
        (RouteBackend(service="web"), [node("n1")], "no node runs the ingress"),
    ],
)
def test_a_canary_needs_a_route_and_a_router(backend, nodes, obstacle):
    web = service("s1", service_spec("web"))
    found = canary_obstacle(web, [RouteSpec(backends=[backend])], nodes)
    assert found.startswith(obstacle)
    assert bool(found) == bool(obstacle)


def endpoints(name, *task_ids, canary=None):
    found = ServiceEndpoints(id=name, name=name, canary=canary)
    frontend = found.frontends.add(port={"target": 80})
    for task_id in task_ids:
        frontend.backends.add(task_id=task_id, host="n1", port=30000)
    return found


@pytest.mark.parametrize(
    ("ready", "shares"),
    [
        (["old", "new"], {"old": 270, "new": 30, "other": 100}),
        (["old"], {"old": 300, "other": 100}),
        (["new"], {"new": 300, "other": 100}),
    ],
)
def test_a_canary_divides_only_the_share_of_its_own_service(ready, shares):
    route = Route(id="r")
    route.spec.backends.add(service="web", port=80, weight=3)
    route.spec.backends.add(service="next", port=80, weight=1)
    web = endpoints("web", *ready, canary=CanarySplit(percent=10, old_task_ids=["old"]))
    table = ingress_table([route], [web, endpoints("next", "other")])
    assert shares == {
        upstream.task_id: share.weight
        for share in table.routes[0].shares
        for upstream in table.pools[share.pool_id].upstreams
    }


def test_added_replicas_run_the_old_version_until_the_canary_has_passed():
    cluster, spec = deployed(1)
    spec.update.canary.percent, spec.update.canary.duration_s = 10, 60
    spec.replicated.replicas = 2
    cluster.deploy(spec)
    cluster.settle(5000)
    assert cluster.service().rollout.canary.state == CANARY_STATE_BLOCKED
    assert cluster.images() == ["web:1"] * 2

    for state, replicas, images in (
        (CANARY_STATE_RUNNING, 3, ["web:1"] * 3 + ["web:2"]),
        (CANARY_STATE_PASSED, 4, ["web:2"] * 4),
    ):
        with cluster.change() as tx, tx.services.edit("s1") as row:
            row.rollout.state, row.spec.replicated.replicas = ROLLOUT_STATE_UPDATING, replicas
            canary = row.rollout.canary
            canary.state, canary.percent, canary.duration_ms = state, 10, 60_000
        cluster.settle(20_000)
        assert sorted(cluster.images()) == images
