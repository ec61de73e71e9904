"""The three-way merge copies only the edited fields to the stored spec."""

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.kubernetes.update.merge import merge_changes
from swarmpy.pb.specs_pb2 import ContainerSpec, ReplicatedMode, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import UpdateConfig


def visible_spec() -> ServiceSpec:
    """Return the part of the spec that its Kubernetes form shows."""
    container = ContainerSpec(name="a", image="a:1", environment={"X": "1"})
    return ServiceSpec(
        name="web",
        labels={"app": "web"},
        replicated=ReplicatedMode(replicas=2),
        task=TaskSpec(containers=[container]),
    )


def full_spec() -> ServiceSpec:
    """Return the stored spec, which has additional fields."""
    spec = visible_spec()
    spec.labels["other"] = "kept"
    spec.task.containers[0].stop_signal = "SIGINT"
    spec.task.containers[0].environment["Y"] = "2"
    spec.update.CopyFrom(UpdateConfig(delay_s=3))
    return spec


def _image(spec: ServiceSpec) -> None:
    spec.task.containers[0].image = "a:2"


def _variable(spec: ServiceSpec) -> None:
    del spec.task.containers[0].environment["X"]
    spec.task.containers[0].environment["Z"] = "3"


def _labels(spec: ServiceSpec) -> None:
    spec.labels.clear()


def _size(spec: ServiceSpec) -> None:
    spec.replicated.replicas = 0


def _kept(spec: ServiceSpec) -> None:
    spec.revisions_kept = 0


def _update(spec: ServiceSpec) -> None:
    spec.rollback.parallelism = 4


@pytest.mark.parametrize("change", [_image, _variable, _size, _kept, _update])
def test_a_change_is_applied_and_other_fields_are_kept(
    change: Callable[[ServiceSpec], None],
) -> None:
    after, expected, stored = visible_spec(), full_spec(), full_spec()
    change(after)
    change(expected)
    merge_changes(visible_spec(), after, stored)
    assert stored == expected


def test_fields_missing_from_the_kubernetes_form_are_kept() -> None:
    after, stored = visible_spec(), full_spec()
    _labels(after)
    merge_changes(visible_spec(), after, stored)
    assert dict(stored.labels) == {"other": "kept"}


def test_an_added_item_is_appended_to_the_stored_list() -> None:
    after, stored = visible_spec(), full_spec()
    after.task.containers.add(name="b", image="b:1")
    merge_changes(visible_spec(), after, stored)
    assert [container.name for container in stored.task.containers] == ["a", "b"]


@given(before=st.dictionaries(st.text(), st.text()), after=st.dictionaries(st.text(), st.text()))
def test_a_spec_without_hidden_fields_becomes_the_edited_spec(
    before: dict[str, str], after: dict[str, str]
) -> None:
    stored = ServiceSpec(labels=before)
    merge_changes(ServiceSpec(labels=before), ServiceSpec(labels=after), stored)
    assert dict(stored.labels) == after


def test_hidden_fields_follow_their_item_when_another_one_is_replaced() -> None:
    before, after, stored = visible_spec(), visible_spec(), visible_spec()
    for spec, targets in ((before, "ab"), (after, "bc"), (stored, "ab")):
        for target in targets:
            spec.task.containers[0].mounts.add(target=f"/{target}")
    stored.task.containers[0].mounts[1].no_copy = True
    merge_changes(before, after, stored)
    mounts = stored.task.containers[0].mounts
    assert [(mount.target, mount.no_copy) for mount in mounts] == [("/b", True), ("/c", False)]


def test_a_renamed_container_keeps_its_hidden_fields() -> None:
    after, stored = visible_spec(), full_spec()
    after.task.containers[0].name = "b"
    merge_changes(visible_spec(), after, stored)
    assert [(one.name, one.stop_signal) for one in stored.task.containers] == [("b", "SIGINT")]
