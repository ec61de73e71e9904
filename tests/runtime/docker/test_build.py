"""An image is built by a real engine, and tagged by its content."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from docker import APIClient

from swarmpy.core.container.images import ImageBuild
from swarmpy.errors import ImageMissing
from swarmpy.runtime.docker.build import build_image

pytestmark = pytest.mark.engine


@pytest.fixture
def engine(docker_host: str, monkeypatch: pytest.MonkeyPatch) -> APIClient:
    monkeypatch.setenv("DOCKER_HOST", docker_host)
    return APIClient(docker_host)


def test_an_image_without_a_name_is_tagged_by_its_content(
    engine: APIClient, tmp_path: Path
) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY page /page\n")
    found = []
    for page in ("one", "two", "one"):
        (tmp_path / "page").write_text(page)
        found.append(build_image(ImageBuild("shop-web", False, str(tmp_path), {})))
    assert found[0] == found[2] != found[1]
    tags = {tag for image in engine.images("shop-web") for tag in image["RepoTags"]}
    assert {*found} < tags
    for one in (*set(found), "shop-web"):
        engine.remove_image(one, force=True)
    engine.close()


def test_a_step_reads_a_secret_that_the_image_does_not_keep(
    engine: APIClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", f"/usr/bin:{os.environ['PATH']}")  # Debian's needs no plugin for it
    steps = (
        "FROM swarmpy/hello:1\nRUN --mount=type=secret,id=key wc -c < /run/secrets/key > /length\n"
    )
    build = ImageBuild("shop-web", True, str(tmp_path), {}, steps, {"key": b"12345"})
    created = engine.create_container(build_image(build), ["cat", "/length"])
    engine.start(created)
    assert engine.wait(created)["StatusCode"] == 0
    assert engine.logs(created).strip() == b"5"
    engine.remove_container(created)
    engine.remove_image("shop-web", force=True)
    engine.close()


def test_a_failed_build_reports_its_exit_code(engine: APIClient, tmp_path: Path) -> None:
    build = ImageBuild("shop-web", True, str(tmp_path), {}, "FROM scratch\nCOPY nowhere /\n")
    with pytest.raises(ImageMissing, match="failed with exit code 1"):
        build_image(build)
    engine.close()
