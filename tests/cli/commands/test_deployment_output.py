"""What a deployment leaves in a terminal, and that a pipe gets the released format."""

import pytest

from swarmpy.pb.types_pb2 import PROTOCOL_TCP
from tests.cli.screen import run_on_screen
from tests.client.served import served, with_docker
from tests.support.images import SampleImage, install_docker

BUILD = """build)
    echo "#5 [2/2] RUN make"
    echo "#5 0.1 compiling" >&2
    [ ! -e "$here/fails" ] ;;
save)"""
COMPOSE = """
services:
  web:
    build: .
    ports: ["8080:80"]
    environment: {A: "${A:-1}"}
  db: {image: db}
x-swarmpy: {resolve_image: never}
"""
RESULT = ["✔ 2 services: 2 of 2 tasks running", "  http://shop.example:8080/  shop_web"]


@pytest.fixture
def swarm(tmp_path):
    with served(with_docker) as swarm:
        swarm.accept_images(tmp_path)
        with swarm.edit("nodes", "m1") as node:
            node.spec.public_address = "shop.example"
        yield swarm


@pytest.fixture
def deploy(run, tmp_path, monkeypatch):
    """The words of the command."""
    docker = install_docker(tmp_path, monkeypatch, SampleImage(b"layer")).with_name("docker")
    docker.write_text(docker.read_text().replace("save)", BUILD))
    (tmp_path / "c.yaml").write_text(COMPOSE)
    return ("stack", "deploy", "-c", str(tmp_path / "c.yaml"), "shop")


def test_a_terminal_keeps_the_changes_the_result_and_the_url(deploy, monkeypatch):
    code, first = run_on_screen(*deploy)
    assert code == 0
    assert "building: [2/2] RUN make" in first.getvalue()
    assert first.rows == [
        "created network shop_default",
        "created service shop_web, shop_db",
        *RESULT,
    ]
    assert run_on_screen(*deploy, "--detach")[1].rows == ["no changes"]
    monkeypatch.setenv("A", "2")
    assert run_on_screen(*deploy)[1].rows == [
        "updated service shop_web: environment changed",
        *RESULT,
    ]


def test_a_service_that_stays_until_the_deployment_succeeds_is_not_called_removed(
    deploy, run, tmp_path
):
    assert run(*deploy).exit_code == 0
    (tmp_path / "c.yaml").write_text(COMPOSE.replace("db: {image: db}", "cache: {image: cache}"))
    rows = run_on_screen(*deploy, "--prune", "--detach")[1].rows
    assert "removing service shop_db" in rows


@pytest.mark.long
def test_a_rollback_and_new_variables_end_with_the_url(deploy, run):
    assert run(*deploy).exit_code == run("stack", "env", "set", "shop", "A=2").exit_code == 0
    assert run_on_screen("stack", "env", "apply", "shop")[1].rows[-2:] == RESULT
    assert run_on_screen("stack", "rollback", "shop")[1].rows[-2:] == RESULT


@pytest.mark.parametrize("force_color", ["", "1"])
def test_a_pipe_gets_the_build_and_every_object(deploy, run, monkeypatch, force_color):
    monkeypatch.setenv("FORCE_COLOR", force_color)
    assert "http" not in run(*deploy).output
    result = run(*deploy, "--detach")
    assert result.stdout.splitlines() == [
        "unchanged network shop_default",
        "unchanged service shop_web",
        "unchanged service shop_db",
    ]
    assert "#5 0.1 compiling\n" in result.stderr
    assert "pushed shop-web:" in result.stderr


@pytest.mark.parametrize(("flags", "term"), [(["--verbose"], "xterm"), ([], "dumb")])
def test_verbose_and_a_dumb_terminal_get_the_whole_build(deploy, flags, term):
    _, screen = run_on_screen(*deploy, "--detach", *flags, term=term)
    assert "#5 0.1 compiling" in screen.rows
    assert term != "dumb" or "\x1b" not in screen.getvalue()


def test_quiet_prints_no_progress(deploy, run):
    _, screen = run_on_screen(*deploy, "--quiet")
    assert screen.getvalue().splitlines() == [
        "created network shop_default",
        "created service shop_web, shop_db",
    ]
    assert run(*deploy, "--quiet").stderr == ""


def test_quiet_keeps_the_warning_about_a_closed_port(deploy, run, swarm):
    with swarm.edit("nodes", "w1") as node:
        node.status.closed_ports.add(protocol=PROTOCOL_TCP, port=8080, reason="it is in use")
    assert "warning: port 8080/tcp is not open on w1" in run(*deploy, "--quiet").stderr


@pytest.mark.parametrize("flags", [[], ["--quiet"], ["--verbose"]])
def test_a_failed_build_is_printed_once_before_the_error(deploy, tmp_path, flags):
    (tmp_path / "bin/fails").touch()
    code, screen = run_on_screen(*deploy, *flags)
    assert code == 1
    rows = [row for row in screen.rows if not row.startswith("note: ")]
    assert rows[:2] == ["#5 [2/2] RUN make", "#5 0.1 compiling"]
    assert rows[2].startswith("error: image shop-web: `docker build` failed")


@pytest.mark.slow
def test_a_service_that_does_not_listen_yet_gets_no_check_mark(run):
    file = "services: {web: {image: web, ports: ['8080:80'], labels: {fake.ports: '3000'}}}"
    result = run("stack", "deploy", "-c", "-", "shop", stdin=file)
    assert result.exit_code == 0, result.output
    assert result.stdout.endswith("\nshop_web: 1 of 1 tasks running; not listening yet: shop_web\n")
    assert "does not listen on port 80" in result.stderr
