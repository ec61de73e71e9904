"""`swarmpy registry`, and the keys of configs and secrets."""

from pathlib import Path

from swarmpy.pb.types_pb2 import PULL_POLICY_NEVER
from tests.cli.conftest import Run, create_objects
from tests.client.served import ServedSwarm


def test_a_password_comes_from_stdin_and_is_never_printed(run: Run, swarm: ServedSwarm) -> None:
    args = ("registry", "login", "r.example", "-u", "me", "--password-stdin")
    done = run(*args, stdin="hush-4711\n")
    assert done.exit_code == 0, done.output
    assert swarm.only("registry_credentials").password == b"hush-4711"
    shown = [done, run("registry", "ls"), run("registry", "ls", "--format", "json")]
    assert all("hush" not in result.output for result in shown)
    assert run("registry", "ls", "-q").stdout == "r.example\n"
    assert run("registry", "rm", "r.example").exit_code == 0
    gone = run("registry", "rm", "r.example")
    assert gone.exit_code == 1
    assert "swarmpy registry ls" in gone.output


def test_keys_come_from_files_literals_and_env_files(
    run: Run, swarm: ServedSwarm, tmp_path: Path
) -> None:
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "app.conf").write_text("one")
    (tmp_path / "x.env").write_text("LEVEL=debug\n# nothing\n")
    created = run(
        "config", "create", "app", "--from-file", str(tmp_path / "d"), "--from-file",
        f"other={tmp_path / 'd' / 'app.conf'}", "--from-literal", "a=b=c", "--from-env-file",
        str(tmp_path / "x.env"),
    )  # fmt: skip
    assert created.exit_code == 0, created.output
    row = swarm.only("configs")
    assert dict(row.spec.entries) == {
        "app.conf": b"one", "other": b"one", "a": b"b=c", "LEVEL": b"debug"
    }  # fmt: skip
    inspected = run("config", "inspect", "app").stdout
    assert "app.conf" in inspected
    assert "3 B" in inspected


def test_exactly_one_of_a_file_and_keys_is_required(run: Run) -> None:
    for args in (("app",), ("app", "-", "--from-literal", "a=b")):
        assert run("config", "create", *args, stdin="x").exit_code == 2


def test_image_device_and_logging_flags(run: Run, swarm: ServedSwarm) -> None:
    create_objects(run, secret="db")
    done = run(
        "service", "create", "app:1", "--name", "web", "--pull", "never", "--no-resolve-image",
        "--device", "/dev/fuse", "--gpus", "2", "--log-driver", "local", "--log-opt",
        "max-size=1m", "--env-from", "secret:db,prefix=DB_", "--detach",
    )  # fmt: skip
    assert done.exit_code == 0, done.output
    service = swarm.only("services")
    container = service.spec.task.containers[0]
    assert service.spec.no_resolve_image
    assert container.pull_policy == PULL_POLICY_NEVER
    assert list(container.devices) == ["/dev/fuse"]
    assert container.device_requests[0].count == 2
    for flags in (
        ["--device", "example.com/gpu=0"],
        ["--gpus", "1", "--device", "example.com/gpu=0"],
    ):
        assert run("service", "update", "web", "--detach", *flags).exit_code == 0
    service = swarm.only("services")
    requests = service.spec.task.containers[0].device_requests
    assert [(one.count, list(one.device_ids)) for one in requests] == [
        (0, ["example.com/gpu=0"]),
        (1, []),
    ]
    assert (container.log_driver, dict(container.log_options)) == ("local", {"max-size": "1m"})
    assert container.environment_from[0].secret.name == "db"
