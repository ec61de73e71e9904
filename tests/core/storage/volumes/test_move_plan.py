"""Which tasks a volume's next node must be able to run."""

from dataclasses import replace

import pytest

from swarmpy.core.storage.volumes.move_plan import GroupPlacement, placeable_task_ids
from swarmpy.errors import CannotBePlaced
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, TAINT_EFFECT_NO_SCHEDULE
from tests.core.storage.standby.builders import cluster, mounted
from tests.support import builders


def test_a_tainted_node_needs_a_toleration_of_every_service():
    made = cluster(mounted("data"), mounted("data", "log"))
    made.nodes["b"].spec.taints.add(key="db", effect=TAINT_EFFECT_NO_SCHEDULE)
    for service in made.services.values():
        with pytest.raises(CannotBePlaced, match="does not tolerate"):
            GroupPlacement(made.volume, made.state()).check_node(made.nodes["b"])
        service.spec.task.placement.tolerations.add(key="db", effect=TAINT_EFFECT_NO_SCHEDULE)
    GroupPlacement(made.volume, made.state()).check_node(made.nodes["b"])


def contested_port():
    """Return a cluster and its state, in which the services `new` and `old` need one host port."""
    made = cluster(mounted("data"))
    template = made.services.pop("data").spec.task
    port = {"mode": PUBLISH_MODE_HOST, "published": 8080, "target": 80}
    for name in ("new", "old"):
        spec = builders.service_spec(name, task=template, ports=[port])
        made.services[name] = builders.service(name, spec)
    tasks = {name: builders.task(name, of=row) for name, row in made.services.items()}
    return made, replace(made.state(), tasks=tasks.values(), tasks_of=lambda key: [tasks[key]])


def test_a_task_that_fits_nowhere_beside_the_others_does_not_prevent_a_failover():
    made, state = contested_port()
    made.services["old"].proven_version = 1
    GroupPlacement(made.volume, state).check_takeover(made.nodes["b"])
    assert list(placeable_task_ids(made.volumes, state)) == ["old"]


def test_the_successor_of_a_failed_deployment_does_not_prevent_a_move():
    made, state = contested_port()
    retirement = made.services["old"].retirement
    retirement.claims.append("port 8080/tcp")
    with pytest.raises(CannotBePlaced, match="8080"):
        GroupPlacement(made.volume, state).check_node(made.nodes["b"])
    retirement.obstacle = "the deployment has failed"
    GroupPlacement(made.volume, state).check_node(made.nodes["b"])
