"""Writes the golden archive of the current format version, and a description of its tree.

Run it once per version, as root: python -m tests.runtime.volume_data.make_golden
"""

import asyncio
import gzip
import json
import tempfile
from pathlib import Path

from swarmpy.core.storage.backups.files import SINGLE_FILE
from swarmpy.core.storage.volumes.archive import VERSION
from swarmpy.runtime.storage.volume_data.archive_writer import write_archive
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.staging import opened
from tests.runtime.volume_data.trees import Node, describe, populate
from tests.support.conformance.volume_data import export

GOLDEN = Path(__file__).with_name("golden")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        node = Node(Path(directory))
        if not (path := GOLDEN / f"{SINGLE_FILE}.tar.gz").exists():
            single = Path(directory, "app.db")
            single.write_text("rows")
            single.chmod(0o600)
            with opened(single) as root, gzip.GzipFile(path, "wb", mtime=0) as file:
                write_archive(root, file.write, Totals())
        if (GOLDEN / f"archive-{VERSION}.json").exists():
            return
        populate(node.create())
        GOLDEN.mkdir(exist_ok=True)
        with (GOLDEN / f"archive-{VERSION}.tar.gz").open("xb") as file:
            file.write(gzip.compress(asyncio.run(export(*node.side)), mtime=0))
        (GOLDEN / f"archive-{VERSION}.json").write_text(json.dumps(describe(node.root)) + "\n")


if __name__ == "__main__":
    main()
