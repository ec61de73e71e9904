"""Builds whose result would not be what runs: a shared tag, and files under a volume."""

import pytest

from tests.e2e.local_swarm import docker, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

QUICK = "stop_grace_period: 0s, deploy: {update_config: {monitor: 0s}}"


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as started:
        yield started


def deploy(swarm, directory, stack, services, *flags):
    file = directory / "compose.yaml"
    lines = (f"  {name}: {{{keys}, {QUICK}}}\n" for name, keys in services.items())
    file.write_text("services:\n" + "".join(lines))
    result = swarm.run("stack", "deploy", "-c", str(file), stack, *flags)
    assert result.returncode == 0, result.stderr
    return result.stdout + result.stderr


def read(service, path):
    [container] = docker("ps", "--quiet", "--filter", f"name={service}")
    [text] = docker("exec", container, "cat", path)
    return text


def test_two_builds_with_one_tag_each_run(swarm, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nARG ROLE\nCOPY $ROLE /role\n")
    services = {}
    for name in ("web", "worker"):
        (tmp_path / name).write_text(name)
        services[name] = f"image: 'shared:1', build: {{context: ., args: {{ROLE: {name}}}}}"
    assert "[SharedImageTag]" in deploy(swarm, tmp_path, "roles", services)
    assert [read(f"roles_{name}", "/role") for name in services] == list(services)
    deploy(swarm, tmp_path, "roles", services, "--no-build")
    assert read("roles_web", "/role") == "web"

    deploy(swarm, tmp_path, "unbuilt", services, "--no-build")
    assert read("unbuilt_web", "/role") == "worker"


def test_a_volume_that_hides_rebuilt_files_is_reported_until_it_is_removed(swarm, tmp_path):
    dockerfile = "FROM swarmpy/hello:1\nCOPY deps /deps/version\nCOPY code /code\n"
    (tmp_path / "Dockerfile").write_text(dockerfile)

    def release(code, deps, keys="build: ., volumes: [/deps]", *flags):
        (tmp_path / "code").write_text(code)
        (tmp_path / "deps").write_text(deps)
        return deploy(swarm, tmp_path, "deps", {"app": keys}, *flags)

    for code in "12":
        assert "HiddenImageFiles" not in release(code, "1")
    for code in "34":
        output = release(code, "2")
        assert "/deps hides files that the image has changed, such as version" in output
        assert "[HiddenImageFiles]" in output
    assert docker("ps", "--all", "--quiet", "--filter", "name=swarmpy-image-files") == []

    assert "HiddenImageFiles" not in release("4", "2", "build: .", "--accept", "StartsEmpty")
    assert read("deps_app", "/deps/version") == "2"
