"""Writes the golden project directory, delivery record, staging marker and data baseline.

Run it once per version: python -m tests.runtime.make_golden
"""

import asyncio
from pathlib import Path
from tempfile import TemporaryDirectory

from swarmpy.core.model.binds import DIRECTORY_KEY
from swarmpy.core.storage.binds.delivery import Record, listing
from swarmpy.pb.binds_pb2 import FILE_KIND_IGNORED, FILE_KIND_TRACKED_TEXT, FileTree, FileTreeEntry
from swarmpy.runtime.storage.delivery import RECORD_VERSION, _Directory
from swarmpy.runtime.storage.file_changes import FORMAT, FileBaseline
from swarmpy.runtime.storage.volume_data.staging import StagingCopy

GOLDEN = Path(__file__).with_name("golden")


def main() -> None:
    tree = FileTree()
    tree.entries.add(directory=True, mode=0o755)
    tree.entries.add(path="bin", directory=True, mode=0o750, uid=7, gid=8)
    tree.entries.add(path="bin/run", mode=0o700, uid=7, gid=8, data=b"#!/bin/sh\n")
    if not (path := GOLDEN / DIRECTORY_KEY).exists():
        path.write_bytes(tree.SerializeToString(deterministic=True))
    if not (path := GOLDEN / f"delivered.v{RECORD_VERSION}.kinds.json").exists():
        old, new = (
            listing(FileTreeEntry(path=name, mode=0o644, data=data) for name in "ab")
            for data in (b"1", b"2")
        )
        kinds = {"a": FILE_KIND_IGNORED, "b": FILE_KIND_TRACKED_TEXT}
        _Directory(GOLDEN, GOLDEN).save(Record(old, kinds), new)
        (GOLDEN / "record.json").rename(path)
    with TemporaryDirectory() as directory:
        copy = StagingCopy(Path(directory))
        copy.reset()
        copy.commit_to_host_path(Path(directory, "data"), "restore-1")
        [link] = Path(directory).glob("keep.*")
        if not (path := GOLDEN / f"{link.name}.target").exists():
            path.write_text(str(link.readlink()))
    if not (path := GOLDEN / f"baseline.v{FORMAT}.json").exists():
        with TemporaryDirectory() as root:
            Path(root, "d").mkdir()
            Path(root, "d/row").write_text("1\n")
            Path(root, "link").symlink_to("../outside")
            baseline = asyncio.run(FileBaseline.take([("/data", root)]))
            path.write_bytes(asyncio.run(baseline.dump()).replace(root.encode(), b"ROOT"))


if __name__ == "__main__":
    main()
