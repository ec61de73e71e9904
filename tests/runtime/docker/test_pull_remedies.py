"""A task that cannot get its image is given a remedy that works in its own namespace."""

import asyncio
import contextlib

import pytest
from docker.errors import ImageNotFound

from swarmpy.core.findings.causes import cause_in
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import ImageMissing
from swarmpy.interfaces import Dependencies
from swarmpy.pb.causes_pb2 import CAUSE_NEVER_PULL
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.images.ensure import Images
from swarmpy.runtime.docker.images.pull import Puller
from swarmpy.runtime.docker.images.records import PullRecords

IMAGE, IMAGE_ID = "r.test/team/app:1", "sha256:" + "1" * 64


class EngineWithOneImage(Engine):
    def client(self):
        return self

    def inspect_image(self, reference):
        if reference not in {IMAGE, IMAGE_ID, f"{IMAGE}@{IMAGE_ID}"}:
            raise ImageNotFound(reference)
        return {"Id": IMAGE_ID, "RepoTags": [IMAGE]}


@pytest.fixture
def failure(tmp_path, monkeypatch):
    """Return a function that gives a task's error. `shop` has pulled the image with its login."""

    def refuse(*_):
        raise ImageMissing("no basic auth credentials")

    async def failure(namespace, image, **fields):
        task, spec = Task(id=namespace, stack_name=namespace), ContainerSpec(image=image, **fields)
        with pytest.raises(ImageMissing) as refused:
            await images.for_task(task, spec, Dependencies({}, {}, {}))
        return refused.value

    monkeypatch.setattr(Puller, "pull", refuse)
    records = PullRecords(tmp_path / "images.json", SystemClock())
    records.add(IMAGE_ID, IMAGE, is_new=True, namespace="shop")
    with contextlib.closing(EngineWithOneImage(f"unix://{tmp_path}/unused")) as engine:
        images = Images(engine, records, SystemClock())
        yield failure


@pytest.mark.parametrize(("image", "registry"), [(IMAGE, "r.test"), (IMAGE_ID, "REGISTRY")])
async def test_another_namespaces_image_needs_a_login_and_a_pull(failure, image, registry):
    error = await failure("blog", image, pull_policy=PULL_POLICY_NEVER)
    assert "another namespace's login" in error.message
    assert f"login {registry} --username USER --namespace blog`" in error.remedy
    assert "docker pull" not in error.remedy
    assert "shop" not in error.message + error.remedy
    assert cause_in(error.message) == CAUSE_NEVER_PULL


async def test_an_absent_image_can_be_pulled_on_the_node(failure):
    error = await failure("blog", "other:1", pull_policy=PULL_POLICY_NEVER)
    assert "docker pull other:1" in error.remedy
    assert "namespace" not in error.message + error.remedy


async def test_each_task_of_a_failed_pull_is_told_its_own_namespace(failure):
    errors = await asyncio.gather(failure("blog", IMAGE), failure("", IMAGE))
    assert [error.__cause__.message for error in errors] == ["no basic auth credentials"] * 2
    for error, namespace in zip(errors, ("blog", "default"), strict=True):
        assert f"login r.test --username USER --namespace {namespace}`" in error.remedy
        assert "docker pull" not in error.remedy


async def test_another_namespaces_digest_is_still_pulled(failure):
    error = await failure("blog", f"{IMAGE}@{IMAGE_ID}", pull_policy=PULL_POLICY_ALWAYS)
    assert error.__cause__.message == "no basic auth credentials"
