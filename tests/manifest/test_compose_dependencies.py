"""`depends_on`, and the restart policy of services whose completion is awaited."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_HEALTHY, ServiceSpec
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    RestartCondition,
)

OPTIONAL = """
services:
  web:
    image: hello:1
    depends_on:
      db: {condition: service_healthy, required: false}
      nowhere: {condition: service_healthy, required: false}
  db: {image: db:1, profiles: [data]}
"""


def services(directory: Path, text: str, *profiles: str) -> dict[str, ServiceSpec]:
    path = directory / "stack.yaml"
    path.write_text(text)
    loaded = load_stack([path], name="shop", environment={}, profiles=profiles)
    return {spec.name: spec for spec in loaded.spec.services}


def test_an_optional_dependency_applies_only_if_it_is_deployed(tmp_path: Path) -> None:
    assert not services(tmp_path, OPTIONAL)["shop_web"].depends_on
    (wait,) = services(tmp_path, OPTIONAL, "data")["shop_web"].depends_on
    assert wait.service == "shop_db"


def test_a_dependency_in_another_stack_uses_its_full_name(tmp_path: Path) -> None:
    text = "services: {{web: {{image: 'hello:1', {}: {{data_db: {}}}}}}}"
    outside = text.format("x-swarmpy: {depends_on", "{condition: service_healthy}}")
    (wait,) = services(tmp_path, outside)["shop_web"].depends_on
    assert (wait.service, wait.condition) == ("data_db", DEPENDENCY_CONDITION_HEALTHY)
    with pytest.raises(
        InvalidManifest, match="'data_db' is not in this file, for a service of another stack"
    ):
        services(tmp_path, text.format("depends_on", "{}"))


@pytest.mark.parametrize(
    ("said", "condition"),
    [
        ("", RESTART_CONDITION_NONE),
        (", deploy: {replicas: 1}", RESTART_CONDITION_NONE),
        (", restart: on-failure", RESTART_CONDITION_ON_FAILURE),
        (", restart: 'no'", RESTART_CONDITION_NONE),
        (", restart: always", RESTART_CONDITION_ANY),
        (", deploy: {restart_policy: {condition: any}}", RESTART_CONDITION_ANY),
    ],
)
def test_a_service_awaited_to_complete_is_not_restarted_by_default(
    tmp_path: Path, said: str, condition: RestartCondition.ValueType
) -> None:
    text = f"""
services:
  migrate: {{image: 'hello:1'{said}}}
  web: {{image: 'hello:1', depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
"""
    found = services(tmp_path, text)
    assert found["shop_migrate"].task.restart.condition == condition
    assert found["shop_web"].task.restart.condition == RESTART_CONDITION_ANY
