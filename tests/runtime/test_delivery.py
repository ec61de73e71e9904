"""Deliveries to real directories, beside a task that writes, and with crashes at any step."""

import hashlib
import os
import random
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from swarmpy.core.model import binds
from swarmpy.core.storage.binds import delivery as decisions
from swarmpy.core.storage.binds.delivery import listing
from swarmpy.core.storage.binds.tree import files_digest, with_directories
from swarmpy.pb.binds_pb2 import (
    FILE_KIND_IGNORED,
    FILE_KIND_TRACKED_BINARY,
    FILE_KIND_TRACKED_TEXT,
    FILE_KIND_UNTRACKED,
    Delivery,
    FileTree,
    NewPath,
)
from swarmpy.pb.types_pb2 import ProjectFiles
from swarmpy.runtime.storage import delivery, directory_scan, host_paths
from swarmpy.runtime.storage.file_changes import FileBaseline
from swarmpy.runtime.storage.host_paths import create_path
from tests.runtime.make_golden import GOLDEN

NAMES = ["a", "b", "d", "d/a", "d/e", "d/e/a"]
UPLOADS = ["1.jpg", "2.jpg", "up/3.jpg", "up/4.jpg"]
TRACKED = ["a.conf", "b.conf", "up/c.conf", "seed.db"]
KINDS = {
    ".jpg": FILE_KIND_IGNORED,
    ".conf": FILE_KIND_TRACKED_TEXT,
    ".db": FILE_KIND_TRACKED_BINARY,
}
"""By suffix. The other files are untracked."""


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(binds, "PROJECTS_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(os, "fsync", lambda _: None)
    return tmp_path / "shop/site"


def tree(files):
    root = FileTree(entries=[{"directory": True, "mode": 0o755}])
    result = with_directories(root, filter(None, map(os.path.dirname, files)))
    for name, text in files.items():
        result.entries.add(path=name, data=text.encode(), mode=0o644)
    for entry in result.entries[1:]:
        result.kinds[entry.path] = KINDS.get(Path(entry.path).suffix, FILE_KIND_UNTRACKED)
    if "up/c.conf" in files:
        result.kinds["up"] = FILE_KIND_TRACKED_TEXT
    return result


def seed(site, files):
    delivery.seed(NewPath(path=str(site), content=tree(files)))


def deliver(site, files, **options):
    return delivery.deliver(Delivery(path=str(site), content=tree(files), **options))


def plan(site, files, **options):
    wanted = tree(files)
    query = Delivery(path=str(site), files=listing(wanted.entries), kinds=wanted.kinds, **options)
    return delivery.deliver(query)


def read(site):
    paths = (site / parent / name for parent, _, names in os.walk(site) for name in names)
    return {str(x.relative_to(site)): x.read_text() for x in paths if not x.is_symlink()}


def test_a_write_between_the_plan_and_the_delivery_makes_it_data(site):
    seed(site, {"a": "1"})
    assert plan(site, {"a": "2", "b": "2"}).has_changes
    (site / os.fsdecode(b"upload\xff")).write_text("task")
    before = read(site)
    assert deliver(site, {"a": "2", "b": "2"}).blocked == ["a", "b"]
    assert (read(site), before["a"]) == (before, "1")


def test_a_file_that_is_open_for_writing_is_not_replaced(site):
    seed(site, {"db": "1"})
    with (site / "db").open("a") as file:
        assert deliver(site, {"db": "laptop"}).blocked == ["db"]
        file.write("+task")
    assert read(site) == {"db": "1+task"}


def test_modes_mount_points_and_inner_directories_are_not_writes(site):
    seed(site, {"a": "1", "data/row": "1"})
    (site / "a").chmod(0o600)
    (site / "lib/modules").mkdir(parents=True)
    (site / "data/row").write_text("task")
    assert not deliver(site, {"a": "2", "data/x": "2"}, excluded=["data", "lib/modules"]).blocked
    assert read(site) == {"a": "2", "data/row": "task"}


@pytest.mark.parametrize("has_cache", [False, True])
@pytest.mark.parametrize("more", [{}, {"cache": "task"}])
def test_a_directory_without_a_record_needs_proof_or_the_key(site, more, has_cache):
    first, second = {"a": "1", "d/a": "1"}, {"a": "2", "b": "2", "d/a": "1"}
    create_path(NewPath(path=str(site), content=tree(first | more)))
    plan(site, second, has_cache=has_cache, seed_digests=[files_digest(tree(first).entries)])
    deliver(site, second, has_cache=has_cache)
    assert read(site) == (second if has_cache or not more else first) | more
    delivery.deliver(Delivery(path=str(site), restores_original=True, has_cache=has_cache))
    assert read(site) == first | more


def install_record(site, name):
    """Both golden records are of a delivery that has changed "a", and not yet "b"."""
    seed(site, {"a": "2", "b": "1"})
    [record] = site.parent.parent.glob(".delivered/shop/*/record.json")
    return shutil.copy(GOLDEN / name, record)


@pytest.mark.parametrize(("name", "kept"), [("v1", ["a", "b"]), ("v1.kinds", ["a"])])
def test_the_golden_record_of_an_interrupted_delivery_opens(site, name, kept):
    install_record(site, f"delivered.{name}.json")
    assert deliver(site, {}).kept == sorted(read(site)) == kept
    deliver(site, {"c": "3"}, has_cache=True, deletes_ignored=True)
    assert read(site) == {"c": "3"}


@pytest.mark.parametrize(
    ("old", "new"), [("{", "x"), ('"a": 4', '"a": []'), ('"a": 4', '"../a": 4')]
)
def test_a_damaged_record_makes_the_directory_data(site, old, new):
    record = install_record(site, "delivered.v1.kinds.json")
    record.write_text(record.read_text().replace(old, new))
    assert deliver(site, {"a.conf": "3"}).is_data
    assert read(site) == {"a": "2", "b": "1"}


def test_a_comparison_adds_the_kinds_to_a_record_of_0_5(site):
    install_record(site, "delivered.v1.json")
    assert not plan(site, {"b": "1"}).has_changes
    assert deliver(site, {}).deleted == ["b"]
    assert read(site) == {"a": "2"}


@pytest.mark.parametrize(("old", "new"), [("d/1.jpg", "d"), ("1.jpg", "1.jpg/a")])
def test_a_path_that_changes_its_type_deletes_no_ignored_file(site, old, new):
    seed(site, {old: "1"})
    assert new in deliver(site, {new: "2"}).blocked
    assert read(site) == {old: "1"}


def test_files_without_kinds_undo_an_edit_of_a_written_directory(site):
    first = {"a.conf": "1", "up/c.conf": "1"}
    seed(site, first)
    (site / "passwd").write_text("task")
    deliver(site, {"a.conf": "2", "b.conf": "2"})
    assert read(site) == {"a.conf": "2", "b.conf": "2", "passwd": "task"}
    delivery.deliver(Delivery(path=str(site), restores_original=True))
    assert read(site) == first | {"passwd": "task"}


@pytest.mark.parametrize("is_written", [False, True])
async def test_a_delivery_is_no_change_by_the_observed_task(site, is_written):
    seed(site, {"a.conf": "1", "b.conf": "1"})
    if is_written:
        (site / "passwd").write_text("task")
    path = str(site)
    baseline = await FileBaseline.take(
        [("/site", path)],
        lambda: {path: delivery.data_paths(path, ProjectFiles())},
        delivered=lambda: delivery.unwritten_paths([path]),
    )
    assert deliver(site, {"a.conf": "2", "up/c.conf": "2"}).deleted == ["b.conf"]
    assert not (await baseline.compare(())).files
    (site / "row").write_text("task")
    (site / "a.conf").write_text("task")
    assert sorted((await baseline.compare(())).files) == ["/site/a.conf", "/site/row"]


class Crash(BaseException):
    pass


class History:
    """Deliveries from a clean clone and from two that have different ignored files.

    Before each step of a delivery, the task may write, or the daemon may crash.
    """

    def __init__(self, number, site, patch):
        self.rng, self.site = random.Random(number), site
        self.outside = site.with_name(f"{site.name}-outside")
        self.has_cache, self.write_rate = number % 2 == 1, (0, 0.02, 0.1)[number % 3]
        self.options = {"has_cache": self.has_cache, "deletes_ignored": self.has_cache}
        self.clones = [[], self.rng.sample(UPLOADS, 2), self.rng.sample(UPLOADS, 2)]
        self.versions, self.written = [self.draw()], {}
        self.touched = set()
        """The paths that the task has changed."""
        self.uploads = set(self.versions[0]).intersection(UPLOADS)
        self.is_faulty = self.has_crashed = False
        for path in (site, self.outside):
            seed(path, self.versions[0])
        for name in ("rename_exclusive", "write_tree", "remove", "sync_directory", "opened"):
            patch.setattr(delivery, name, self.with_faults(getattr(delivery, name)))
        patch.setattr(directory_scan, "opened", self.with_faults(directory_scan.opened))

    def draw(self):
        names = self.rng.sample(NAMES, 4) + self.rng.sample(TRACKED, 3)
        names += self.rng.choice(self.clones)
        files = (x for x in names if not any(other.startswith(f"{x}/") for other in names))
        return {name: self.rng.choice("12") for name in files}

    def with_faults(self, step):
        def call(*args, **options):
            if self.is_faulty:
                self.has_crashed |= self.rng.random() < 0.02
                if self.has_crashed:
                    raise Crash
                if self.rng.random() < self.write_rate:
                    self.write()
            return step(*args, **options)

        return call

    def write(self):
        name = self.rng.choice([*NAMES, "new", "d/new", "a.conf", "1.jpg"])
        text = f"task {self.rng.random()}"
        path = self.site / name
        if path.resolve() != path:
            return
        with suppress(OSError):
            if self.rng.random() < 0.3:
                path.rename(self.site / text)
                path.symlink_to(self.outside / name)
            else:
                with path.open("a") as file:
                    file.write(text)
                self.written[text] = name
            self.touched.add(name)

    def run(self):
        for _ in range(6):
            wanted = self.rng.choice([self.draw(), self.rng.choice(self.versions)])
            self.versions.append(wanted)
            self.is_faulty, self.has_crashed = True, False
            with suppress(Crash):
                deliver(self.site, wanted, **self.options)
            self.is_faulty = False
            self.uploads.update(name for name in UPLOADS if (self.site / name).exists())
            if self.rng.random() < 0.5:
                self.check(wanted)
        self.check(self.versions[0])

    def check(self, wanted):
        planned = plan(self.site, wanted, **self.options)
        before = read(self.site)
        deliver(self.site, wanted, **self.options)
        after = read(self.site)
        assert all(text in "".join(after.values()) for text in self.written), "a write is lost"
        assert all(after[name] == text for name, text in before.items() if "task" in text)
        assert read(self.outside) == self.versions[0]
        assert planned.added == sorted(after.keys() - before.keys())
        assert planned.deleted == sorted(before.keys() - after.keys())
        assert planned.replaced == sorted(x for x in before if x in after and before[x] != after[x])

        self.uploads.update(after.keys() & UPLOADS)
        kept = set() if self.has_cache else self.uploads - self.touched - wanted.keys()
        assert kept <= after.keys(), "an ignored file is lost"
        following = {name for name in TRACKED if name.endswith(".conf")} - self.touched
        assert all(after.get(name) == wanted.get(name) for name in following)
        if not self.touched:
            assert after == wanted | {name: before[name] for name in kept}
        elif not self.has_cache:
            assert {name for name, _ in after.items() ^ before.items()} <= following


def run_seeds(site, numbers):
    for number in numbers:
        with pytest.MonkeyPatch.context() as patch:
            History(number, site.with_name(f"seed-{number}"), patch).run()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("count", [18, pytest.param(600, marks=pytest.mark.long)])
def test_edits_writes_crashes_and_rollbacks_lose_nothing_and_follow_no_link(site, count):
    run_seeds(site, range(count))


def test_the_seeds_notice_a_file_that_is_replaced_unchecked(site, monkeypatch):
    monkeypatch.setattr(delivery, "_has_content", lambda *_: True)
    with pytest.raises(AssertionError, match="a write is lost"):
        run_seeds(site, range(2, 600, 3))


def test_the_seeds_notice_a_clone_that_deletes_ignored_files(site, monkeypatch):
    monkeypatch.setattr(decisions, "_is_protected", lambda *_: False)
    with pytest.raises(AssertionError, match="an ignored file is lost"):
        run_seeds(site, range(0, 600, 6))


def test_syncs_do_not_grow_with_the_files_that_stay(site, monkeypatch):
    calls = []
    monkeypatch.setattr(os, "fsync", calls.append)
    monkeypatch.setattr(host_paths, "sync_file_system", calls.append)
    seed(site.with_name("parents"), {})
    counts = set()
    for size in (50, 200):
        path, files = site.with_name(str(size)), {f"d/{n}": "1" for n in range(size)}
        calls.clear()
        seed(path, files)
        deliver(path, files | {"d/0": "2"})
        assert read(path) == files | {"d/0": "2"}
        counts.add(len(calls))
    assert len(counts) == 1


def test_the_digest_of_a_seed_is_that_of_earlier_releases():
    entries = tree({"a": "it's", "d/é": '"\0'}).entries
    text = repr([("a", b"it's"), ("d/é", b'"\0')])
    assert files_digest(entries) == hashlib.sha256(text.encode()).hexdigest()[:16]


def test_only_changed_text_files_are_read_again(site, monkeypatch):
    read_names, read_entry = [], directory_scan.read_entry

    def recording(path, name, room_bytes):
        read_names.append(name)
        return read_entry(path, name, room_bytes)

    files = {"a.conf": "1", "b.conf": "1", "c.conf": "1", "seed.db": "\0"}
    seed(site, files)
    monkeypatch.setattr(directory_scan, "read_entry", recording)
    monkeypatch.setattr(directory_scan, "SETTLED_NS", 0)
    assert not plan(site, files).is_data
    read_names.clear()
    assert plan(site, files | {"a.conf": "2"}).replaced == ["a.conf"]
    assert read_names == ["a.conf", "seed.db"]

    with (site / "a.conf").open("a"):
        assert plan(site, files | {"a.conf": "2"}).blocked == ["a.conf"]
    (site / "b.conf").write_text("22")
    assert plan(site, files).written == ["b.conf"]
