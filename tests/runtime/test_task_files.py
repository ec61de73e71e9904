"""A task's files are stored in memory and updated atomically."""

import threading
from pathlib import Path

import pytest

from swarmpy.core.container.projected_files import DEFAULT_MODE
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, SecretSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference
from swarmpy.runtime.task_files import is_memory, refresh_files, write_files

LIVE = ContainerSpec(
    configs=[FileReference(name="app", target="/etc/app", on_change=FILE_CHANGE_LIVE, mode=0o640)]
)


def with_config(**entries: bytes) -> Dependencies:
    config = Config(id="c", spec=ConfigSpec(name="app", entries=entries))
    return Dependencies({"c": config}, {}, {}, newest={"configs/app": "c"})


def contents(directory: Path) -> dict[str, bytes]:
    return {one.name: one.read_bytes() for one in directory.iterdir() if one.name[:2] != ".."}


def test_a_directory_holds_a_file_for_each_key(tmp_path: Path) -> None:
    (written,) = write_files(LIVE, with_config(a=b"1", b=b"2"), tmp_path / "t")
    assert (written.target, contents(written.path)) == ("/etc/app", {"a": b"1", "b": b"2"})
    assert (written.path / "a").stat().st_mode & 0o777 == 0o640
    assert written.path.stat().st_mode & 0o777 == 0o755, "any container user can enter"
    assert (tmp_path / "t").stat().st_mode & 0o777 == 0o700


def test_a_refresh_changes_adds_and_removes_files(tmp_path: Path) -> None:
    (written,) = write_files(LIVE, with_config(a=b"1", b=b"2"), tmp_path)
    refresh_files(LIVE, with_config(a=b"3", c=b"4"), tmp_path)
    assert contents(written.path) == {"a": b"3", "c": b"4"}
    assert len([one for one in written.path.iterdir() if one.name[:2] == ".."]) == 2, "no old data"


@pytest.mark.parametrize("key", ["", "a"])
@pytest.mark.parametrize("nothing", [Dependencies({}, {}, {}), with_config()])
def test_a_pods_optional_volume_is_a_directory_that_fills_later(
    tmp_path: Path, key: str, nothing: Dependencies
) -> None:
    target = f"/etc/app/{key}".rstrip("/")
    file = FileReference(
        name="app", key=key, target=target, on_change=FILE_CHANGE_LIVE, optional=True
    )
    spec = ContainerSpec(configs=[file], expands=True)
    (written,) = write_files(spec, nothing, tmp_path)
    assert (written.target, contents(written.path)) == ("/etc/app", {})
    refresh_files(spec, with_config(a=b"1"), tmp_path)
    assert contents(written.path) == {"a": b"1"}
    refresh_files(spec, nothing, tmp_path)
    assert contents(written.path) == {}


def test_a_refresh_to_the_same_touches_nothing(tmp_path: Path) -> None:
    (written,) = write_files(LIVE, with_config(a=b"1"), tmp_path)
    before = (written.path / "..data").readlink()
    refresh_files(LIVE, with_config(a=b"1"), tmp_path)
    assert (written.path / "..data").readlink() == before


def test_a_concurrent_reader_sees_one_version_of_all_files(tmp_path: Path) -> None:
    (written,) = write_files(LIVE, with_config(a=b"0", b=b"0"), tmp_path)
    stop, torn = threading.Event(), []

    def read() -> None:
        while not stop.is_set():
            data = written.path / (written.path / "..data").readlink()
            try:
                one, other = (data / "a").read_bytes(), (data / "b").read_bytes()
            except FileNotFoundError:
                continue  # that version is gone: read the next one
            if one != other:
                torn.append((one, other))

    reader = threading.Thread(target=read)
    reader.start()
    for number in range(100):
        value = str(number).encode()
        refresh_files(LIVE, with_config(a=value, b=value), tmp_path)
    stop.set()
    reader.join()
    assert torn == []


def test_a_refresh_leaves_other_files_unchanged(tmp_path: Path) -> None:
    spec = ContainerSpec(configs=[FileReference(id="c", name="app", target="/x", key="a")])
    (written,) = write_files(spec, with_config(a=b"1"), tmp_path)
    refresh_files(spec, with_config(a=b"2"), tmp_path)
    assert written.path.read_bytes() == b"1"
    assert written.path.stat().st_mode & 0o777 == DEFAULT_MODE


def test_a_secret_is_kept_in_memory_or_not_at_all(tmp_path: Path) -> None:
    spec = ContainerSpec(secrets=[FileReference(id="s", name="key", target="/run/secrets/key")])
    dependencies = Dependencies({}, {"s": Secret(id="s", spec=SecretSpec(data=b"hush"))}, {})
    if is_memory(tmp_path):
        pytest.skip("every directory here is in memory")
    with pytest.raises(TaskRefused, match="secrets must be stored in memory"):
        write_files(spec, dependencies, tmp_path / "t")
    assert not (tmp_path / "t").exists()
