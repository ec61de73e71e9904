"""`build` is converted to a `docker build` call, and containers use the resulting image."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarmpy.core.container.images import replace_image
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.runtime.docker.build import build_argv

WHOLE = """
services:
  web:
    build:
      context: web
      dockerfile: Dockerfile.prod
      args: [VERSION=2, TOKEN]
      target: run
      no_cache: true
      extra_hosts: {db: 10.0.0.1}
      tags: ["shop:extra"]
  worker: {image: 'registry.example/worker:1', build: ./web}
  off: {build: web, profiles: [debug]}
"""


def load(tmp_path: Path, text: str = WHOLE) -> LoadedStack:
    (tmp_path / "web").mkdir(exist_ok=True)
    path = tmp_path / "stack.yaml"
    path.write_text(text)
    return load_stack([path], name="shop", environment={"TOKEN": "t"})


def test_every_key_is_an_option(tmp_path: Path) -> None:
    web, worker = load(tmp_path).builds
    argv = build_argv(web, Path("x"))
    assert argv[:6] == ["docker", "build", "--iidfile", "x/id", "--tag", "shop-web"]
    assert sorted(argv[6:-1]) == [
        "--add-host=db:10.0.0.1",
        "--build-arg=TOKEN=t",
        "--build-arg=VERSION=2",
        f"--file={tmp_path}/web/Dockerfile.prod",
        "--no-cache",
        "--tag=shop:extra",
        "--target=run",
    ]
    assert argv[-1] == worker.context == str(tmp_path / "web")
    assert (web.is_named, worker.is_named) == (False, True)


def test_inline_dockerfile(tmp_path: Path) -> None:
    text = "services: {web: {build: {context: web, dockerfile_inline: FROM scratch}}}"
    (build,) = load(tmp_path, text).builds
    assert build.dockerfile == "FROM scratch"
    assert build_argv(build, Path("x"))[-3:-1] == ["--file", "-"]


def test_build_secrets(tmp_path: Path) -> None:
    text = """
services:
  web: {build: {context: web, secrets: [token, {source: token, target: other, mode: 0400}]}}
secrets: {token: {environment: TOKEN}}
"""
    (build,) = load(tmp_path, text).builds
    assert build.secrets == {"token": b"t", "other": b"t"}
    assert "--secret=id=other,src=x/secret-1" in build_argv(build, Path("x"))


@pytest.mark.parametrize("declared", ["{}", "{token: {external: true}}"])
def test_a_build_secret_without_content_is_rejected(tmp_path: Path, declared: str) -> None:
    text = f"services: {{web: {{build: {{secrets: [token]}}}}}}\nsecrets: {declared}"
    with pytest.raises(InvalidManifest, match="secret 'token' has no content in this file"):
        load(tmp_path, text)


def test_containers_use_the_built_image(tmp_path: Path) -> None:
    spec = load(tmp_path).spec
    replace_image(spec, "shop-web", "shop-web:1234")
    images = [one.task.containers[0].image for one in spec.services]
    assert images == ["shop-web:1234", "registry.example/worker:1"]
