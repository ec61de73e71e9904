"""`why` names the topology rule that blocks a task, and suggests a fix."""

import pytest

from swarmpy.core.scheduler.explain import ExplainInput, explain_task
from swarmpy.pb.specs_pb2 import Placement
from tests.core.scheduler.placement_builders import node, task
from tests.core.scheduler.test_topology import (
    SERVICES,
    ZONE,
    affinity_to,
    anti_affinity_to,
    on,
    spread_over,
    zoned,
)


@pytest.mark.parametrize(
    ("placement", "message", "remedy"),
    [
        (
            affinity_to("db", ZONE),
            "needs a task of db on the same node.labels.zone; none is on zone x",
            "run db there, or give the affinity a weight",
        ),
        (
            affinity_to(tier="front"),
            "needs a task of services with tier=front on the same node.hostname; "
            "none is on hostname host-a",
            "run services with tier=front there, or give the affinity a weight",
        ),
        (
            anti_affinity_to("cache", ZONE),
            "needs no task of cache on the same node.labels.zone; one is on zone x",
            "move cache elsewhere, or give the anti-affinity a weight",
        ),
        (
            Placement(constraints=["node.id==a"]),
            "queue on hostname host-a has an anti-affinity to web",
            "move queue elsewhere, or give the anti-affinity a weight",
        ),
        (
            spread_over(ZONE),
            "allows a skew of 1 over node.labels.zone; x has 1 tasks and the minimum is 0",
            "add capacity where there are fewer tasks, raise max_skew, or set schedule_anyway",
        ),
    ],
    ids=["affinity", "labels", "anti-affinity", "repelled", "skew"],
)
def test_the_failing_rule_is_named_with_a_remedy(
    placement: Placement, message: str, remedy: str
) -> None:
    placement.constraints.extend([] if placement.topology_spread else ["node.id==a"])
    others = [on("a", "cache"), on("a", "queue", placement=anti_affinity_to("web")), on("a", "web")]
    if message.startswith(("needs", "allows")):
        del others[1]
    nodes = [*zoned("x"), node("b", labels={"zone": "y"}, cpus=1)]
    row = task("t", placement=placement, cpus=2)
    situation = ExplainInput(nodes, list(SERVICES.values()), [*others, row], 0)
    [result] = explain_task(row, situation).tasks
    failed = {v.hostname: [f.reason for f in v.filters if not f.passed] for v in result.nodes}
    assert failed["host-a"] == [message]
    assert result.nearest_miss == f"host-a: {remedy}"


def test_a_missing_topology_label_suggests_adding_it() -> None:
    row = task("t", placement=spread_over(ZONE))
    [result] = explain_task(row, ExplainInput(zoned(""), [], [row], 0)).tasks
    assert result.nearest_miss == "host-a: swarmpy node update --label zone=VALUE host-a"
