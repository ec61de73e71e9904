"""Which operations on real files count as a change of a task's data."""

import os
import sqlite3
import subprocess
import time
from contextlib import closing
from pathlib import Path

import pytest

from swarmpy.runtime.storage import file_changes
from swarmpy.runtime.storage.file_changes import FileBaseline

CHANGES = {
    "echo 2 >>d/row": ["d/row"],
    "touch -r d/row ../time; echo 2 1<>d/row; touch -r ../time d/row": ["d/row"],
    "rm d/row": ["d/row"],
    "rm -r d": ["d", "d/row"],
    "mv d/row d/new": ["d/new", "d/row"],
    "mv d e": ["d", "d/row", "e/row"],
    "mkdir -p e/f; touch -d 2001-01-01 e/f/new": ["e/f/new"],
    "ln -sfn d link": ["link"],
    "rm d/row; mkdir d/row": ["d/row"],
}


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setattr(file_changes, "BASELINE_S", 60)
    run("mkdir -p data/d outside; echo 1 >data/d/row; ln -s ../outside data/link", tmp_path)
    time.sleep(0.025)  # file times advance in ticks of up to 10 ms
    return tmp_path / "data"


def run(script, directory):
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)


async def changed(data, script, shared=()):
    baseline = await FileBaseline.take([("/data", str(data))])
    run(script, data)
    baseline = await FileBaseline.take([], saved=await baseline.dump())
    changes = await baseline.compare(shared)
    assert not changes.error
    return sorted(name.removeprefix("/data/") for name in changes.files)


@pytest.mark.parametrize(("script", "files"), CHANGES.items())
async def test_a_change_is_named(data, script, files):
    assert await changed(data, script) == files


@pytest.mark.parametrize(
    "script",
    [
        "chmod -R 700 .",
        "chown -hR $(id -u) .",
        "touch d/lock; rm d/lock",
        "echo 1 >new; mv new d/row",
        "mkdir tmp; mkfifo pipe",
        "touch link/file",
    ],
)
async def test_what_is_no_change(data, script):
    assert await changed(data, script) == []


@pytest.mark.parametrize("limit", ["BASELINE_S", "MAX_ENTRIES", "MAX_HASHED_BYTES"])
@pytest.mark.parametrize("script", ["cat d/row", *CHANGES])
async def test_an_incomplete_baseline_misses_no_change(data, monkeypatch, limit, script):
    monkeypatch.setattr(file_changes, limit, 0)
    assert bool(await changed(data, script)) == (script in CHANGES)


async def test_a_new_mode_is_no_change_of_a_large_file(data, monkeypatch):
    monkeypatch.setattr(file_changes, "MAX_HASHED_BYTES", 0)
    assert await changed(data, "chmod -R 711 .") == []


async def test_shared_data_may_only_grow(data):
    assert await changed(data, "mkdir e; touch e/new d/new", ["/data"]) == []
    assert await changed(data, "mv d/row d/old", ["/data"]) == ["d/row"]


async def test_names_are_printable_and_few(data):
    assert await changed(data, os.fsdecode(b"touch '\xff\x1b'")) == ["\ufffd?"]
    assert len(await changed(data, "touch $(seq 20)")) == file_changes.MAX_NAMED_FILES


@pytest.mark.parametrize(
    ("sql", "files"), [("select * from t", []), ("alter table t add b", ["/app.db"])]
)
async def test_a_mounted_sqlite_file(data, sql, files):
    with closing(sqlite3.connect(data / "db")) as db:
        db.executescript("pragma synchronous = off; create table t (a)")
        baseline = await FileBaseline.take([("/app.db", str(data / "db"))])
        db.executescript(sql)
    assert (await baseline.compare(())).files == files


async def test_a_stored_baseline_is_read_unless_its_format_is_later(data):
    saved = (Path(__file__).parent / "golden" / "baseline.v1.json").read_bytes()
    baseline = await FileBaseline.take([], saved=saved.replace(b"ROOT", bytes(data)))
    assert not (await baseline.compare(())).ByteSize()
    run("echo 2 >d/row", data)
    assert (await baseline.compare(())).files == ["/data/d/row"]
    with pytest.raises(OSError, match="later release"):
        await FileBaseline.take([], saved=b"[2" + saved[2:])


@pytest.mark.parametrize("entries", [0, 100])
async def test_only_an_incomplete_baseline_needs_a_steady_clock(data, monkeypatch, entries):
    monkeypatch.setattr(file_changes, "MAX_ENTRIES", entries)
    baseline, now_ns = await FileBaseline.take([("/data", str(data))]), time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: now_ns() - 60 * 10**9)
    assert ("clock" in (await baseline.compare(())).error) == (not entries)


@pytest.mark.parametrize(("name", "value"), [("COMPARISON_S", -1), ("LOCAL_FILE_SYSTEMS", ())])
async def test_a_huge_tree_or_a_share_gives_no_result(data, monkeypatch, name, value):
    monkeypatch.setattr(file_changes, name, value)
    with pytest.raises(OSError, match=r"^$|not reliable"):
        await changed(data, "true")
