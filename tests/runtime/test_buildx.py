"""Builds that need buildx and a current engine: other services' images, and several platforms."""

import pytest

from swarmpy.client.push import image_export as _image_export
from swarmpy.client.push.image_export import LocalImage, skippable_layers
from swarmpy.core.container.images import ImageBuild
from swarmpy.errors import ImageMissing
from swarmpy.pb.objects_pb2 import Node
from swarmpy.runtime.docker.build import build_images, inspect_builder, registry_digest
from tests.runtime.docker import test_build
from tests.runtime.docker.test_build import job, output_of
from tests.support.buildx import buildx_config

pytestmark = pytest.mark.engine

engine = test_build.engine


@pytest.fixture
def buildx(engine, tmp_path_factory, monkeypatch):
    if "containerd" not in str(engine.info()["DriverStatus"]):
        pytest.skip("this needs the current engine")
    monkeypatch.setenv("DOCKER_CONFIG", buildx_config(tmp_path_factory.mktemp("home")))


def test_a_build_uses_another_ones_image_and_keeps_its_digest(engine, buildx, tmp_path):
    def build(name, steps):
        return ImageBuild(f"shop-{name}", False, str(tmp_path), {}, steps, service=name)

    base = build("base", "FROM swarmpy/hello:1\nRUN echo base > /base\n")
    app, worker = (build(name, "FROM common\nLABEL a=b\n") for name in ("app", "worker"))
    jobs = [job(base), job(app, worker, bases={"common": "shop-base"}, after=[0])]
    builder = inspect_builder()
    assert (builder.driver, builder.native in builder.platforms) == ("docker", True)
    references = build_images(jobs, builder)
    assert output_of(engine, references["shop-worker"], "cat", "/base") == [b"base"]
    digest = registry_digest(app)
    assert build_images(jobs, builder) == references
    assert registry_digest(app) == digest


async def test_of_several_platforms_that_of_the_nodes_is_exported(engine, buildx, tmp_path):
    (tmp_path / "page").write_text("one")
    build = ImageBuild("shop-web", True, str(tmp_path), {}, "FROM scratch\nCOPY page /\n")
    builder = inspect_builder()
    build_images([job(build, platforms=(builder.native, "linux/s390x"))], builder)
    for architecture, expected in (("s390x", "s390x"), ("mips", builder.native.split("/")[1])):
        platform = {"os": "linux", "architecture": architecture}
        node = Node(description={"engine": "docker", "platform": platform})
        image = await LocalImage.inspect("shop-web", [node])
        async with image.export() as (archive, _):
            assert archive.config.platform.architecture == expected


@pytest.mark.parametrize(
    ("step", "is_skipped"), [("LABEL a=b", True), ("ONBUILD RUN false", False)]
)
async def test_an_export_skips_known_layers_and_gives_the_same_image(
    buildx, tmp_path, monkeypatch, step, is_skipped
):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(_image_export, "MIN_SKIPPED_BYTES", 100_000)

    async def built(version):
        (tmp_path / "page").write_text(version)
        steps = f"FROM swarmpy/hello:1\nCOPY page /\n{step}\n"
        build_images(
            [job(ImageBuild("shop-web", True, str(tmp_path), {}, steps))], inspect_builder()
        )
        return await LocalImage.inspect("shop-web", [])

    first = await built("one")
    assert not await skippable_layers(first)
    async with first.export():
        second = await built("two")
    async with (
        second.export(await skippable_layers(second)) as (partial, offer),
        second.export() as (whole, whole_offer),
    ):
        base, page = whole.config.layers
        assert (offer.config, offer.layer_sizes) == (whole_offer.config, whole_offer.layer_sizes)
        assert second.summary.content_id == whole.config.content_id
        assert tuple(second.summary.layers) == whole.config.layers
        assert (partial.has(base), partial.has(page)) == (not is_skipped, True)
        assert list(partial.read(page)) == list(whole.read(page))


def test_simple_builds_share_one_command_that_gives_the_same_images(
    engine, buildx, tmp_path, capfd
):
    (tmp_path / "steps").write_text(
        "FROM scratch AS wanted\nARG A\nENV A=$A\nCOPY steps /\nFROM scratch\nCOPY nowhere /\n"
    )
    options = {"file": (str(tmp_path / "steps"),), "target": ("wanted",), "label": ("a.b=c=d",)}

    def build(name, value):
        own = options | {"build-arg": (f"A={value}",)}
        return ImageBuild(f"shop-{name}", False, str(tmp_path), own, service=name)

    jobs, builder = [job(build("a", "${B} %{c}, d")), job(build("b", ""))], inspect_builder()
    references = build_images(jobs, builder)
    output = capfd.readouterr().err
    assert ("bake" in output, "--allow" in output) == (True, False)
    assert references == build_images(jobs[:1], builder) | build_images(jobs[1:], builder)
    config = engine.inspect_image(references["shop-a"])["Config"]
    assert (config["Env"][-1], config["Labels"]) == ("A=${B} %{c}, d", {"a.b": "c=d"})
    del options["target"]
    with pytest.raises(ImageMissing, match="image shop-a or shop-c: `docker build` failed"):
        build_images([jobs[0], job(build("c", ""))], builder)
