"""Write the golden files of format 1 for pushed images. Never regenerate a released format."""

import gzip
from pathlib import Path

from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.transaction_pb2 import Changes
from tests.support.images import SampleImage

GOLDEN = Path(__file__).parent / "golden"
IMAGE = SampleImage(b"base", b"code")
SUBJECT = f"shop/{IMAGE.content_id}"
ROW = PushedImage(
    id="i1",
    version=7,
    namespace="shop",
    name="app:1",
    content_id=IMAGE.content_id,
    platform={"os": "linux", "architecture": "amd64"},
    layers=IMAGE.digests,
    size_bytes=20480,
    node_ids=["n1", "n2"],
    pending_node_ids=["n3"],
    pushed_at_ms=1_700_000_000_000,
    superseded=True,
    built=True,
    stack_id="s1",
)

if __name__ == "__main__":
    directory = LayerDirectory(GOLDEN)
    directory.begin(SUBJECT, IMAGE.config, 0)
    for digest, layer in zip(IMAGE.digests, IMAGE.layers, strict=True):
        writer = directory.writer(SUBJECT, digest, len(layer))
        writer.write(gzip.compress(layer, mtime=0))
        writer.commit()
        writer.close()
    directory.finish(SUBJECT)
    LayerDirectory(GOLDEN / "unexported").record_unexported(SUBJECT)
    (GOLDEN / "rows-format-1.pb").write_bytes(Changes(pushed_image=[ROW]).SerializeToString())
