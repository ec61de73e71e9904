"""Services that join a namespace of another service become containers of its pod."""

import pytest

from tests.manifest.test_compose_placement import loaded


def pod(tmp_path, **services):
    lines = [f"  {name}: {{image: i, {keys}}}" for name, keys in services.items()]
    (spec,) = loaded(tmp_path, "\n".join(["networks: {back: {}}", "services:", *lines])).services
    return spec.task


def test_a_container_comes_after_the_one_whose_pid_namespace_it_joins(tmp_path):
    task = pod(
        tmp_path,
        debug="network_mode: 'service:vpn', pid: 'service:app'",
        app="network_mode: 'service:vpn'",
        vpn="",
    )
    found = [(one.name, one.host.pid) for one in task.containers]
    assert found == [("vpn", ""), ("app", ""), ("debug", "container:app")]


def test_a_chain_of_network_modes_ends_in_one_pod(tmp_path):
    task = pod(tmp_path, c="network_mode: 'service:b'", b="network_mode: 'service:a'", a="")
    assert [one.name for one in task.containers] == ["a", "b", "c"]
    assert task.networks[0].aliases == ["b", "c"]


@pytest.mark.parametrize(("mode", "shared"), [("shareable", ""), ("host", "host")])
def test_both_containers_get_one_ipc_namespace(tmp_path, mode, shared):
    task = pod(tmp_path, a=f"ipc: {mode}", b="ipc: 'service:a'")
    assert [one.host.ipc for one in task.containers] == [shared, shared]


def test_the_pod_joins_the_networks_of_both_services(tmp_path):
    task = pod(tmp_path, a="", b="pid: 'service:a', networks: {back: {aliases: [x]}}")
    found = {item.network: list(item.aliases) for item in task.networks}
    assert found == {"shop_default": ["b"], "shop_back": ["x", "b"]}


@pytest.mark.parametrize(
    "keys", ["network_mode: 'service:a'", "network_mode: host, ipc: 'service:a'"]
)
def test_a_pod_can_be_on_the_host_network(tmp_path, keys):
    task = pod(tmp_path, a="network_mode: host", b=keys)
    assert [(item.network, list(item.aliases)) for item in task.networks] == [("shop_host", [])]
