"""The sources of bind mounts on a real file system, and the directories of a project."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from swarmpy.core.model.binds import DIRECTORY_KEY
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.binds_pb2 import FileTree, FileTreeEntry, NewPath, PathState
from swarmpy.pb.objects_pb2 import Secret
from swarmpy.pb.specs_pb2 import ContainerSpec, SecretSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.runtime.storage.host_paths import create_path, path_state
from swarmpy.runtime.task_files import SHARED_MEMORY, write_files
from tests.runtime.make_golden import GOLDEN

ROOT = FileTreeEntry(directory=True, mode=0o755)


@pytest.fixture
def memory():
    directory = Path(tempfile.mkdtemp(dir=SHARED_MEMORY))
    yield directory
    shutil.rmtree(directory)


def unpack(data: bytes, root: Path):
    secret = Secret(id="s", spec=SecretSpec(name="s", entries={DIRECTORY_KEY: data}))
    reference = FileReference(id="s", name="s", key=DIRECTORY_KEY, target="/app")
    [written] = write_files(
        ContainerSpec(secrets=[reference]), Dependencies({}, {"s": secret}, {}), root
    )
    return written


def test_the_states_of_paths(tmp_path):
    for name in ("empty/sub/.gitkeep", "full/sub/file", "touched"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / "file").write_text("x")
    (tmp_path / "dangling").symlink_to("unmounted")
    expected = {
        **dict.fromkeys(("absent", "file/below"), "MISSING"),
        **dict.fromkeys(("empty", "touched"), "EMPTY"),
        **dict.fromkeys(("full", "file"), "PRESENT"),
        **dict.fromkeys(("dangling", "nul\0"), "UNKNOWN"),
    }
    found = {name: PathState.Name(path_state(str(tmp_path / name))) for name in expected}
    assert found == {name: f"PATH_STATE_{state}" for name, state in expected.items()}


def test_a_path_is_created_with_its_parents_and_never_overwritten(tmp_path):
    path = tmp_path / "a/b/acme.json"
    new = NewPath(path=str(path), content=FileTree(entries=[FileTreeEntry(mode=0o640)]))
    create_path(new)
    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o640, 0o755)
    path.write_text("data")
    create_path(new)
    create_path(NewPath(path=str(path)))
    assert path.read_text() == "data"
    create_path(NewPath(path=str(tmp_path / "plain")))
    assert (tmp_path / "plain").is_dir()


def test_the_golden_directory_is_unpacked_once_with_its_modes_and_owners(memory):
    data = (GOLDEN / "swarmpy.directory.v1").read_bytes()
    written = unpack(data, memory)
    script = written.path / "bin/run"
    assert (written.target, script.read_text()) == ("/app", "#!/bin/sh\n")
    assert [one.stat().st_mode & 0o777 for one in (script, script.parent)] == [0o700, 0o750]
    assert script.stat().st_uid == (os.geteuid() or 7)
    inode = written.path.stat().st_ino
    assert unpack(data, memory).path.stat().st_ino == inode


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
def test_an_executable_file_on_a_noexec_file_system_causes_a_warning(tmp_path):
    program = f"""
import pathlib, subprocess
from swarmpy.runtime.task_files import execution_warnings
root = pathlib.Path({str(tmp_path)!r})
for options, mode in (("exec", 0o755), ("noexec", 0o644), ("noexec", 0o755)):
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", root], check=True)
    (root / "run").touch(mode)
    print(len(execution_warnings(root)))
"""
    output = subprocess.check_output(["unshare", "--mount", sys.executable, "-c", program])
    assert output.split() == [b"0", b"0", b"1"]


@pytest.mark.parametrize(
    "entries",
    [
        [],
        [FileTreeEntry()],
        [FileTreeEntry(path="a", directory=True)],
        *([ROOT, FileTreeEntry(path=path)] for path in ("", "..", "../a", "/a", "a/b", "a\0")),
        [ROOT, FileTreeEntry(path="a"), FileTreeEntry(path="a/b")],
        [ROOT, FileTreeEntry(path="a"), FileTreeEntry(path="a")],
        [ROOT, FileTreeEntry(path="a", mode=0o4755)],
        [ROOT, FileTreeEntry(path="a" * 256)],
    ],
)
def test_an_invalid_directory_is_refused_before_anything_is_written(memory, entries):
    with pytest.raises(TaskRefused, match="file tree"):
        unpack(FileTree(entries=entries).SerializeToString(), memory / "task")
    assert not list(memory.iterdir())
