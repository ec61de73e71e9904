"""Images are built by a real engine, and tagged by their content."""

import contextlib
import os
import shutil
from pathlib import Path

import pytest
from docker import APIClient

from swarmpy.core.container.images import ImageBuild
from swarmpy.core.stack.builds import Builder, BuildJob
from swarmpy.errors import ImageMissing
from swarmpy.runtime.docker.build import build_images

pytestmark = pytest.mark.engine


@pytest.fixture
def engine(docker_host, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", docker_host)
    with contextlib.closing(APIClient(docker_host)) as client:
        yield client
        for image in client.images("shop-*"):
            for tag in image["RepoTags"]:
                client.remove_image(tag, force=True)


def job(*builds, platforms=(), bases=None, after=()):
    return BuildJob(list(builds), platforms, bases or {}, set(after))


def build_image(build):
    return build_images([job(build)], Builder())[build.image]


def output_of(engine, image, *command):
    created = engine.create_container(image, list(command), network_disabled=True)
    engine.start(created)
    assert engine.wait(created)["StatusCode"] == 0
    output = engine.logs(created)
    engine.remove_container(created)
    return output.split()


def test_an_image_without_a_name_is_tagged_by_its_content(engine, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY page /page\n")
    found = []
    for page in ("one", "two", "one"):
        (tmp_path / "page").write_text(page)
        found.append(build_image(ImageBuild("shop-web", False, str(tmp_path), {})))
    assert found[0] == found[2] != found[1]
    tags = {tag for image in engine.images("shop-web") for tag in image["RepoTags"]}
    assert {*found} < tags


def test_a_step_reads_secrets_although_the_cli_has_a_private_tmp(engine, tmp_path, monkeypatch):
    private, context = tmp_path / "tmp", tmp_path / "context"
    for directory in (private, context):
        directory.mkdir()
    (tmp_path / "binary").write_bytes(b"\0\1\2")
    script = tmp_path / "docker"  # Debian's CLI needs no plugin for secrets
    script.write_text(
        "#!/bin/sh\nexec unshare --mount sh -c "
        """'mount -t tmpfs tmpfs "$TMPDIR" && exec /usr/bin/docker "$@"' - "$@"\n"""
    )
    script.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("TMPDIR", str(private))
    monkeypatch.setattr("tempfile.tempdir", str(private))
    steps = (
        "FROM swarmpy/hello:1\nRUN --mount=type=secret,id=a --mount=type=secret,id=b "
        "cat /run/secrets/a /run/secrets/b | wc -c > /length\n"
    )
    secrets = {"a": b"12\n45", "b": tmp_path / "binary"}
    image = build_image(ImageBuild("shop-web", False, str(context), {}, steps, secrets))
    assert output_of(engine, image, "cat", "/length") == [b"8"]


def test_a_failed_build_reports_its_exit_code(engine, tmp_path):
    build = ImageBuild("shop-web", True, str(tmp_path), {}, "FROM scratch\nCOPY nowhere /\n")
    with pytest.raises(ImageMissing, match="failed with exit code 1"):
        build_image(build)


def test_independent_builds_run_together_and_a_failure_stops_the_rest(tmp_path, monkeypatch, capfd):
    """The first build waits for the second, which never ends by itself."""
    os.mkfifo(tmp_path / "fifo")
    Path(tmp_path, "docker").write_text(
        f"#!/bin/sh\ncd {tmp_path}; case $2 in\n"
        "--tag=a) read line <fifo; echo $line; exit 7 ;;\n"
        f"--tag=b) echo hello >fifo; exec {shutil.which('sleep')} 600 ;;\n"
        "*) touch started ;;\nesac\n"
    )
    Path(tmp_path, "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    a, b, c = (ImageBuild(name, True, "/", {}, service=name) for name in "abc")
    with pytest.raises(ImageMissing, match="image a: `docker build` failed with exit code 7"):
        build_images([job(a), job(b), job(c, after=[0])], Builder())
    assert capfd.readouterr().err == "a | hello\n"
    assert not (tmp_path / "started").exists()
