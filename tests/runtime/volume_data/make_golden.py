"""Writes the golden archive of the current format version, and a description of its tree.

Run it once per version, as root: python -m tests.runtime.volume_data.make_golden
"""

import asyncio
import gzip
import json
import tempfile
from pathlib import Path

from swarmpy.core.storage.volumes.archive import VERSION
from swarmpy.testing.conformance.volume_data import export
from tests.runtime.volume_data.trees import Node, describe, populate

GOLDEN = Path(__file__).with_name("golden")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        node = Node(Path(directory))
        populate(node.create())
        GOLDEN.mkdir(exist_ok=True)
        with (GOLDEN / f"archive-{VERSION}.tar.gz").open("xb") as file:
            file.write(gzip.compress(asyncio.run(export(*node.side)), mtime=0))
        (GOLDEN / f"archive-{VERSION}.json").write_text(json.dumps(describe(node.root)) + "\n")


if __name__ == "__main__":
    main()
