"""The layer directory, its stored format, and images that a node takes from its own engine."""

import gzip
import io
import random
import shutil
import time
import tracemalloc
from compression import zstd

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.agent.images.layers import LayerDigest, LayerDirectory
from swarmpy.agent.images.service import NodeImages
from swarmpy.core.container.pushed_images import GRACE_S, engine_reference
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput, StorageCorrupt, Unavailable
from swarmpy.images.archive import ImageArchive
from swarmpy.pb.images_pb2 import ImageOffer, ImageSweep, ImageSweepReport, MissingLayers
from swarmpy.pb.transaction_pb2 import Changes
from tests.agent.images.make_golden import GOLDEN, IMAGE, ROW, SUBJECT
from tests.support.images import FakeImageStore, SampleImage, digest


@pytest.fixture
def directory(tmp_path):
    shutil.copytree(GOLDEN / "v1", tmp_path / "v1")
    return LayerDirectory(tmp_path)


def test_format_1_is_readable(directory):
    assert directory.config(SUBJECT) == IMAGE.config
    for key, layer in zip(IMAGE.digests, IMAGE.layers, strict=True):
        assert gzip.decompress(b"".join(directory.read(SUBJECT, key))) == layer
    assert Changes.FromString((GOLDEN / "rows-format-1.pb").read_bytes()).pushed_image == [ROW]
    assert engine_reference(SUBJECT) == f"swarmpy.invalid/shop-8d9001d32c6a:{IMAGE.content_id[7:]}"


def test_the_marker_of_an_unexported_image_in_format_1_is_readable(directory):
    assert LayerDirectory(GOLDEN / "unexported").is_unexported(SUBJECT)
    assert not directory.is_unexported(SUBJECT)


@given(st.lists(st.binary(max_size=50), min_size=1, max_size=3), st.integers(1, 40), st.booleans())
def test_the_digest_does_not_depend_on_compression_or_chunking(members, step, is_compressed):
    members = [b"tar" + member for member in members]
    data = b"".join(map(gzip.compress, members) if is_compressed else members)
    computed = LayerDigest()
    for start in range(0, len(data), step):
        computed.update(data[start : start + step])
    computed.verify(digest(b"".join(members)))
    with pytest.raises(StorageCorrupt):
        computed.verify(digest(b"other"))


def test_a_highly_compressed_layer_is_verified_in_little_memory():
    plain = bytes(32 << 20)
    data, computed = gzip.compress(plain), LayerDigest()
    tracemalloc.start()
    computed.update(data)
    _, peak_bytes = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    computed.verify(digest(plain))
    assert peak_bytes < 4 << 20


@pytest.mark.parametrize("subject", ["../x/" + IMAGE.content_id, "shop/sha256:../../x", "shop"])
def test_a_subject_cannot_name_a_path(directory, subject):
    with pytest.raises(InvalidInput):
        directory.begin(subject, IMAGE.config, 0)


@pytest.mark.parametrize("length", [0, 600, 12000, 22000])
def test_a_truncated_archive_is_refused(length):
    with pytest.raises(InvalidInput, match="incomplete image"):
        ImageArchive(io.BytesIO(IMAGE.archive()[:length]))


@pytest.mark.parametrize(("age_s", "missing"), [(60, 0), (GRACE_S + 60, 2)])
def test_the_layers_of_an_interrupted_transfer_are_kept_for_a_while(directory, age_s, missing):
    directory.begin(SUBJECT, IMAGE.config, 0)
    swept = directory.sweep("shop", (), time.time() + age_s, dry_run=False)
    assert swept.kept == []
    assert len(directory.missing(SUBJECT, IMAGE.config)) == missing


class Script:
    """A stream whose peer sends the given messages and then ends."""

    def __init__(self, *messages):
        self._frames, self.sent = [message.SerializeToString() for message in messages], []

    async def send(self, data):
        self.sent.append(data)

    async def receive(self):
        return self._frames.pop(0) if self._frames else None


def handlers(path, engine):
    return NodeImages("n1", path, engine, None, SystemClock(), random.Random(1)).handlers


async def test_a_truncated_list_of_images_to_keep_removes_nothing(directory, tmp_path):
    with pytest.raises(Unavailable):
        await handlers(tmp_path, FakeImageStore())["image.sweep"](Script(ImageSweep()), "")
    assert directory.missing(SUBJECT, IMAGE.config) == []


async def test_a_sweep_keeps_an_image_that_arrived_after_its_list_was_made(tmp_path):
    engine, tag = FakeImageStore(), f"swarmpy.invalid/upload:{'0' * 32}"
    engine.archives[tag] = IMAGE.archive()
    serve = handlers(tmp_path, engine)

    class OvertakenByPush(Script):
        async def receive(self):
            if self._frames:
                offer = ImageOffer(config=IMAGE.config, layer_sizes=[1, 1], engine_tag=tag)
                await serve["image.push"](Script(offer), SUBJECT)
            return await super().receive()

    await serve["image.sweep"](overtaken := OvertakenByPush(ImageSweep(complete=True)), "")
    assert ImageSweepReport.FromString(overtaken.sent[0]).held == [SUBJECT]
    assert engine_reference(SUBJECT) in engine.archives

    await serve["image.sweep"](later := Script(ImageSweep(complete=True)), "")
    assert ImageSweepReport.FromString(later.sent[0]).removed == [SUBJECT]


async def test_an_image_from_the_nodes_own_engine_is_copied_only_for_another_node(tmp_path):
    engine, tag = FakeImageStore(), f"swarmpy.invalid/upload:{'0' * 32}"
    engine.archives[tag] = IMAGE.archive()
    serve = handlers(tmp_path, engine)
    push = Script(ImageOffer(config=IMAGE.config, layer_sizes=[1, 1], engine_tag=tag))

    await serve["image.push"](push, SUBJECT)
    assert MissingLayers.FromString(push.sent[0]).layers == []
    assert not list(tmp_path.rglob("*.layer"))

    await serve["image.fetch"](Script(MissingLayers()), SUBJECT)
    assert LayerDirectory(tmp_path).missing(SUBJECT, IMAGE.config) == []


async def test_another_tag_on_the_engine_does_not_replace_an_upload(tmp_path):
    engine, tag = FakeImageStore(), engine_reference(f"other/{IMAGE.content_id}")
    engine.archives[tag] = IMAGE.archive()
    push = Script(ImageOffer(config=IMAGE.config, layer_sizes=[1, 1], engine_tag=tag))

    with pytest.raises(Unavailable, match="ended before"):
        await handlers(tmp_path, engine)["image.push"](push, SUBJECT)

    assert MissingLayers.FromString(push.sent[0]).layers == IMAGE.digests
    assert list(engine.archives) == [tag]


def test_a_zstd_layer_is_stored_as_gzip_although_that_is_larger(tmp_path):
    def in_frames(layer):
        skippable = b"\x50\x2a\x4d\x18\x04\0\0\0size"
        return skippable + zstd.compress(layer[:700]) + skippable + zstd.compress(layer[700:])

    image = SampleImage(random.Random(1).randbytes(100_000) * 30)
    (tmp_path / "image.tar").write_bytes(image.archive(in_frames))
    directory, subject = LayerDirectory(tmp_path / "images"), f"shop/{image.content_id}"
    directory.import_archive(subject, tmp_path / "image.tar")

    stored = directory.layer_path(subject, image.digests[0]).read_bytes()
    assert gzip.decompress(stored) == image.layers[0]
    assert len(stored) > 10 * len(in_frames(image.layers[0]))
