"""Plans and histories hide the values of environment variables."""

import pytest

from swarmpy.core.stack.masking import masked
from swarmpy.core.stack.spec_diff import differences
from swarmpy.pb.control_pb2 import FieldChange
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec


@pytest.mark.parametrize("value", ["canary", "}'\"\\} canary", "'} canary", "canary } " * 50])
@pytest.mark.parametrize("before", [[], [ContainerSpec(name="web")]], ids=["new", "changed"])
def test_no_value_is_shown(value: str, before: list[ContainerSpec]) -> None:
    after = TaskSpec(containers=[ContainerSpec(name="web", environment={"A": value, "B": value})])
    for pair in ((TaskSpec(containers=before), after), (after, TaskSpec(containers=before))):
        changes = list(differences(*pair, {}))
        assert "canary" in str(changes)
        assert "canary" not in str(list(map(masked, changes)))


@pytest.mark.parametrize(
    ("field", "shown"),
    [
        ("task.containers[web].environment[A]", "(new value)"),
        ("spec.template.spec.containers[0].env[1].value", "(new value)"),
        ("spec.template.spec.containers[0].env[1].name", "b"),
        ("task.containers[web].image", "b"),
    ],
)
def test_only_values_are_hidden(field: str, shown: str) -> None:
    assert masked(FieldChange(field=field, after="b")) == FieldChange(field=field, after=shown)
