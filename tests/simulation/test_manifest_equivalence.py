"""A Compose file and the equivalent Kubernetes manifests produce equal tasks."""

from pathlib import Path

import pytest

from swarmpy.core.model.requests import limits_of, reservations_of
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manifest.load import load_stack
from swarmpy.pb.control_pb2 import DeployStackRequest, ListTasksRequest
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import FileReference
from tests.simulation.test_manifests import adapt_request, adapt_stack
from tests.simulation.test_scenarios import run_scenario
from tests.support.simulator.swarm.simulation import Swarm

MANIFEST_PAIRS = sorted((Path(__file__).parent / "twins").iterdir())
FORMAT_SPECIFIC_FIELDS = (
    "name",
    "labels",
    "expands",
    "environment_order",
    "limits",
    "reservations",
)
"""Container fields that differ by format. Resources are compared in normalized form."""


def normalized(task: Task, stack: str) -> list[str]:
    """Return a description of a task that is independent of the manifest format."""
    spec = task.spec
    parts = [task.service_name.removeprefix(f"{stack}_"), str(reservations_of(spec))]
    for container in spec.containers:
        parts.append(str(limits_of(spec, container)))
        for field in FORMAT_SPECIFIC_FIELDS:
            container.ClearField(field)  # type: ignore[arg-type]
        for mount in container.mounts:
            mount.ClearField("source")
        for file in (*container.configs, *container.secrets):
            file.CopyFrom(FileReference(target=file.target))
        parts.append(str(container))
    return parts


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize("pair", MANIFEST_PAIRS, ids=lambda path: path.name)
def test_compose_and_kubernetes_manifests_produce_equal_tasks(pair: Path) -> None:
    stack = load_stack([pair / "compose.yaml"], name="one", environment={}).spec
    text = (pair / "kubernetes.yaml").read_text()
    objects = load_objects([("it", text)], namespace="two").builder.request()

    async def scenario(swarm: Swarm) -> None:
        client = swarm.client()
        await client.DeployStack(DeployStackRequest(spec=adapt_stack(stack)), timeout=15)
        await client.ApplyObjects(adapt_request(objects), timeout=15)
        await swarm.run_for(60)
        found = []
        for name in ("one", "two"):
            request = ListTasksRequest(stack=name, all=True)
            tasks = (await client.ListTasks(request, timeout=15)).tasks
            found.append(sorted((normalized(one, name), one.status.state) for one in tasks))
        assert found[0] == found[1]
        assert found[0]

    run_scenario(scenario)
