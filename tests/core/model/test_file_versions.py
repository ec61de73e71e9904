"""Config and secret versions: numbering, reference resolution and garbage collection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.file_versions import (
    contents,
    family_of,
    follow_newest,
    newest_of,
    next_number,
    refers_to,
    same_content,
    unused_versions,
    version_number,
)
from swarmpy.core.model.references import NameIndex, resolve_references
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference


def version(number: int, name: str = "motd", stack: str = "", **entries: bytes) -> Config:
    stored = f"{name}.{number}" if number > 1 or stack else name
    spec = ConfigSpec(name=stored, entries=entries)
    return Config(
        id=f"{name}{number}", spec=spec, stack_id=stack, number=number if number > 1 else 0
    )


def service(*references: FileReference) -> ServiceSpec:
    return ServiceSpec(name="web", task=TaskSpec(containers=[ContainerSpec(configs=references)]))


def names(*rows: Config) -> NameIndex:
    return NameIndex.of((), rows, ())


@pytest.mark.parametrize(
    ("row", "family", "number"),
    [
        (version(1), "motd", 1),
        (version(2), "motd", 2),
        (version(1, "nginx-1.27"), "nginx-1.27", 1),
        (version(3, "nginx-1.27"), "nginx-1.27", 3),
        (version(1, "shop_page", "s"), "shop_page", 1),
        (version(2, "shop_page", "s"), "shop_page", 2),
    ],
    ids=["first", "second", "a name with a dot", "and its third", "a stack's", "and its second"],
)
def test_family_and_version_number_come_from_the_stored_name(
    row: Config, family: str, number: int
) -> None:
    assert (family_of(row), version_number(row)) == (family, number)


def test_the_next_number_skips_names_that_are_taken() -> None:
    assert next_number("motd", version(4), {"motd.5"}.__contains__) == 6
    assert next_number("motd", None, {"motd"}.__contains__) == 1


def test_content_comparison_covers_data_keys_labels_and_the_template_flag() -> None:
    one = ConfigSpec(name="a", entries={"k": b"1"})
    assert same_content(one, ConfigSpec(name="a.2", entries={"k": b"1"}))
    for other in (
        ConfigSpec(name="a", entries={"k": b"2"}),
        ConfigSpec(name="a", data=b"1"),
        ConfigSpec(name="a", entries={"k": b"1"}, template=True),
        ConfigSpec(name="a", entries={"k": b"1"}, labels={"x": "y"}),
    ):
        assert not same_content(one, other)
    assert contents(ConfigSpec(data=b"x")) == {"": b"x"}
    assert list(contents(version(1, b=b"2", a=b"1").spec)) == ["a", "b"]


ROWS = (version(1, a=b"1"), version(2, b=b"2"), version(3, "page"))


@pytest.mark.parametrize(
    ("reference", "found"),
    [
        (FileReference(name="motd"), "motd2"),
        (FileReference(name="motd.2"), "motd2"),
        (FileReference(name="motd", version=1), "motd1"),
        (FileReference(name="motd", version=1, id="motd2"), "motd1"),
        (FileReference(name="motd", id="motd1"), "motd1"),
        (FileReference(name="motd", id="gone"), "motd2"),
        (FileReference(name="page"), "page3"),
        (FileReference(name="motd", on_change=FILE_CHANGE_LIVE), ""),
    ],
    ids=[
        "newest",
        "as it is stored",
        "pinned",
        "pinned to another than before",
        "written back",
        "previous target is gone",
        "the only one left",
        "live reference has no id",
    ],
)
def test_a_reference_resolves_to_one_version(reference: FileReference, found: str) -> None:
    resolved = resolve_references(service(reference), names(*ROWS))
    assert resolved.task.containers[0].configs[0].id == found


@pytest.mark.parametrize(
    ("reference", "error", "message"),
    [
        (FileReference(name="moth"), NotFound, r"configs\[0\].name: config 'moth' not found"),
        (FileReference(name="motd", version=7), NotFound, "config 'motd' has no version 7"),
        (
            FileReference(name="motd", key="a"),
            InvalidInput,
            r"configs\[0\].key: config 'motd' has no key 'a'; available keys: b",
        ),
        (
            FileReference(name="page", key="a"),
            InvalidInput,
            "available keys: none \\(it is a single file\\)",
        ),
        (
            FileReference(name="motd", key="a", on_change=FILE_CHANGE_LIVE),
            InvalidInput,
            "available keys: b",
        ),
        (
            FileReference(name="moth", on_change=FILE_CHANGE_LIVE),
            NotFound,
            "config 'moth' not found",
        ),
    ],
    ids=["no such name", "version", "key", "key of a file", "live key", "live name"],
)
def test_an_unresolvable_reference_is_rejected_with_its_field_path(
    reference: FileReference, error: type[SwarmPyError], message: str
) -> None:
    with pytest.raises(error, match=message):
        resolve_references(service(reference), names(*ROWS))


def test_an_optional_reference_may_be_missing() -> None:
    spec = service()
    source = spec.task.containers[0].environment_from.add(optional=True)
    source.config.name = "nowhere"
    resolved = resolve_references(spec, names(*ROWS))
    assert resolved.task.containers[0].environment_from[0].config.id == ""


def test_environment_is_resolved_as_files_are() -> None:
    spec = service()
    source = spec.task.containers[0].environment_from.add(variable="B")
    source.config.name, source.config.key = "motd", "b"
    resolved = resolve_references(spec, names(*ROWS))
    assert resolved.task.containers[0].environment_from[0].config.id == "motd2"
    source.config.key = "c"
    with pytest.raises(InvalidInput, match=r"environment_from\[0\].config.key: .* has no key 'c'"):
        resolve_references(spec, names(*ROWS))


@pytest.mark.parametrize(
    ("reference", "moves"),
    [
        (FileReference(name="motd", id="motd1"), True),
        (FileReference(name="motd", id="motd1", version=1), False),
        (FileReference(name="motd", on_change=FILE_CHANGE_LIVE), False),
        (FileReference(name="motd.1", id="motd1"), False),
        (FileReference(name="page", id="page3"), False),
    ],
    ids=["newest", "pinned", "live", "one version by its stored name", "another"],
)
def test_only_references_that_follow_the_newest_version_are_updated(
    reference: FileReference, moves: bool
) -> None:
    spec = service(reference)
    assert follow_newest(spec, "config", {"motd1"}, version(2)) is moves
    assert (spec.task.containers[0].configs[0].id == "motd2") is moves
    assert not follow_newest(spec, "config", {"motd1"}, version(2)), "once is enough"


def test_a_live_reference_needs_every_version_of_its_family_and_no_other() -> None:
    live = FileReference(name="motd", on_change=FILE_CHANGE_LIVE)
    assert [refers_to(live, row) for row in ROWS] == [True, True, False]


FAMILIES = st.lists(st.integers(1, 9), unique=True, max_size=6).map(
    lambda numbers: [version(number) for number in numbers]
)


@given(FAMILIES, st.sets(st.sampled_from([f"motd{n}" for n in range(1, 10)])))
def test_only_unused_old_versions_are_collected(rows: list[Config], used: set[str]) -> None:
    over = unused_versions(rows, used)
    gone = {row.id for row in over}
    assert gone.isdisjoint(used)
    newest = newest_of(rows)
    assert newest is None or newest.id not in gone
    left = [row for row in rows if row.id not in gone]
    assert unused_versions(left, used) == [], "and what is left stays"
    assert all(row.id in used or row is newest for row in left), "nothing else is kept"
