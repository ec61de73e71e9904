"""The real image store and the fake behave alike."""

import gzip
import os
import secrets

import pytest

from swarmpy.errors import ImageMissing
from swarmpy.images.archive import ArchiveWriter, ImageArchive
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.images.store import DockerImageStore
from tests.e2e.local_swarm import require_engine
from tests.support.images import FakeImageStore, SampleImage

FIRST, SECOND = "swarmpy.invalid/conformance:1", "swarmpy.invalid/conformance:2"


@pytest.fixture(params=["fake", pytest.param("docker", marks=pytest.mark.engine)])
def store(request):
    if request.param == "fake":
        yield FakeImageStore()
        return
    require_engine()
    engine = Engine(os.environ["SWARMPY_TEST_DOCKER_HOST"])
    yield DockerImageStore(engine)
    engine.close()


def archive_of(image, directory, layers, reference=FIRST, omitted=()):
    paths = [directory / f"{digest[7:]}.layer" for digest in image.digests]
    for path, layer in zip(paths, layers, strict=True):
        path.write_bytes(layer)
    return ArchiveWriter(reference, image.config, paths, omitted)


async def test_an_image_keeps_its_content_id_through_load_tag_and_save(store, tmp_path):
    repeated = secrets.token_bytes(9)
    image = SampleImage(repeated, secrets.token_bytes(9), repeated)
    assert await store.layers(FIRST) is None

    await store.load(FIRST, archive_of(image, tmp_path, map(gzip.compress, image.layers)).chunks())
    await store.tag(FIRST, SECOND)
    assert await store.untag(FIRST)
    await store.save(SECOND, tmp_path / "saved")

    assert await store.layers(SECOND) == image.digests
    with (tmp_path / "saved").open("rb") as file:
        saved = ImageArchive(file)
        assert saved.config.content_id == image.content_id
        for digest, layer in zip(image.digests, image.layers, strict=True):
            assert gzip.decompress(b"".join(data for data, _ in saved.read(digest))) == layer
    assert await store.untag(SECOND)
    assert await store.untag(SECOND), "removing is idempotent"
    assert await store.layers(SECOND) is None


async def test_an_archive_may_omit_the_lowest_layers_of_a_loaded_image(store, tmp_path):
    base = secrets.token_bytes(50_000)
    old, new = SampleImage(base, b"old"), SampleImage(base, secrets.token_bytes(9))
    loaded = archive_of(old, tmp_path, map(gzip.compress, old.layers))
    await store.load(FIRST, loaded.chunks())

    partial = archive_of(new, tmp_path, map(gzip.compress, new.layers), SECOND, loaded.blobs()[:1])
    chunks = list(partial.chunks())
    assert sum(map(len, chunks)) < len(base)
    await store.load(SECOND, iter(chunks))
    assert await store.untag(FIRST)

    await store.save(SECOND, tmp_path / "saved")
    with (tmp_path / "saved").open("rb") as file:
        saved = ImageArchive(file)
        assert saved.config.content_id == new.content_id
        for digest, layer in zip(new.digests, new.layers, strict=True):
            assert gzip.decompress(b"".join(data for data, _ in saved.read(digest))) == layer
    assert await store.untag(SECOND)


async def test_a_layer_with_another_digest_is_rejected_and_leaves_no_tag(store, tmp_path):
    image, other = SampleImage(secrets.token_bytes(9)), SampleImage(b"other")
    with pytest.raises(ImageMissing, match="could not load"):
        await store.load(FIRST, archive_of(image, tmp_path, other.layers).chunks())
    assert await store.layers(FIRST) is None
