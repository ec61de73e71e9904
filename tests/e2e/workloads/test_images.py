"""Pulling from an authenticated registry, digest pinning, and building and pushing images."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import CommandResult
from tests.e2e.local_swarm import ENGINE, LocalSwarm, docker, local_swarm, require_engine
from tests.support.buildx import buildx_config
from tests.support.servers.docker_registry import docker_registry
from tests.support.servers.registry import Registry, serving

pytestmark = pytest.mark.engine

PASSWORD = "hush-4711-0815"
SLEEP = ("--", "sh", "-c", "trap 'exit 0' TERM; while :; do sleep 1 & wait; done")


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as started_swarm:
        yield started_swarm


@pytest.fixture
def registry() -> Registry:
    return Registry(login=f"me:{PASSWORD}")


@pytest.fixture
def host(registry: Registry) -> Iterator[str]:
    require_engine()
    with serving(registry) as address:
        yield address
    for name in docker("images", "--format", "{{.Repository}}:{{.Tag}}@{{.Digest}}", "--digests"):
        if name.startswith(address):
            repository_and_tag, _, digest = name.partition("@")
            tagged = not repository_and_tag.endswith(":<none>")
            bare = repository_and_tag.removesuffix(":<none>")
            with contextlib.suppress(subprocess.CalledProcessError):
                docker("rmi", "-f", repository_and_tag if tagged else f"{bare}@{digest}")


@pytest.fixture(scope="module")
def saved() -> bytes:
    argv = ["docker", "-H", ENGINE, "save", "swarmpy/hello:1"]
    return subprocess.run(argv, capture_output=True, check=True).stdout


def test_a_service_is_pulled_with_the_swarms_login_and_keeps_its_digest(
    swarm: LocalSwarm, registry: Registry, host: str, saved: bytes
) -> None:
    old = registry.put("app", "1", saved)
    result = swarm.run(
        "service", "create", "--name", "shy", "--timeout", "3s", f"{host}/app:1", *SLEEP
    )
    assert result.returncode != 0
    assert f"swarmpy registry login {host}" in result.stdout + result.stderr
    swarm.must("service", "rm", "shy")

    swarm.must("registry", "login", host, "-u", "me", "--password-stdin", stdin=PASSWORD)
    assert PASSWORD not in swarm.must("registry", "ls", "--format", "json")
    create = ("service", "create", "--name", "app", "--timeout", "30s", "--stop-grace-period", "1s")
    swarm.must(*create, f"{host}/app:1", *SLEEP)

    def pins() -> dict[str, str]:
        [service] = [row for row in swarm.rows("service", "ls") if row["spec"]["name"] == "app"]
        return dict(service.get("image_pins", {}).get("digests", {}))

    until(lambda: pins() == {f"{host}/app:1": old}, 60, "the digest is pinned")
    new = registry.put("app", "1", saved, layer=b"new")
    assert new != old
    swarm.must("service", "scale", "app=2", "--timeout", "30s")
    references = {
        docker("inspect", "-f", "{{.Config.Image}}", one)[0] for one in _container_ids(swarm)
    }
    assert f"{host}/app@{old}" in references, "the second task runs the digest"
    assert registry.pulls(f"/v2/app/manifests/{new}") == 0
    logs = swarm.nodes[0].state_dir
    found = subprocess.run(
        ["grep", "-rlF", PASSWORD, str(logs)], capture_output=True, text=True, check=False
    )
    assert found.stdout == "", "the password is on a disk"


def test_an_image_that_is_built_is_pushed_and_pulled_back(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    registry = Registry()
    (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nENV MADE=here\n")
    with serving(registry) as address:
        image = f"{address}/shop/web:1"
        stack = tmp_path / "stack.yaml"
        stack.write_text(f"services: {{web: {{build: ., image: '{image}'}}}}")
        assert swarm.run("stack", "plan", "-c", str(stack), "shop").returncode == 2
        assert not registry.manifests, "a plan pushes nothing"
        swarm.must("stack", "deploy", "-c", str(stack), "shop")
        assert "shop/web:1" in registry.manifests, "it was pushed"
        planned = swarm.run("stack", "plan", "-c", str(stack), "shop").returncode
        deployed = swarm.must("stack", "deploy", "-c", str(stack), "shop")
        assert (planned, "unchanged service" in deployed) == (0, True), deployed
        (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nENV MADE=here AGAIN=yes\n")
        registry.limits_after_push = True  # the new build is deployed although its lookup fails
        deployed = swarm.must("stack", "deploy", "-c", str(stack), "shop")
        registry.is_rate_limited = False
        again = swarm.must("service", "exec", "shop_web", "sh", "-c", "echo $AGAIN")
        assert again == "yes\n", deployed
        swarm.must("stack", "rm", "shop")
        _remove_image(image)
        swarm.must("service", "create", "--name", "back", "--timeout", "30s", image)
        [variables] = docker("image", "inspect", "-f", "{{.Config.Env}}", image)
        assert "MADE=here" in variables
        assert registry.pulls("/v2/shop/web/manifests/1"), "it was pulled"
        swarm.must("service", "rm", "back")
        _remove_image(image)


def test_a_single_node_takes_a_built_image_from_the_engine_that_it_shares(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    stack = tmp_path / "stack.yaml"
    stack.write_text("services: {web: {build: ., stop_grace_period: 0s}}")

    def deploy(value: str) -> str:
        (tmp_path / "Dockerfile").write_text(f"FROM swarmpy/hello:1\nENV MADE={value}\n")
        return swarm.must("stack", "deploy", "--detach", "-c", str(stack), "own")

    deploy("first")
    assert "unchanged service own_web" in deploy("first")
    until(lambda: docker("ps", "-q", "--filter", "name=own_web"), 30, "the task runs")
    for command in (["plan"], ["diff"], ["deploy", "--dry-run"]):
        same = swarm.run("stack", *command, "-c", str(stack), "own")
        assert (same.returncode, same.stdout) == (0, "nothing would change\n")
        assert "cannot resolve" not in same.stderr
    (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nENV MADE=second\n")
    planned = swarm.run("stack", "plan", "-c", str(stack), "own")
    assert planned.returncode == 2
    assert "cannot resolve" not in planned.stderr
    assert len(swarm.rows("image", "ls")) == 1, "a plan pushes nothing"
    assert "updated   service own_web" in deploy("second")
    [service] = swarm.rows("stack", "services", "own")
    assert f"-> {service['spec']['task']['containers'][0]['image']}\n" in planned.stdout
    assert len(swarm.rows("image", "ls")) == 2
    assert not list(swarm.nodes[0].state_dir.rglob("*.layer"))

    swarm.must("stack", "rm", "own")
    until(lambda: not docker("images", "-q", "swarmpy.invalid/*"), 60, "the images are removed")
    docker("rmi", *docker("images", "--format", "{{.Repository}}:{{.Tag}}", "own-web"))


def _remove_image(image: str) -> None:
    """Remove an image once no container uses it."""
    of_image = ("ps", "-aq", "--filter", f"ancestor={image}")
    until(lambda: not docker(*of_image), 30, f"the containers of {image} are gone")
    docker("rmi", "-f", image)


def _container_ids(swarm: LocalSwarm) -> list[str]:
    return [str(task["status"]["container_id"]) for task in swarm.tasks("app")]


ANY_PLATFORM = (
    "FROM --platform={native} swarmpy/hello:1 AS files\nFROM scratch\nCOPY --from=files / /\n"
)


def test_images_are_built_for_the_nodes_and_run_only_where_they_fit(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    """DOCKER_DEFAULT_PLATFORM makes the builder act like that of another architecture."""
    [native] = docker("version", "--format={{.Server.Os}}/{{.Server.Arch}}")
    laptop = {"DOCKER_DEFAULT_PLATFORM": "linux/s390x", "DOCKER_CONFIG": buildx_config(tmp_path)}
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text(ANY_PLATFORM.format(native=native))
    stack = tmp_path / "stack.yaml"

    def deploy(service: str, *flags: str) -> CommandResult:
        common = "command: [/bin/sleep, '600'], stop_grace_period: 0s"
        stack.write_text(f"services: {{web: {{{service}, {common}}}}}")
        argv = ("stack", "deploy", "--detach", *flags, "-c", str(stack), "fit")
        return swarm.run(*argv, environment=laptop)

    assert deploy("build: app").returncode == 0
    assert native in swarm.must("image", "ls", "--namespace", "fit")
    refused = deploy("build: app, platform: linux/s390x")
    assert (refused.returncode, "FROM" in refused.stderr) == (3, False), "nothing was built"
    swarm.must("stack", "rm", "fit")
    with docker_registry(tmp_path) as (address, _):
        image = f"{address}/foreign:1"
        pushed = deploy(
            f"build: {{context: app, platforms: [linux/s390x, linux/ppc64le]}}, image: '{image}'"
        )
        assert f"{image} is for linux/s390x, linux/ppc64le and cannot run on" in pushed.stderr

        def is_held() -> bool:
            return "linux/s390x for its image" in swarm.must("service", "ps", "fit_web")

        until(is_held, 30, "the task is pending because of its image")
        assert deploy(f"image: '{image}'", "--resolve-image", "never").returncode == 0
        until(lambda: not is_held(), 30, "the task may run under emulation")
        swarm.must("stack", "rm", "fit")
        _remove_image(image)
