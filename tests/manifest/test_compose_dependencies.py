"""`depends_on`, and the restart policy of services whose completion is awaited."""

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


STORE = "services:\n  db: {image: i, container_name: store, volumes: [/data], ipc: shareable}\n"


def test_a_container_name_is_not_part_of_the_task_spec(tmp_path: Path) -> None:
    """Deploying a file again that 0.2 read without the name therefore replaces no task."""
    named = services(tmp_path, STORE)["shop_db"]
    unnamed = services(tmp_path, STORE.replace("container_name: store,", ""))["shop_db"]
    assert (named.container_name, named.task) == ("store", unnamed.task)


@pytest.mark.parametrize(
    ("by_container", "by_service"),
    [
        ("links: [store]", "links: [db]"),
        ("links: ['store:sql']", "links: ['db:sql']"),
        ("volumes_from: ['container:store:ro']", "volumes_from: ['db:ro']"),
        ("network_mode: 'container:store'", "network_mode: 'service:db'"),
        ("ipc: 'container:store'", "ipc: 'service:db'"),
        ("pid: 'container:store'", "pid: 'service:db'"),
    ],
)
def test_a_container_name_stands_for_its_service(
    tmp_path: Path, by_container: str, by_service: str
) -> None:
    first, second = (
        services(tmp_path, f"{STORE}  web: {{image: i, {key}}}")
        for key in (by_container, by_service)
    )
    assert first == second


def test_external_links_add_aliases_and_no_dependency(tmp_path: Path) -> None:
    found = services(tmp_path, STORE + "  web: {image: i, external_links: ['store:a', 'store:b']}")
    assert list(found["shop_db"].task.networks[0].aliases) == ["a", "b"]
    assert not found["shop_web"].depends_on


def test_a_pod_takes_the_container_name_of_a_service_that_had_a_network(tmp_path: Path) -> None:
    web = "  web: {image: i, container_name: front, pid: 'container:store'}"
    [pod] = services(tmp_path, STORE + web).values()
    assert (pod.container_name, pod.task.networks[0].aliases) == ("store", ["front", "web"])
