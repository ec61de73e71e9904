"""Only what was changed in a picture reaches the thing itself."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.kubernetes.update.carry_over import carry_over
from swarmpy.pb.specs_pb2 import ContainerSpec, ReplicatedMode, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import UpdateConfig


def picture() -> ServiceSpec:
    """What Kubernetes shows of it."""
    container = ContainerSpec(name="a", image="a:1", environment={"X": "1"})
    return ServiceSpec(
        name="web",
        labels={"app": "web"},
        replicated=ReplicatedMode(replicas=2),
        task=TaskSpec(containers=[container]),
    )


def whole() -> ServiceSpec:
    """What there is beside it."""
    spec = picture()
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
def test_a_change_reaches_it_and_the_rest_stays(change: Callable[[ServiceSpec], None]) -> None:
    after, wanted, stored = picture(), whole(), whole()
    change(after)
    change(wanted)
    carry_over(picture(), after, stored)
    assert stored == wanted


def test_what_the_picture_does_not_show_is_not_taken_away() -> None:
    after, stored = picture(), whole()
    _labels(after)
    carry_over(picture(), after, stored)
    assert dict(stored.labels) == {"other": "kept"}


def test_another_number_of_containers_takes_the_place_of_those_that_were() -> None:
    after, stored = picture(), whole()
    after.task.containers.add(name="b", image="b:1")
    carry_over(picture(), after, stored)
    assert [one.name for one in stored.task.containers] == ["a", "b"]


@given(before=st.dictionaries(st.text(), st.text()), after=st.dictionaries(st.text(), st.text()))
def test_where_the_picture_is_all_there_is_it_becomes_what_it_was_changed_to(
    before: dict[str, str], after: dict[str, str]
) -> None:
    stored = ServiceSpec(labels=before)
    carry_over(ServiceSpec(labels=before), ServiceSpec(labels=after), stored)
    assert dict(stored.labels) == after
