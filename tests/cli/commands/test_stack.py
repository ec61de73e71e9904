"""Plans and their exit codes."""

import re
from pathlib import Path

import pytest

from tests.cli.conftest import Run

# Each node has 4 CPUs, and so room for one task.
LARGE = """
services:
  web:
    image: %s
    deploy: {replicas: %d, resources: {reservations: {cpus: '3'}}}
"""


@pytest.fixture
def manifest(tmp_path: Path) -> str:
    path = tmp_path / "shop.yaml"
    path.write_text("services: {web: {image: 'web:2'}}")
    return str(path)


@pytest.mark.parametrize("args", [("plan",), ("deploy", "--dry-run")], ids=["plan", "dry run"])
def test_plan_exits_with_2_when_something_would_change(run: Run, args: tuple[str, ...]) -> None:
    run("stack", "deploy", "-d", "-c", "-", "shop", stdin=LARGE % ("web:1", 2))
    result = run("stack", *args, "-c", "-", "shop", stdin=LARGE % ("web:2", 3))
    assert result.exit_code == 2
    assert "~ service shop_web\n" in result.output
    assert "    task.containers[web].image: web:1 -> web:2" in result.output
    assert "2 replaced, 1 started (m1 1, w1 1); 1 pending: " in result.output
    [index] = re.findall(r"--check-index (\d+)", result.output)
    deploy = ("stack", "deploy", "-d", "-c", "-", "shop", "--check-index", index)
    assert run(*deploy, stdin=LARGE % ("web:2", 3)).exit_code == 0


def test_diff_exits_with_0_when_nothing_would_change(run: Run, manifest: str) -> None:
    run("stack", "deploy", "-d", "-c", manifest, "shop")
    assert run("stack", "diff", "-c", manifest, "shop").exit_code == 0


def test_plan_exits_with_1_on_any_error(run: Run, tmp_path: Path) -> None:
    assert run("stack", "plan", "-c", str(tmp_path / "none.yaml"), "shop").exit_code == 1


def test_a_manifest_can_be_read_from_stdin(run: Run) -> None:
    good, faulty = "services: {web: {image: 'web:2'}}", "services:\n  web: {imag: 'web:2'}"
    assert run("stack", "deploy", "-d", "-c", "-", "shop", stdin=good).exit_code == 0
    assert run("stack", "plan", "-c", "-", "shop", stdin=good).exit_code == 0
    assert "stdin:2:9" in run("stack", "plan", "-c", "-", "shop", stdin=faulty).output


def test_history_is_listed(run: Run, manifest: str) -> None:
    run("stack", "deploy", "-d", "-c", manifest, "shop", "--reason", "first")
    assert "first" in run("stack", "history", "shop").output
    assert run("stack", "rollback", "shop").exit_code == 1
    assert "web:\n    image: web:2" in run("stack", "export", "shop").output
    assert run("stack", "export", "shop", "--revision", "7").exit_code == 1


def test_config_merges_files_without_a_swarm(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, more = tmp_path / "base.yaml", tmp_path / "more.yaml"
    base.write_text("services: {web: {image: 'web:${TAG}', ports: ['80:80']}}")
    more.write_text("services: {web: {environment: {A: '1'}}}")
    monkeypatch.setenv("TAG", "7")
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/none.sock")
    result = run("stack", "config", "-c", str(base), "-c", str(more), "shop")
    assert result.exit_code == 0, result.output
    assert "image: web:7" in result.stdout
    assert "A: '1'" in result.stdout


@pytest.mark.parametrize("command", [("deploy", "-d"), ("plan",), ("diff",), ("config",)])
def test_harmless_warnings_are_printed_only_with_verbose(
    run: Run, command: tuple[str, ...]
) -> None:
    text = "version: '3'\nservices: {web: {image: 'web:2', expose: [80], command: 'a && b'}}"
    quiet = run("stack", *command, "-c", "-", "shop", stdin=text).stderr
    verbose = run("stack", *command, "--verbose", "-c", "-", "shop", stdin=text).stderr
    for key in ("version:", "web.expose:"):
        assert key in verbose
        assert key not in quiet
    assert "web.command:" in quiet
    assert "web.command:" in verbose


def test_files_that_only_compose_would_read_are_reported(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("COMPOSE_FILE", raising=False)
    Path("compose.yaml").write_text("services: {web: {image: 'web:2'}}")
    assert run("stack", "plan", "shop").stderr == ""
    Path("compose.override.yml").touch()
    assert "-c compose.yaml -c compose.override.yml" in run("stack", "plan", "shop").stderr
    monkeypatch.setenv("COMPOSE_FILE", "other.yaml")
    assert "pass -c other.yaml to read it" in run("stack", "plan", "shop").stderr
    assert run("stack", "plan", "-c", "compose.yaml", "shop").stderr == ""


def test_environment_values_are_shown_only_on_request(run: Run) -> None:
    text = "services: {web: {image: web, environment: {SAME: canary0, WORD: canary%d}}}"
    for number in (1, 2):
        run("stack", "deploy", "-d", "-c", "-", "shop", stdin=text % number)
    for command, expected in (
        ("stack plan -c - shop", "environment[WORD]: (old value) -> (new value)"),
        ("stack diff -c - shop", "environment[WORD]: (old value) -> (new value)"),
        ("stack history --format json shop", '"WORD": "(hidden value 2)"'),
        ("service history --format json shop_web", '"WORD": "(hidden value 2)"'),
    ):
        output = run(*command.split(), stdin=text % 3).output
        assert expected in output
        assert "canary" not in output
        assert "canary2" in run(*command.split(), "--show-values", stdin=text % 3).output
    assert "canary" not in run("stack", "rollback", "-d", "--to", "1", "shop").output


def test_a_secret_becomes_empty_only_with_a_flag(run: Run) -> None:
    text = "services: {web: {image: web, secrets: [key]}}\nsecrets: {key: {content: '%s'}}"
    deploy = ("stack", "deploy", "-d", "-c", "-", "shop")
    run(*deploy, stdin=text % "hush")
    run("secret", "create", "word", "-", stdin="hush")
    for command, stdin in ((deploy, text % ""), (("secret", "update", "word", "-"), "")):
        refused = run(*command, stdin=stdin)
        assert refused.exit_code == 2
        assert "--allow-empty-secrets" in refused.stderr
        assert run(*command, "--allow-empty-secrets", stdin=stdin).exit_code == 0
    assert "warning: secret new is empty" in run("secret", "create", "new", "-", stdin="").stderr
