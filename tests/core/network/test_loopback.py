"""The node reaches a loopback port's target, or says why it cannot."""

from swarmpy.core.container.state import Container
from swarmpy.core.network.loopback import UNREACHABLE, grants, loopback_targets
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, PortConfig


def grant_for(address):
    task = Task(id="t1", desired_state=TASK_STATE_RUNNING, status={"state": TASK_STATE_RUNNING})
    task.loopback_ports.add(port=PortConfig(target=80, published=8080, address="127.0.0.1"))
    container = Container("t1", "c1", running=True, address=address)
    task.status.loopback_targets.extend(loopback_targets(task, container))
    [grant] = grants([task], lambda _: "", now_ms=0)
    return grant


def test_a_container_needs_only_an_address_so_an_older_version_may_have_created_it():
    grant = grant_for("10.0.1.2")
    assert [(one.host, one.port) for one in grant.endpoints] == [("10.0.1.2", 80)]
    assert not grant.conflict


def test_a_ready_task_that_cannot_be_reached_is_reported():
    assert grant_for("").conflict == UNREACHABLE
