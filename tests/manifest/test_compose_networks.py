"""Networks of a Compose file."""

from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import NetworkAttachment, NetworkSpec


def test_a_service_may_have_a_static_address(tmp_path: Path) -> None:
    path = tmp_path / "stack.yaml"
    path.write_text(
        "services: {db: {image: db, networks: {back: {ipv4_address: 10.20.0.5}}}}\n"
        "networks: {back: {ipam: {config: [{subnet: 10.20.0.0/24}]}}}"
    )
    [service] = load_stack([path], name="shop", environment={}).spec.services
    assert list(service.task.networks) == [
        NetworkAttachment(network="shop_back", address="10.20.0.5")
    ]


def read(directory: Path, network: str) -> NetworkSpec:
    path = directory / "stack.yaml"
    path.write_text(f"services: {{web: {{image: web}}}}\nnetworks: {{back: {network}}}")
    return load_stack([path], name="shop", environment={}).spec.networks[0]


@pytest.mark.parametrize(
    ("network", "spec"),
    [
        ("{}", NetworkSpec()),
        ("{driver: overlay}", NetworkSpec(driver="overlay")),
        ("{driver: bridge}", NetworkSpec()),
        ("{driver: bridge, x-swarmpy: {scope: node}}", NetworkSpec(driver="bridge")),
        ("{driver_opts: {encrypted: }}", NetworkSpec(encrypted=True)),
        ("{driver_opts: {encrypted: 'true'}}", NetworkSpec(encrypted=True)),
        ("{driver_opts: {encrypted: 'false'}}", NetworkSpec(encrypted=False)),
        ("{driver_opts: {com.docker.network.driver.mtu: 1400}}", NetworkSpec(mtu_bytes=1400)),
    ],
    ids=["default", "overlay", "bridge", "node", "as-docker", "encrypted", "open", "mtu"],
)
def test_networks(tmp_path: Path, network: str, spec: NetworkSpec) -> None:
    spec.name = "shop_back"
    assert read(tmp_path, network) == spec


@pytest.mark.parametrize(
    ("network", "fault"),
    [
        ("{driver: weave}", "expected one of bridge, overlay, host"),
        ("{driver: overlay, x-swarmpy: {scope: node}}", "scope: node conflicts with driver overl"),
        ("{driver_opts: {encrypted: maybe}}", "driver_opts.encrypted: found 'maybe'"),
    ],
    ids=["driver", "scope", "encrypted"],
)
def test_invalid_networks_are_rejected(tmp_path: Path, network: str, fault: str) -> None:
    with pytest.raises(InvalidManifest, match=fault):
        read(tmp_path, network)


@pytest.mark.parametrize("default", ["{external: true, name: pods}", "{external: {name: pods}}"])
def test_the_default_network_may_be_external(tmp_path: Path, default: str) -> None:
    path = tmp_path / "stack.yaml"
    path.write_text(f"services: {{web: {{image: web}}}}\nnetworks: {{default: {default}}}")
    stack = load_stack([path], name="shop", environment={}).spec
    assert [one.network for one in stack.services[0].task.networks] == ["pods"]
    assert not stack.networks


def load_with_resolver(directory: Path, pool: str = "", resolver: str = "", other: str = ""):
    path = directory / "stack.yaml"
    path.write_text(f"""
services:
  dns: {{image: a, networks: {{back: {{ipv4_address: 10.20.0.254}}}}, {resolver}}}
  app: {{image: a, dns: 10.20.0.254, {other}}}
networks:
  back: {{ipam: {{config: [{{subnet: 10.20.0.0/24, {pool}}}]}}}}
""")
    return load_stack([path], name="shop", environment={})


@pytest.mark.parametrize(
    ("settings", "gateway", "codes"),
    [
        ({}, "10.20.0.1", []),
        ({"pool": "gateway: 10.20.0.100"}, "10.20.0.100", []),
        ({"pool": "gateway: 10.20.0.254"}, "10.20.0.1", ["NoEffect"]),
        ({"pool": "gateway: 10.21.0.1"}, "10.20.0.1", ["NoEffect"]),
        ({"pool": "gateway: x"}, "10.20.0.1", ["NoEffect"]),
        ({"other": "networks: {back: {ipv4_address: 10.20.0.1}}"}, "10.20.0.2", []),
        ({"other": "extra_hosts: ['node:10.20.0.1']"}, "10.20.0.1", []),
    ],
)
def test_a_service_at_the_default_gateway_makes_the_file_propose_another(
    tmp_path: Path, settings: dict[str, str], gateway: str, codes: list[str]
) -> None:
    loaded = load_with_resolver(tmp_path, **settings)
    assert loaded.spec.networks[0].gateway == gateway
    assert loaded.spec.services[0].task.networks[0].address == "10.20.0.254"
    assert [one.code for one in loaded.findings if not one.verbose] == codes


def test_an_inactive_service_counts_because_the_gateway_cannot_move_later(tmp_path: Path) -> None:
    loaded = load_with_resolver(tmp_path, resolver="profiles: [dns]")
    assert loaded.spec.networks[0].gateway == "10.20.0.1"


@pytest.mark.parametrize(
    "resolver",
    ["scale: 2", "deploy: {mode: global}", "deploy: {update_config: {order: start-first}}"],
)
def test_a_service_with_several_tasks_is_still_deployed_without_the_address(
    tmp_path: Path, resolver: str
) -> None:
    loaded = load_with_resolver(tmp_path, resolver=resolver)
    assert not loaded.spec.networks[0].gateway
    assert not loaded.spec.services[0].task.networks[0].address
    [finding] = [one for one in loaded.findings if one.code == "StaticAddressDropped"]
    assert "shop_app (dns)" in finding.message
