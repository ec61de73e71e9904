"""The table of durations orders the files, cuts the shards and gives the estimates."""

import json

import pytest

from tests.tiers import durations
from tests.tiers.durations import Durations, Estimate
from tests.tiers.record import Record
from tests.tiers.stage import Pytest, Stage

STAGE = Stage("some", "", pytest=Pytest(("a", "b::one", "b::two", "c", "d")), reads=())


@pytest.fixture
def measured(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.tiers.stage.cores", lambda: 2)

    def save(**seconds):
        durations.note(tmp_path, STAGE.name, seconds)
        durations.save(tmp_path, [STAGE])
        return Durations(tmp_path)

    return save


def test_the_slowest_files_start_first(measured):
    ordered = measured(a=1, b=30, c=50).slowest_first(STAGE)
    assert ordered.pytest.paths == ("c", "b::one", "b::two", "d", "a")
    assert not ordered.part_of


def test_shards_have_similar_durations_and_each_file_once(measured):
    assert measured(a=10, b=10, c=10, d=10).shards(STAGE) == [STAGE]
    shards = measured(a=200, b=700, c=1500, d=800).shards(STAGE)
    assert {one.name: one.files for one in shards} == {"some-1": ("c", "a"), "some-2": ("d", "b")}


def test_an_estimate_counts_its_unmeasured_files(measured):
    known = measured(a=10, b=10, c=10)
    assert known.estimate(STAGE) == Estimate((30 + durations.UNMEASURED_S) / 2, 1)
    assert known.estimate(Stage("other", "")) == Estimate(None)


def test_only_a_whole_stage_has_its_measured_duration(measured):
    known = measured(stage=99, a=40, b=10, c=10, d=10)
    assert known.estimate(STAGE) == Estimate(99)
    assert known.estimate(STAGE.only(["a", "b"])) == Estimate(40)


def test_saving_keeps_older_figures_and_drops_what_no_longer_runs(measured, tmp_path):
    measured(a=1, b=2, deleted=3)
    (tmp_path / durations.MEASURED / "some.json").unlink()
    measured(b=5)
    assert json.loads((tmp_path / durations.TABLE).read_text()) == {"some": {"a": 1, "b": 5}}


def test_passes_survive_another_cut(measured, tmp_path):
    (tmp_path / ".gitignore").write_text("build/\n")
    first, _ = measured(a=200, b=700, c=1500, d=800).shards(STAGE)
    Record(tmp_path, first).add(first.pieces)
    shards = measured(a=700, b=200, c=1500, d=800).shards(STAGE)
    assert [Record(tmp_path, one).remaining().files for one in shards] == [("b",), ("d",)]
