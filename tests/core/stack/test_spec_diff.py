from swarmpy.core.stack.spec_diff import TEXT_MAX, differences
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkAttachment, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    Mount,
    PortConfig,
    RestartPolicy,
    UpdateConfig,
)


def changed_fields(
    before: ServiceSpec, after: ServiceSpec, **names: str
) -> dict[str, tuple[str, str]]:
    found = differences(before, after, names)
    return {one.field: (one.before, one.after) for one in found}


def web(**fields: object) -> ServiceSpec:
    container = ContainerSpec(name="web", **fields)  # type: ignore[arg-type]
    return ServiceSpec(name="shop_web", task=TaskSpec(containers=[container]))


def test_equal_specs_differ_in_nothing() -> None:
    assert changed_fields(web(image="a"), web(image="a")) == {}


def test_each_field_that_differs_is_named() -> None:
    before = web(image="a:1", environment={"A": "1", "B": "2"}, args=["x"], tty=True)
    after = web(image="a:2", environment={"A": "1", "C": "3"}, args=["x", "y"])
    assert changed_fields(before, after) == {
        "task.containers[web].image": ("a:1", "a:2"),
        "task.containers[web].args": ("[x]", "[x, y]"),
        "task.containers[web].environment[B]": ("2", ""),
        "task.containers[web].environment[C]": ("", "3"),
        "task.containers[web].tty": ("true", ""),
    }


def test_list_items_are_matched_by_name() -> None:
    before = web(mounts=[Mount(target="/a"), Mount(target="/b", source="x")])
    after = web(mounts=[Mount(target="/b", source="y"), Mount(target="/c")])
    assert changed_fields(before, after) == {
        "task.containers[web].mounts[/a]": ("{target: /a}", ""),
        "task.containers[web].mounts[/b].source": ("x", "y"),
        "task.containers[web].mounts[/c]": ("", "{target: /c}"),
    }


def test_ids_and_enums_are_shown_as_names() -> None:
    before, after = ServiceSpec(), ServiceSpec()
    after.task.networks.append(NetworkAttachment(network="n1"))
    after.update.CopyFrom(UpdateConfig(failure_action=FAILURE_ACTION_ROLLBACK))
    after.endpoint.ports.extend([PortConfig(target=80), PortConfig(target=81)])
    assert changed_fields(before, after, n1="shop_back") == {
        "task.networks[shop_back]": ("", "{network: shop_back}"),
        "update.failure_action": ("", "rollback"),
        "endpoint.ports[80]": ("", "{target: 80}"),
        "endpoint.ports[81]": ("", "{target: 81}"),
    }


def test_cleared_fields_are_shown_and_long_values_truncated() -> None:
    before = web(image="x" * 1000)
    before.task.restart.CopyFrom(RestartPolicy(max_attempts=3))
    fields = changed_fields(before, web())
    assert fields["task.restart"] == ("{max_attempts: 3}", "{}")
    assert len(fields["task.containers[web].image"][0]) == TEXT_MAX + 3
