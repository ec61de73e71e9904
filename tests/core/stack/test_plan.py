import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.actions import DeleteRow
from swarmpy.core.model.file_versions import revision_of
from swarmpy.core.model.references import NameIndex, resolve_references
from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import Config, Network, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from tests.core.stack.stack_fixture import EMPTY, SHOP, StackFixture, external, shop


def test_a_first_deploy_creates_everything_and_resolves_references() -> None:
    cluster = StackFixture()
    assert cluster.deploy(shop(conf=b"1", key=b"s")) == {
        "network back": "created",
        "config conf": "created",
        "secret key": "created",
        "service web": "created",
    }
    [web] = cluster.services.values()
    [config] = cluster.configs.values()
    [network] = cluster.networks.values()
    assert (web.stack_id, config.stack_id, network.stack_id) == (SHOP, SHOP, SHOP)
    assert config.spec.name == "conf.1"
    assert cluster.ids() == {"conf": config.id}


def test_the_same_manifest_again_changes_nothing() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1", key=b"s"))
    planned = cluster.plan(shop(conf=b"1", key=b"s"))
    assert {change.action for change in planned.changes} == {"unchanged"}
    assert not any((planned.create_services, planned.update_services, planned.delete))
    assert not any((planned.create_configs, planned.create_secrets, planned.create_networks))


def test_a_deploy_after_a_restart_replaces_no_task() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    [web] = cluster.services.values()
    web.spec.task.force_update += 1
    assert cluster.deploy(shop(conf=b"1"))["service web"] == "unchanged"


def test_new_data_is_a_new_revision_and_rolls_the_service() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    old = cluster.ids()["conf"]
    assert cluster.deploy(shop(conf=b"2")) == {
        "network back": "unchanged",
        "config conf": "updated",
        "service web": "updated",
    }
    assert cluster.configs[cluster.ids()["conf"]].spec.name == "conf.2"
    assert old in cluster.configs, "a rollback needs it"


def test_a_version_is_deleted_when_neither_the_current_nor_the_previous_spec_uses_it() -> None:
    cluster = StackFixture()
    for data in (b"1", b"2", b"3"):
        cluster.deploy(shop(conf=data))
    assert [row.spec.name for row in cluster.configs.values()] == ["conf.2", "conf.3"]


def test_a_revision_stays_while_a_task_runs_with_it() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    [web] = cluster.services.values()
    running = Task(id="t", service_id=web.id, spec=web.spec.task)
    running.status.state = TASK_STATE_RUNNING
    cluster.tasks.append(running)
    cluster.deploy(shop(conf=b"2"))
    cluster.deploy(shop(conf=b"3"))
    assert len(cluster.configs) == 3
    running.status.state = TASK_STATE_FAILED
    cluster.deploy(shop(conf=b"3"))
    assert len(cluster.configs) == 2


def test_going_back_to_old_data_is_another_version() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    first = cluster.ids()
    cluster.deploy(shop(conf=b"2"))
    assert cluster.deploy(shop(conf=b"1"))["config conf"] == "updated"
    assert cluster.ids() != first, "the newest version matches the manifest"


def test_a_service_that_left_the_manifest_is_removed_and_its_network_after_it() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1", key=b"s"))
    planned = cluster.plan(EMPTY)
    assert planned.remove_services == tuple(cluster.services)
    assert [row.table for row in planned.delete] == ["networks", "configs", "secrets"]
    assert [(change.kind, change.action) for change in planned.changes] == [
        ("network", "removed"),
        ("config", "removed"),
        ("secret", "removed"),
        ("service", "removed"),
    ]


def test_a_service_that_is_being_removed_is_not_removed_twice() -> None:
    cluster = StackFixture()
    cluster.deploy(shop())
    cluster.deploy(EMPTY)
    assert cluster.plan(EMPTY).remove_services == ()


def test_a_network_stays_while_its_version_outlasts_unfinished_updates() -> None:
    cluster = StackFixture()
    cluster.deploy(shop())
    cluster.deploy(shop(net=False))
    [web] = cluster.services.values()
    web.paused = True
    assert cluster.deploy(shop(net=False, image="nginx:2")) == {"service web": "updated"}


def test_a_network_that_left_the_manifest_stays_while_a_rollback_would_need_it() -> None:
    cluster = StackFixture()
    cluster.deploy(shop())
    assert cluster.deploy(shop(net=False)) == {"service web": "updated"}
    assert len(cluster.networks) == 1
    assert cluster.deploy(shop(net=False, image="nginx:2"))["network back"] == "removed"
    assert not cluster.networks


def test_labels_of_a_network_change_in_place() -> None:
    cluster = StackFixture()
    cluster.deploy(shop())
    spec = shop()
    spec.networks[0].labels["a"] = "b"
    assert cluster.deploy(spec)["network back"] == "updated"
    [row] = cluster.networks.values()
    assert row.spec.labels["a"] == "b"


def test_a_service_may_use_what_is_outside_of_its_stack() -> None:
    cluster = StackFixture()
    cluster.networks["n"] = Network(id="n", spec=NetworkSpec(name="wan"))
    cluster.configs["c"] = Config(id="c", spec=ConfigSpec(name="ca"))
    cluster.deploy(external("wan", config="ca"))
    assert cluster.ids() == {"ca": "c"}


def test_a_config_that_left_the_manifest_is_not_found_by_a_service_that_stayed() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    spec = shop(conf=b"1")
    del spec.configs[:]
    with pytest.raises(NotFound, match="config 'conf' not found"):
        cluster.plan(spec)


def test_a_spec_that_was_read_and_is_written_back_keeps_its_revision() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    cluster.deploy(shop(conf=b"2"))
    names = NameIndex.of(cluster.networks.values(), cluster.configs.values(), ())
    [web] = cluster.services.values()
    assert resolve_references(web.spec, names) == web.spec
    assert resolve_references(web.previous_spec, names) == web.previous_spec


def test_a_stacks_config_is_known_outside_by_its_name_and_its_newest_revision() -> None:
    cluster = StackFixture()
    cluster.deploy(shop(conf=b"1"))
    cluster.deploy(shop(conf=b"2"))
    names = NameIndex.of((), cluster.configs.values(), ())
    assert names.configs["conf"] == names.configs["conf.2"] != names.configs["conf.1"]


@pytest.mark.parametrize(
    ("stored", "expected"),
    [("a.1", ("a", 1)), ("a.b.12", ("a.b", 12)), ("a", ("a", 0)), ("a.b", ("a.b", 0))],
)
def test_revisions_are_read_from_stored_names(stored: str, expected: tuple[str, int]) -> None:
    assert revision_of(stored) == expected


MANIFESTS = st.builds(
    shop,
    image=st.sampled_from(["nginx:1", "nginx:2"]),
    conf=st.sampled_from([None, b"1", b"2"]),
    key=st.sampled_from([None, b"1", b"2"]),
    net=st.booleans(),
)


@given(st.lists(MANIFESTS, min_size=1, max_size=6))
def test_after_a_deploy_the_state_matches_the_manifest(specs: list[StackSpec]) -> None:
    cluster = StackFixture()
    for spec in specs:
        before = cluster.plan(spec)
        cluster.deploy(spec)
        [web] = cluster.services.values()
        for of in (web.spec, web.previous_spec):
            assert_references_exist(of, cluster)
        for file in web.spec.task.containers[0].configs:
            assert cluster.configs[file.id].spec.data == spec.configs[0].data
        again = cluster.plan(spec)
        assert {c.action for c in again.changes} <= {"unchanged", "removed"}
        assert not any((again.create_configs, again.update_services, again.create_services))
        assert all(isinstance(row, DeleteRow) for row in before.delete)


def assert_references_exist(spec: ServiceSpec, cluster: StackFixture) -> None:
    names = {row.spec.name for row in cluster.networks.values()}
    assert names.issuperset(attachment.network for attachment in spec.task.networks)
    for container in spec.task.containers:
        for file in (*container.configs, *container.secrets):
            assert file.id in cluster.configs or file.id in cluster.secrets
