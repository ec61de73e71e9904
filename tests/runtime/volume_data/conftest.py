import os
import shutil
import subprocess

import pytest

from tests.runtime.volume_data.trees import Node, populate


@pytest.fixture
def source(tmp_path):
    node = Node(tmp_path / "source")
    node.create()
    return node


@pytest.fixture
def target(tmp_path):
    return Node(tmp_path / "target")


@pytest.fixture
def _root():
    if os.geteuid() != 0 or not shutil.which("setfacl"):
        pytest.skip("needs root and setfacl: run scripts/test --ci as root")


@pytest.fixture
def everything(source, _root):
    """The source node, with every kind of entry in its volume."""
    populate(source.root)
    return source


@pytest.fixture
def small_target(tmp_path, _root):
    """A node with a disk of 2 MiB."""
    (tmp_path / "small").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-osize=2m", "tmpfs", tmp_path / "small"], check=True)
    yield Node(tmp_path / "small")
    subprocess.run(["umount", tmp_path / "small"], check=True)
