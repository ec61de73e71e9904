from pathlib import Path
from typing import Any

import pytest

from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Bridge
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    PROTOCOL_SCTP,
    PROTOCOL_UDP,
    PUBLISH_MODE_HOST,
    HealthCheck,
    Mount,
    PortConfig,
    Resources,
)
from swarmpy.runtime.docker.config import container_name, plan_container
from swarmpy.runtime.docker.network_config import network_body, short_name
from swarmpy.runtime.task_files import HostFile


def task(**fields: Any) -> Task:
    spec = ContainerSpec(name="main", image="web:1", **fields)
    return Task(
        id="t1", service_name="shop_web", slot=2, node_id="n1", spec=TaskSpec(containers=[spec])
    )


def network(network_id: str = "net1", name: str = "shop_default", **fields: Any) -> Network:
    return Network(
        id=network_id,
        spec=NetworkSpec(name=name, **fields),
        stack_id="s1",
        subnet="10.128.7.0/24",
    )


def body(assigned: Task, *networks: Network, files: list[HostFile] | None = None) -> dict[str, Any]:
    known = {one.id: one for one in networks}
    return plan_container(assigned, known, files or [], "n1", "10.0.0.5").body


def host(assigned: Task, *networks: Network) -> dict[str, Any]:
    settings: dict[str, Any] = body(assigned, *networks)["HostConfig"]
    return settings


def test_a_minimal_task_uses_the_default_bridge_network() -> None:
    request = body(task())
    assert request["Image"] == "web:1"
    assert request["Entrypoint"] is None
    assert request["Cmd"] is None
    assert request["HostConfig"]["NetworkMode"] == "bridge"
    assert "Healthcheck" not in request
    assert "NetworkingConfig" not in request


def test_the_engine_restart_policy_is_disabled() -> None:
    assert host(task())["RestartPolicy"] == {"Name": "no"}


def test_arguments_stay_a_list() -> None:
    request = body(task(command=["/bin/app", "a b"], args=["$HOME; rm -rf /"]))
    assert (request["Entrypoint"], request["Cmd"]) == (["/bin/app", "a b"], ["$HOME; rm -rf /"])


def test_ownership_labels_cannot_be_overridden() -> None:
    request = body(task(labels={"tier": "front", "swarmpy.node": "someone else"}))["Labels"]
    assert request == {
        "tier": "front",
        "swarmpy.node": "n1",
        "swarmpy.task": "t1",
        "swarmpy.service": "shop_web",
        "swarmpy.slot": "2",
        "swarmpy.ports": "",
        "com.docker.swarm.node.id": "n1",
        "com.docker.swarm.service.id": "",
        "com.docker.swarm.service.name": "shop_web",
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": "t1",
        "com.docker.swarm.task.name": "shop_web.2.t1",
    }


@pytest.mark.parametrize(
    ("fields", "name"),
    [
        ({"service_name": "web", "slot": 3}, "web.3.t1"),
        ({"service_name": "web", "node_id": "n9"}, "web.n9.t1"),
        ({"slot": 0}, "task.0.t1"),
    ],
    ids=["slot", "global", "without a service"],
)
def test_container_names(fields: dict[str, Any], name: str) -> None:
    assert container_name(Task(id="t1", **fields)) == name


def test_mesh_ports_are_ephemeral_and_host_ports_keep_their_number() -> None:
    wanted = task()
    wanted.ports.extend(
        [PortConfig(target=80, published=8080), PortConfig(target=53, protocol=PROTOCOL_UDP)]
    )
    wanted.ports.add(target=22, published=2222, mode=PUBLISH_MODE_HOST)
    wanted.ports.add(target=23, published=2323, mode=PUBLISH_MODE_HOST, address="10.0.0.6")
    wanted.ports.add(target=132, protocol=PROTOCOL_SCTP)
    request = body(wanted)
    exposed = ["80/tcp", "53/udp", "22/tcp", "23/tcp", "132/sctp"]
    assert request["ExposedPorts"] == {port: {} for port in exposed}
    assert request["HostConfig"]["PortBindings"] == {
        "80/tcp": [{"HostIp": "10.0.0.5", "HostPort": ""}],
        "53/udp": [{"HostIp": "10.0.0.5", "HostPort": ""}],
        "22/tcp": [{"HostIp": "", "HostPort": "2222"}],
        "23/tcp": [{"HostIp": "10.0.0.6", "HostPort": "2323"}],
        "132/sctp": [{"HostIp": "10.0.0.5", "HostPort": ""}],
    }


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        (
            Mount(type=MOUNT_TYPE_VOLUME, source="data", target="/data"),
            {"Type": "volume", "Source": "data", "Target": "/data", "ReadOnly": False},
        ),
        (
            Mount(type=MOUNT_TYPE_BIND, source="/srv", target="/srv", read_only=True),
            {"Type": "bind", "Source": "/srv", "Target": "/srv", "ReadOnly": True},
        ),
        (
            Mount(type=MOUNT_TYPE_TMPFS, target="/tmp", tmpfs_bytes=1024),
            {
                "Type": "tmpfs",
                "Target": "/tmp",
                "ReadOnly": False,
                "TmpfsOptions": {"SizeBytes": 1024},
            },
        ),
    ],
    ids=["volume", "bind", "tmpfs"],
)
def test_mounts(mount: Mount, expected: dict[str, Any]) -> None:
    assert host(task(mounts=[mount]))["Mounts"] == [expected]


def test_a_bind_with_create_uses_the_legacy_format() -> None:
    """Only the legacy format creates a missing source on all engine versions."""
    mount = Mount(type=MOUNT_TYPE_BIND, source="/srv", target="/data", create=True)
    read_only = Mount(
        type=MOUNT_TYPE_BIND,
        source="/",
        target="/host",
        create=True,
        read_only=True,
        propagation="rslave",
    )
    settings = host(task(mounts=[mount, read_only]))
    assert settings["Binds"] == ["/srv:/data:rw", "/:/host:ro,rslave"]
    assert settings["Mounts"] == []


def test_files_are_mounted_one_by_one_and_read_only() -> None:
    files = [HostFile("/run/secrets/key", Path("/dev/shm/n1/t1/run/secrets/key"))]
    assert body(task(), files=files)["HostConfig"]["Mounts"] == [
        {
            "Type": "bind",
            "Source": "/dev/shm/n1/t1/run/secrets/key",
            "Target": "/run/secrets/key",
            "ReadOnly": True,
        }
    ]


def test_limits() -> None:
    wanted = task()
    wanted.spec.limits.CopyFrom(Resources(nano_cpus=500_000_000, memory_bytes=1 << 20, pids=9))
    request = host(wanted)
    assert (request["NanoCpus"], request["Memory"], request["PidsLimit"]) == (
        500_000_000,
        1 << 20,
        9,
    )
    assert "PidsLimit" not in host(task())


def test_health_checks_are_in_nanoseconds() -> None:
    check = HealthCheck(test=["CMD", "true"], interval_s=0.5, timeout_s=2, retries=4)
    assert body(task(health_check=check))["Healthcheck"] == {
        "Test": ["CMD", "true"],
        "Interval": 500_000_000,
        "Timeout": 2_000_000_000,
        "Retries": 4,
        "StartPeriod": 0,
        "StartInterval": 0,
    }


def test_the_rest_of_a_container_s_spec() -> None:
    request = body(
        task(
            environment={"B": "2", "A": "1=1"},
            working_dir="/srv",
            user="1:2",
            hostname="box",
            tty=True,
            stop_signal="SIGUSR1",
            read_only=True,
            init=True,
            cap_add=["NET_ADMIN"],
            cap_drop=["ALL"],
            extra_hosts=["db:10.1.1.1"],
        )
    )
    assert request["Env"] == ["A=1=1", "B=2"]
    assert (request["WorkingDir"], request["User"], request["Hostname"]) == ("/srv", "1:2", "box")
    assert (request["Tty"], request["StopSignal"]) == (True, "SIGUSR1")
    settings = request["HostConfig"]
    assert (settings["ReadonlyRootfs"], settings["Init"]) == (True, True)
    assert (settings["CapAdd"], settings["CapDrop"]) == (["NET_ADMIN"], ["ALL"])
    assert settings["ExtraHosts"] == ["db:10.1.1.1"]


def test_the_spec_overrides_task_level_variables() -> None:
    wanted = task(environment={"A": "spec"})
    wanted.environment.update({"A": "slot", "JOB_COMPLETION_INDEX": "3"})
    assert body(wanted)["Env"] == ["A=spec", "JOB_COMPLETION_INDEX=3"]


def test_a_task_gets_its_own_address_and_names_in_each_network() -> None:
    wanted = task()
    wanted.addresses.extend(
        [
            NetworkAddress(network_id="net2", address="10.128.8.3/24"),
            NetworkAddress(network_id="net1", address="10.128.7.3/24", aliases=["www"]),
        ]
    )
    known = {one.id: one for one in (network(), network("net2", "shop_back"))}
    plan = plan_container(wanted, known, [], "n1", "10.0.0.5")
    assert plan.body["HostConfig"]["NetworkMode"] == "swarmpy-net2"
    assert plan.body["NetworkingConfig"] == {
        "EndpointsConfig": {
            "swarmpy-net2": {
                "IPAMConfig": {"IPv4Address": "10.128.8.3"},
                "MacAddress": "02:42:0a:80:08:03",
                "Aliases": ["shop_web", "web"],
            }
        }
    }
    assert plan.extra_networks == {
        "swarmpy-net1": {
            "IPAMConfig": {"IPv4Address": "10.128.7.3"},
            "MacAddress": "02:42:0a:80:07:03",
            "Aliases": ["shop_web", "web", "www"],
        }
    }


def test_on_the_host_s_network_nothing_is_published_or_named() -> None:
    wanted = task(hostname="box")
    wanted.ports.add(target=80)
    request = body(wanted, network(driver="host"))
    assert request["HostConfig"]["NetworkMode"] == "host"
    assert "PortBindings" not in request["HostConfig"]
    assert "Hostname" not in request
    assert request["Labels"]["swarmpy.ports"] == "80/tcp"


@pytest.mark.parametrize(
    ("service", "networks", "expected"),
    [
        ("shop_web", ["shop_default"], "web"),
        ("my_shop_web", ["my_shop_default", "my_shop_back"], "web"),
        ("shop_web_api", ["shop_default"], "web_api"),
        ("web_api", [], "web_api"),
        ("shop_web", ["shop_web"], "web"),
        ("web", ["other_net"], "web"),
    ],
)
def test_short_names(service: str, networks: list[str], expected: str) -> None:
    assert short_name(service, networks) == expected


def test_a_network_is_a_bridge_whose_gateway_no_task_can_have() -> None:
    request = network_body(network(internal=True))
    assert request["Name"] == "swarmpy-net1"
    assert (request["Driver"], request["Internal"]) == ("bridge", True)
    assert request["IPAM"] == {"Config": [{"Subnet": "10.128.7.0/24", "Gateway": "10.128.7.254"}]}


def test_an_overlay_uses_its_existing_bridge() -> None:
    request = network_body(network(), Bridge("swb4097", 1450))
    assert request["Driver"] == "bridge"
    assert request["Options"] == {
        "com.docker.network.bridge.name": "swb4097",
        "com.docker.network.driver.mtu": "1450",
    }


@pytest.mark.parametrize("count", [0, 2])
def test_a_plain_task_needs_exactly_one_container(count: int) -> None:
    wanted = task()
    del wanted.spec.containers[:]
    wanted.spec.containers.extend([ContainerSpec(name="a", image="a")] * count)
    with pytest.raises(TaskRefused, match="exactly one container"):
        body(wanted)
