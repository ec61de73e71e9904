from collections.abc import Callable

import pytest

from swarmpy.core.validation.files import DATA_MAX_BYTES
from swarmpy.core.validation.stack import (
    validate_config,
    validate_network,
    validate_node_update,
    validate_stack,
)
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import UpdateNodeRequest
from swarmpy.pb.specs_pb2 import (
    ConfigSpec,
    Dependency,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    StackSpec,
)
from swarmpy.pb.types_pb2 import TAINT_EFFECT_NO_SCHEDULE, PortConfig, Taint
from tests.core.scheduler.placement_builders import host, mesh, service_spec


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (NetworkSpec(name="a"), ""),
        (NetworkSpec(name="a", driver="bridge", subnet="10.0.0.0/24"), ""),
        (NetworkSpec(name="a", driver="host"), ""),
        (NetworkSpec(name="a b"), "name: 'a b' is not a valid name"),
        (NetworkSpec(name="a", driver="overlay", encrypted=False, mtu_bytes=1300), ""),
        (NetworkSpec(name="a", driver="macvlan"), "expected overlay, bridge or host"),
        (NetworkSpec(name="a", driver="bridge", encrypted=True), "encrypted: is only allowed"),
        (NetworkSpec(name="a", driver="bridge", mtu_bytes=1400), "mtu_bytes: is only allowed"),
        (NetworkSpec(name="a", mtu_bytes=100), "mtu_bytes: is 100, expected 576 to 65485"),
        (NetworkSpec(name="a", subnet="10.0.0.1/24"), "subnet: is '10.0.0.1/24' (10.0.0.1/24 has"),
        (NetworkSpec(name="a", subnet="fe80::/64"), "expected an IPv4 network"),
        (NetworkSpec(name="a", subnet="10.0.0.0/30"), "subnet: is a /30, expected /8 to /29"),
        (NetworkSpec(name="a", subnet="0.0.0.0/0"), "subnet: is a /0"),
        (NetworkSpec(name="a", ipv6=True), ""),
        (NetworkSpec(name="a", ipv6_subnet="fd00:5::/120"), ""),
        (NetworkSpec(name="a", ipv6_subnet="fd00:5::/121"), "is a /121, expected /32 to /120"),
        (
            NetworkSpec(name="a", subnet="10.0.0.0/16", ipv6_subnet="fd00:5::/120"),
            "as large as the IPv4 subnet (/16)",
        ),
        (NetworkSpec(name="a", ipv6_subnet="fe80::/64"), "a unicast prefix such as fd00:5::/64"),
        (NetworkSpec(name="a", ipv6_subnet="10.0.0.0/24"), "expected an IPv6 network"),
        (NetworkSpec(name="a", ipv6=True, mtu_bytes=1200), "expected 1280 to 65485 with IPv6"),
        (NetworkSpec(name="a", driver="host", ipv6=True), "ipv6: is True, but the host"),
        (NetworkSpec(name="a", driver="host", subnet="10.0.0.0/24"), "but the host driver"),
    ],
)
def test_networks(spec: NetworkSpec, expected: str) -> None:
    assert_refused(lambda: validate_network(spec), expected)


@pytest.mark.parametrize("make", [ConfigSpec, SecretSpec])
def test_data_has_a_limit(make: type[ConfigSpec | SecretSpec]) -> None:
    validate_config(make(name="a", data=b"x" * DATA_MAX_BYTES))
    with pytest.raises(InvalidInput, match="data: has 1048577 bytes, expected at most 1048576"):
        validate_config(make(name="a", data=b"x" * (DATA_MAX_BYTES + 1)))


GPU = Taint(key="gpu", effect=TAINT_EFFECT_NO_SCHEDULE)


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        (UpdateNodeRequest(labels_add={"zone": "1"}, labels_remove=["disk"]), ""),
        (UpdateNodeRequest(availability=9), "availability: is unknown"),  # type: ignore[arg-type]
        (UpdateNodeRequest(role=9), "role: is unknown"),  # type: ignore[arg-type]
        (UpdateNodeRequest(labels_add={"a b": "1"}), "labels_add: 'a b' is not a valid name"),
        (UpdateNodeRequest(labels_add={"a": ""}, labels_remove=["a"]), "labels_remove: has 'a'"),
        (UpdateNodeRequest(taints_add=[GPU], taints_remove=["disk"]), ""),
        (UpdateNodeRequest(taints_add=[Taint(key="example.com/x", effect=1)]), ""),  # type: ignore[arg-type]
        (
            UpdateNodeRequest(taints_add=[GPU], taints_remove=["gpu"]),
            "taints_remove: has 'gpu', which is also added",
        ),
        (UpdateNodeRequest(taints_add=[Taint(key="gpu")]), "taints_add[0].effect: is 0, expected"),
        (
            UpdateNodeRequest(taints_add=[Taint(key="a b", value="/", effect=9)]),  # type: ignore[arg-type]
            "taints_add[0].key: is 'a b', expected letters and digits",
        ),
    ],
)
def test_node_updates(request_: UpdateNodeRequest, expected: str) -> None:
    assert_refused(lambda: validate_node_update(request_), expected)


def depending(name: str, *on: str) -> ServiceSpec:
    spec = service_spec(name)
    spec.depends_on.extend(Dependency(service=name) for name in on)
    return spec


def working_in(directory: str) -> ServiceSpec:
    spec = service_spec()
    spec.task.containers[0].working_dir = directory
    return spec


def publishing(name: str, *ports: PortConfig) -> ServiceSpec:
    spec = service_spec(name)
    spec.endpoint.ports.extend(ports)
    return spec


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (StackSpec(name="shop", services=[service_spec("a"), service_spec("b")]), ""),
        (StackSpec(name="shop", services=[depending("a", "b"), depending("b", "x")]), ""),
        (
            StackSpec(name="shop", services=[publishing("a", host(80)), publishing("b", host(80))]),
            "",
        ),
        (StackSpec(name="/"), "name: '/' is not a valid name"),
        (
            StackSpec(name="shop", services=[service_spec("a"), service_spec("a")]),
            "services: has a duplicate 'a'",
        ),
        (
            StackSpec(name="shop", services=[working_in("x")]),
            "services[web].task.containers[0].working_dir: is 'x'",
        ),
        (
            StackSpec(name="shop", networks=[NetworkSpec(name="a", driver="x")]),
            "networks[a].driver",
        ),
        (
            StackSpec(name="shop", configs=[ConfigSpec(name="c", data=b"x" * 1_100_000)]),
            "configs[c].data: has 1100000 bytes",
        ),
        (
            StackSpec(name="shop", secrets=[SecretSpec(name="")]),
            "secrets[].name: '' is not a valid name",
        ),
        (
            StackSpec(name="shop", services=[publishing("a", mesh(80)), publishing("b", host(80))]),
            "services[b].endpoint.ports: publishes 80/tcp, which a already publishes",
        ),
        (
            StackSpec(name="shop", services=[depending("a", "b"), depending("b", "a")]),
            "has a dependency cycle",
        ),
        (StackSpec(name="shop", source="x" * 6_000_001), "expected at most 2097152"),
    ],
)
def test_stacks(spec: StackSpec, expected: str) -> None:
    assert_refused(lambda: validate_stack(spec), expected)


def assert_refused(call: Callable[[], None], expected: str) -> None:
    """Assert that the call raises an error containing `expected`, or succeeds if that is empty."""
    if not expected:
        call()
        return
    with pytest.raises(InvalidInput) as refused:
        call()
    assert expected in refused.value.message
