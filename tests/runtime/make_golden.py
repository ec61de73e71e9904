"""Writes the golden project directory of the current format version.

Run it once per version: python -m tests.runtime.make_golden
"""

from pathlib import Path

from swarmpy.core.model.binds import DIRECTORY_KEY
from swarmpy.pb.binds_pb2 import FileTree

GOLDEN = Path(__file__).with_name("golden")


def main() -> None:
    tree = FileTree()
    tree.entries.add(directory=True, mode=0o755)
    tree.entries.add(path="bin", directory=True, mode=0o750, uid=7, gid=8)
    tree.entries.add(path="bin/run", mode=0o700, uid=7, gid=8, data=b"#!/bin/sh\n")
    with (GOLDEN / DIRECTORY_KEY).open("xb") as file:
        file.write(tree.SerializeToString(deterministic=True))


if __name__ == "__main__":
    main()
