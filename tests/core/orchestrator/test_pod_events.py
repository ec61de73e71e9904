from swarmpy.core.orchestrator.pod_events import pod_events
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import ContainerStatus


def events_for(before: ContainerStatus, now: ContainerStatus) -> list[tuple[str, str]]:
    task = Task(id="t1", service_name="web", slot=2, status=TaskStatus(containers=[before]))
    found = pod_events(task, TaskStatus(containers=[now]))
    return [(one.event.reason, one.event.message) for one in found]


def test_restarts_and_kills_are_reported_once() -> None:
    runs = ContainerStatus(name="web", restarts=1)
    killed = ContainerStatus(name="web", restarts=1, killed_because="its liveness probe failed: x")
    again = ContainerStatus(name="web", restarts=2, message="its liveness probe failed: x")
    assert events_for(runs, runs) == []
    assert events_for(runs, killed) == [
        ("ContainerUnhealthy", "container web was killed: its liveness probe failed: x")
    ]
    assert events_for(killed, killed) == []
    assert events_for(killed, again) == [
        (
            "ContainerRestarted",
            "container web restarted (restart 2): its liveness probe failed: x",
        )
    ]
    assert events_for(ContainerStatus(name="other"), ContainerStatus(name="web")) == []
