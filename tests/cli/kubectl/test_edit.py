"""`kubectl edit` applies the changes made in the editor, and nothing else."""

import tempfile
from pathlib import Path

import pytest

from tests.cli.conftest import Run
from tests.client.served import ServedSwarm
from tests.client.specs import web


@pytest.mark.parametrize(
    ("editor", "output", "replicas"),
    [
        ("sed -i 's/replicas: 2$/replicas: 4/'", "deployment.apps/web edited\n", 4),
        ("true", "Edit cancelled, no changes made.\n", 2),
    ],
)
def test_an_object_is_edited(
    run: Run,
    swarm: ServedSwarm,
    monkeypatch: pytest.MonkeyPatch,
    editor: str,
    output: str,
    replicas: int,
) -> None:
    service = swarm.create_service(web("web", replicas=2))
    monkeypatch.setenv("KUBE_EDITOR", editor)
    assert run("kubectl", "edit", "deploy", "web").stdout == output
    stored = swarm.only("services")
    assert stored.spec.replicated.replicas == replicas
    assert stored.spec.task.containers == service.spec.task.containers


def test_an_invalid_edit_is_saved_to_a_file(
    run: Run, swarm: ServedSwarm, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    swarm.create_service(web("web"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/containers:/contaners:/")
    result = run("kubectl", "edit", "deploy", "web")
    assert result.exit_code == 1
    assert f"your changes were saved to {tmp_path}" in result.stderr
