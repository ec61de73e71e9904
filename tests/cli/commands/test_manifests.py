"""Kubernetes manifests on the command line."""

from pathlib import Path

import pytest

from tests.cli.conftest import Run
from tests.client.served import Endpoint, ServedSwarm

POD = "{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {containers: [{name: a, image: b}]}}"


@pytest.fixture
def pods(tmp_path: Path) -> Path:
    (tmp_path / "below").mkdir()
    (tmp_path / "a.yaml").write_text(POD % "a")
    (tmp_path / "below" / "b.ymal").write_text(POD % "b")
    (tmp_path / "notes.txt").write_text("no manifest")
    return tmp_path


def test_apply_is_idempotent_and_delete_removes(run: Run, pods: Path) -> None:
    assert run("apply", "-f", str(pods)).output == "pod/a created\n"
    assert run("apply", "-R", "-f", str(pods)).output == "pod/a unchanged\npod/b created\n"
    assert run("delete", "-f", str(pods / "a.yaml")).output == "pod/a deleted\n"
    again = run("delete", "-f", str(pods / "a.yaml"))
    assert (again.exit_code, "pod/a not found" in again.output) == (1, True)
    assert run("delete", "--ignore-not-found", "-f", str(pods / "a.yaml")).exit_code == 0


def test_standard_input_and_a_namespace(run: Run, swarm: ServedSwarm) -> None:
    assert run("create", "-n", "shop", "-f", "-", stdin=POD % "a").stdout == "pod/a created\n"
    assert [row.spec.name for row in swarm.rows("services")] == ["shop_a"]


def test_a_validation_error_is_reported_before_any_request(run: Run, endpoint: Endpoint) -> None:
    done = run("apply", "-f", "-", stdin=(POD % "a").replace("image", "imgae"))
    assert done.exit_code == 2
    assert "unknown key 'imgae', did you mean 'image'?" in done.output
    assert "WriteKubernetesObjects" not in endpoint.calls


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        pytest.param(["-f", "{}/below/none.yaml"], "No such file", id="no file"),
        pytest.param(["-f", "https://a.example/b.yaml"], "curl -L", id="an address"),
        pytest.param(["-f", "{}", "-n", "a", "--set", "x"], "KEY=VALUE", id="no value"),
    ],
)
def test_unreadable_input_is_reported(run: Run, pods: Path, args: list[str], expected: str) -> None:
    done = run("apply", *(word.format(pods) for word in args))
    assert done.exit_code == 2
    assert expected in done.output
