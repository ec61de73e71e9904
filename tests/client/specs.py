"""Small specs for tests."""

from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    CronJobSpec,
    ReplicatedMode,
    ServiceSpec,
    TaskSpec,
)
from tests.support import builders


def web(name: str = "web", *, replicas: int = 2, cpus: float = 0, **script: object) -> ServiceSpec:
    """Return a single-container service. `script` has the `fake.*` labels of `FakeRuntime`."""
    labels = {f"fake.{key}": str(value) for key, value in script.items()}
    task = TaskSpec(containers=[ContainerSpec(name="main", image="demo", labels=labels)])
    if cpus:
        task.reservations.CopyFrom(builders.resources(cpus))
    return ServiceSpec(name=name, replicated=ReplicatedMode(replicas=replicas), task=task)


def nightly() -> CronJobSpec:
    """Return a cron job of one container."""
    return builders.cron_job_spec("nightly", "30 3 * * *", image="backup:1")
