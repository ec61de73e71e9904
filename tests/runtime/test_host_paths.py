"""The sources of bind mounts on a real file system, and the directories of a project."""

import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path

import pytest

from swarmpy.core.model import binds
from swarmpy.core.model.binds import DIRECTORY_KEY
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.binds_pb2 import FileTree, FileTreeEntry, NewPath, PathState
from swarmpy.pb.objects_pb2 import Secret
from swarmpy.pb.specs_pb2 import ContainerSpec, SecretSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.runtime.id_mapping import IdMapping
from swarmpy.runtime.storage import host_paths
from swarmpy.runtime.storage.host_paths import create_path, path_state
from swarmpy.runtime.task_files import SHARED_MEMORY, write_files
from tests.runtime.make_golden import GOLDEN

pytestmark = pytest.mark.system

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


SEED = FileTree(
    entries=[
        ROOT,
        FileTreeEntry(path="sub", directory=True, mode=0o750, uid=7, gid=8),
        FileTreeEntry(path="sub/app.ini", mode=0o640, uid=7, gid=8, data=b"a=1"),
    ]
)


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """A stack's own directory, whose data has a link that leads out of it and one that does not."""
    for module in (binds, host_paths):
        monkeypatch.setattr(module, "PROJECTS_DIRECTORY", str(tmp_path / "projects"))
    for name in ("projects", "disk/data/real", "outside/empty"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "projects/shop").symlink_to(tmp_path / "disk")
    (tmp_path / "disk/data/out").symlink_to(tmp_path / "outside")
    (tmp_path / "disk/data/in").symlink_to("real")
    return tmp_path / "projects/shop"


def test_an_interrupted_seeding_does_not_count_and_is_cleaned_up(tmp_path):
    new = NewPath(path=str(tmp_path / "conf"), content=SEED)
    program = f"""
import os
from swarmpy.pb.binds_pb2 import NewPath
from swarmpy.runtime.storage import host_paths
from swarmpy.runtime.storage.host_paths import create_path
os.fsync = lambda _: os._exit(0)
create_path(NewPath.FromString({new.SerializeToString()!r}))
"""
    subprocess.run([sys.executable, "-c", program], check=True)
    assert len(list(tmp_path.glob("*/sub/app.ini"))) == 1
    assert PathState.Name(path_state(new.path)) == "PATH_STATE_MISSING"
    assert PathState.Name(path_state(str(tmp_path))) == "PATH_STATE_EMPTY"
    create_path(new)
    file = tmp_path / "conf/sub/app.ini"
    assert [one.name for one in tmp_path.iterdir()] == ["conf"]
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("a=1", 0o640)
    assert file.stat().st_uid == file.parent.stat().st_uid == (os.geteuid() or 7)


def test_a_link_in_a_stacks_directory_is_not_followed(shop, tmp_path):
    for name in ("out", "out/empty", "out/absent"):
        assert PathState.Name(path_state(f"{shop}/data/{name}")) == "PATH_STATE_PRESENT"
    for name in ("empty", "absent", "absent/below"):
        with pytest.raises(OSError, match="data/out is a symbolic link"):
            create_path(NewPath(path=f"{shop}/data/out/{name}", content=SEED))
    assert [one.name for one in (tmp_path / "outside").rglob("*")] == ["empty"]
    create_path(NewPath(path=f"{shop}/data/new/conf", content=SEED))
    assert (tmp_path / "disk/data/new/conf/sub/app.ini").exists()


@pytest.mark.parametrize(
    ("name", "refused"),
    [("real", []), ("in", [True]), ("absent", [True]), ("out/empty", [False, True])],
)
def test_which_sources_a_task_may_mount(shop, name, refused):
    for is_confined in (False, True):
        with pytest.raises(TaskRefused) if is_confined in refused else nullcontext():
            host_paths.check_source(f"{shop}/data/{name}", is_confined=is_confined)


@pytest.mark.parametrize("gid", [0, os.getegid() or 100_000], ids=["root", "remapped root"])
def test_only_a_containers_root_can_enter_the_directory_of_the_projects(shop, gid):
    host_paths.close_projects(IdMapping(gids=((gid, 65536),)))
    found = shop.parent.stat()
    assert found.st_mode & 0o777 == (0o710 if gid else 0o700)
    assert not gid or found.st_gid == gid
