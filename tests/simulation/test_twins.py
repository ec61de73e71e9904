"""A Compose file and the equivalent Kubernetes manifests produce equal tasks."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarmpy.core.model.requests import limits_of, reservations_of
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manifest.load import load_stack
from swarmpy.pb.control_pb2 import DeployStackRequest, ListTasksRequest
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.testing.simulation import Swarm
from tests.simulation.test_manifests import let_live, livable
from tests.simulation.test_scenarios import in_a_swarm

TWINS = sorted((Path(__file__).parent / "twins").iterdir())
OF_A_DIALECT = ("name", "labels", "expands", "limits", "reservations")
"""Container fields that differ by format. Resources are compared in normalized form."""


def meaning(task: Task, stack: str) -> list[str]:
    """Return a description of a task that is independent of the manifest format."""
    spec = task.spec
    said = [task.service_name.removeprefix(f"{stack}_"), str(reservations_of(spec))]
    for container in spec.containers:
        said.append(str(limits_of(spec, container)))
        for field in OF_A_DIALECT:
            container.ClearField(field)  # type: ignore[arg-type]
        for mount in container.mounts:
            mount.ClearField("source")
        for file in (*container.configs, *container.secrets):
            file.CopyFrom(FileReference(target=file.target))
        said.append(str(container))
    return said


@pytest.mark.parametrize("pair", TWINS, ids=lambda path: path.name)
def test_compose_and_kubernetes_manifests_produce_equal_tasks(pair: Path) -> None:
    stack = load_stack([pair / "compose.yaml"], name="one", environment={}).spec
    text = (pair / "kubernetes.yaml").read_text()
    objects = load_objects([("it", text)], namespace="two").asked.request()

    async def scenario(swarm: Swarm) -> None:
        client = swarm.client()
        await client.DeployStack(DeployStackRequest(spec=let_live(stack)), timeout=15)
        await client.ApplyObjects(livable(objects), timeout=15)
        await swarm.run_for(60)
        found = []
        for name in ("one", "two"):
            request = ListTasksRequest(stack=name, all=True)
            tasks = (await client.ListTasks(request, timeout=15)).tasks
            found.append(sorted((meaning(one, name), one.status.state) for one in tasks))
        assert found[0] == found[1]
        assert found[0]

    in_a_swarm(scenario)
