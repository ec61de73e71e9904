"""`swarmpy image`, and the images that `stack deploy` pushes."""

import pytest

from swarmpy.cli.output import render
from swarmpy.cli.output.push_progress import ProgressBar
from swarmpy.errors import InUse, PermissionDenied
from swarmpy.pb.control_pb2 import DeployStackRequest
from tests.client.served import served, with_docker
from tests.support.images import SampleImage, install_docker

IMAGE = SampleImage(b"layer")
SHORT_ID = IMAGE.content_id[7:19]


@pytest.fixture
def swarm(tmp_path):
    with served(with_docker) as swarm:
        swarm.accept_images(tmp_path)
        yield swarm


@pytest.fixture
def docker_calls(tmp_path, monkeypatch):
    return install_docker(tmp_path, monkeypatch, IMAGE)


@pytest.fixture
def deploy(run, tmp_path):
    def deploy(service, *flags):
        (tmp_path / "c.yaml").write_text(f"services: {{web: {service}}}")
        return run("stack", "deploy", "--detach", "-c", str(tmp_path / "c.yaml"), "shop", *flags)

    return deploy


def deployed_images(swarm):
    return [row.spec.task.containers[0].image for row in swarm.rows("services")]


def last_deployment(endpoint):
    return DeployStackRequest.FromString(endpoint.last_request["DeployStack"])


def test_an_image_is_pushed_listed_and_removed(run, docker_calls):
    pushed = run("image", "push", "app:1", "-n", "shop")
    assert (pushed.exit_code, pushed.stdout) == (0, f"{IMAGE.content_id}\n")
    assert "pushed app:1: sent " in pushed.stderr
    assert docker_calls.read_text().splitlines()[-1].startswith("rmi --no-prune swarmpy.invalid/")
    row = run("image", "ls").stdout.splitlines()[1].split()
    assert row[:4] == ["shop", "app:1", SHORT_ID, "linux/amd64"]
    assert run("image", "rm", "app:1", "-n", "shop").stdout == "app:1\n"
    assert run("image", "ls", "-q").stdout == ""


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        (["missing:1"], 1, "the local engine has no image missing:1"),
        (["--", "--help"], 2, "invalid image name"),
        ([f"app@{IMAGE.content_id}"], 2, "invalid image name"),
        (["swarmpy.invalid/x:1"], 2, "is reserved"),
        (["app:1", "-n", "../other"], 2, "invalid namespace"),
    ],
)
def test_a_bad_push_is_refused(run, swarm, tmp_path, monkeypatch, arguments, exit_code, message):
    install_docker(tmp_path, monkeypatch, None)
    result = run("image", "push", *arguments)
    assert result.exit_code == exit_code
    assert message in result.stderr
    assert swarm.rows("pushed_images") == []


@pytest.mark.parametrize(
    ("service", "flags", "pushed", "deployed"),
    [
        ("{build: .}", [], [f"shop-web:{SHORT_ID}"], [f"shop-web:{SHORT_ID}"]),
        ("{build: ., image: 'app:1'}", [], ["app:1"], ["app:1"]),
        ("{build: ., image: r.example/app}", [], [], ["r.example/app"]),
        ("{build: .}", ["--no-build"], ["shop-web"], ["shop-web"]),
        ("{build: .}", ["--dry-run"], [], []),
        ("{image: 'app:1'}, other: {build: .}", ["--service", "web"], [], ["app:1"]),
        ("{image: 'app:1'}", [], [], ["app:1"]),
    ],
)
def test_a_deployment_pushes_what_it_builds_unless_it_names_a_registry(
    deploy, swarm, docker_calls, service, flags, pushed, deployed
):
    deploy(service, *flags)
    assert [(row.namespace, row.name, row.built) for row in swarm.rows("pushed_images")] == [
        ("shop", name, True) for name in pushed
    ]
    assert deployed_images(swarm) == deployed
    marked = [image for row in swarm.rows("stack_revisions") for image in row.spec.built_images]
    assert marked == [image for image in deployed if image.startswith("r.example/")]


def test_no_build_deploys_without_a_local_image(deploy, swarm, tmp_path, monkeypatch):
    install_docker(tmp_path, monkeypatch, None)
    assert deploy("{build: ., image: 'app:1'}", "--no-build").exit_code == 0
    assert deployed_images(swarm) == ["app:1"]


def test_a_swarm_without_engines_gets_the_local_image_and_a_warning(deploy, swarm, docker_calls):
    for name in ("m1", "w1"):
        with swarm.edit("nodes", name) as node:
            node.description.engine = "process"
    result = deploy("{build: .}")
    assert result.exit_code == 0, result.stderr
    assert "shop-web exists only on this host's engine: " in result.stderr
    assert deployed_images(swarm) == ["shop-web:0123456789ab"]


def test_nothing_is_deployed_if_a_push_fails(deploy, swarm, docker_calls):
    for name in ("m1", "w1"):
        with swarm.edit("nodes", name) as node:
            node.description.platform.architecture = "arm64"
    assert deploy("{build: .}").exit_code == 3
    assert deployed_images(swarm) == []


def test_the_progress_bar_redraws_one_line_on_a_terminal(capsys, monkeypatch):
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    render.note("")  # an earlier test may have left a question unanswered
    capsys.readouterr()
    ProgressBar("pushing app").update(5_000_000, 10_000_000)
    assert capsys.readouterr() == ("", f"\r\x1b[Kpushing app [{'=' * 10:20}] 5MB/10MB")
    render.clear_status()


@pytest.mark.parametrize("service", ["{build: .}", "{build: ., image: 'app:1'}"])
@pytest.mark.parametrize("flags", [[], ["--no-build"], ["--resolve-image", "never"]])
def test_a_plan_submits_what_the_deployment_submits(
    deploy, swarm, endpoint, docker_calls, service, flags
):
    with swarm.edit("nodes", "w1") as node:
        node.description.platform.architecture = "arm64"
    deploy(service, "--dry-run", *flags)
    assert swarm.rows("pushed_images") == []
    planned = last_deployment(endpoint)
    deploy(service, *flags)
    planned.dry_run = False
    assert planned == last_deployment(endpoint)
    assert list(planned.image_digests.values()) == [IMAGE.content_id]
    assert "ResolveImages" not in endpoint.calls


def test_other_tags_are_looked_up_during_the_build(deploy, swarm, endpoint, docker_calls, tmp_path):
    looked_up, docker = tmp_path / "looked-up", tmp_path / "bin/docker"
    waits = f"build) until [ -e {looked_up} ]; do sleep 0.01; done ;;\nversion)"
    docker.write_text(docker.read_text().replace("version)", waits))

    async def end_build(handler, request, context):
        looked_up.touch()
        return await handler(request, context)

    endpoint.wrappers["ResolveImages"] = end_build
    assert deploy("{build: .}, db: {image: 'db:1'}").exit_code == 0
    assert endpoint.calls.count("ResolveImages") == 1
    assert sorted(deployed_images(swarm)) == ["db:1", f"shop-web:{SHORT_ID}"]


def test_another_spelling_of_a_built_image_is_looked_up_after_the_push(
    deploy, endpoint, docker_calls
):
    assert deploy("{build: ., image: app}, worker: {image: 'app:latest'}").exit_code == 0
    digests = dict(last_deployment(endpoint).image_digests)
    assert digests == {"app": IMAGE.content_id, "app:latest": IMAGE.content_id}


def test_errors_that_need_no_image_are_reported_before_building(deploy, endpoint, docker_calls):
    missing = deploy("{build: .}, api: {build: nowhere}")
    assert missing.exit_code == 1
    assert "nowhere does not exist" in missing.stderr
    endpoint.failures["DeployStack"] = [InUse("port 80 is published by service 'other'")]
    assert deploy("{build: .}").exit_code == 6
    assert "build" not in docker_calls.read_text().split()


def test_a_plan_pushes_nothing_to_a_registry_and_predicts_the_digest(
    deploy, endpoint, docker_calls
):
    assert deploy("{build: ., image: r.example/app}", "--dry-run").exit_code == 2  # has changes
    commands = [line.split()[0] for line in docker_calls.read_text().splitlines()]
    assert (sorted(commands[:2]), commands[2:]) == (["builder", "version"], ["build", "image"])
    planned = dict(last_deployment(endpoint).image_digests)
    assert deploy("{build: ., image: r.example/app}").exit_code == 0
    assert (
        planned
        == dict(last_deployment(endpoint).image_digests)
        == {"r.example/app": "sha256:0123456789abcdef" + "0" * 48}
    )


@pytest.mark.parametrize("flags", [[], ["-n", "shop"]])
def test_a_denial_in_the_default_namespace_suggests_the_flag(run, endpoint, flags):
    endpoint.failures["RemovePushedImage"] = [PermissionDenied("denied", remedy="ask for a role")]
    errors = run("image", "rm", "app:1", *flags).stderr
    assert ("ask for a role" in errors, "--namespace" in errors) == (True, not flags)


@pytest.mark.parametrize("service", ["{image: 'app:1'}", "{build: ., image: r.example/app}"])
def test_the_key_that_keeps_digests_does_not_cover_pushed_or_built_images(
    run, swarm, endpoint, docker_calls, tmp_path, service
):
    file = tmp_path / "c.yaml"
    file.write_text(f"services: {{web: {service}}}\nx-swarmpy: {{resolve_image: changed}}")
    deploy = ("stack", "deploy", "--detach", "-c", str(file), "shop")
    run("image", "push", "app:1", "-n", "shop")
    assert run(*deploy).exit_code == 0
    [(image, newest)] = last_deployment(endpoint).image_digests.items()
    with swarm.edit("services", swarm.only("services").id) as row:
        row.image_pins.digests[image] = "sha256:" + "0" * 64
    assert run(*deploy).exit_code == 0
    assert swarm.only("services").image_pins.digests[image] == newest
