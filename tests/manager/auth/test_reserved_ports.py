"""Only a cluster administrator may publish port 22, the nodes' own ports and reserved ones."""

import pytest

from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, PUBLISH_MODE_HOST, PortConfig
from swarmpy.rpc.call_warnings import handled_by
from tests.manager.kubernetes.swarm import migrated, new, write
from tests.manager.tenants import stack
from tests.support import builders


@pytest.fixture
async def swarm():
    async with migrated() as swarm:
        async with swarm.store.update() as tx:
            with tx.nodes.edit("m2") as node:
                node.manager.kubernetes_address, node.manager.docker_address = "m2:6443", "m2:2374"
            with tx.nodes.edit("w1") as node:
                node.description.listeners.add(protocol=PROTOCOL_UDP, port=17947, purpose="gossip")
                node.description.listeners.add(port=17950, purpose="transfers")
        yield swarm


def publishing(published, image="demo:1", **options):
    ports = [PortConfig(target=80, published=published, **options)]
    return stack(
        services=[builders.service_spec("a_x", task=builders.task_spec(image), ports=ports)]
    )


async def test_an_account_cannot_publish_a_port_of_the_nodes(swarm):
    for request, message in (
        (publishing(22), "22/tcp is reserved for SSH"),
        (publishing(22, mode=PUBLISH_MODE_HOST), "SSH"),
        (publishing(53, protocol=PROTOCOL_UDP), "the DNS server"),
        (publishing(6443), "the Kubernetes API"),
        (publishing(2374), "the Docker API"),
        (publishing(2377), "Raft"),
        (publishing(17947, protocol=PROTOCOL_UDP), "gossip"),
        (publishing(17950), "transfers"),
        (publishing(7950), "transfers"),  # the default, on the nodes that report no listeners
        (publishing(7948, protocol=PROTOCOL_UDP), "overlay networks"),
        (stack(load_balancers=[{"name": "a_l", "ports": [{"port": 1, "published": 22}]}]), "SSH"),
    ):
        with pytest.raises(PermissionDenied, match=message):
            await swarm.ed.apply_objects(request)
    spec = {"type": "LoadBalancer", "selector": {"a": "b"}, "ports": [{"port": 6443}]}
    with pytest.raises(PermissionDenied, match="the Kubernetes API"):
        await write(swarm.ed, new("v1", "Service", "lb", spec=spec))
    for request in (publishing(22, protocol=PROTOCOL_UDP), publishing(5432)):
        assert (await swarm.ed.apply_objects(request)).changes


async def test_an_administrator_is_warned_once_and_the_port_stays_with_the_service(swarm):
    warnings = []
    with handled_by(warnings.append):
        await swarm.admin.apply_objects(publishing(22))
        await swarm.admin.apply_objects(publishing(22, "demo:2"))
    [warning] = warnings
    assert warning.startswith("a_x: port 22/tcp is reserved for SSH")
    await swarm.ed.apply_objects(publishing(22, "demo:3"))
    await swarm.ed.scale("a_x", 2)
    with pytest.raises(PermissionDenied, match="SSH"):
        await swarm.ed.apply_objects(publishing(22, mode=PUBLISH_MODE_HOST))


async def test_a_cluster_setting_reserves_further_ports(swarm):
    for invalid in ("0", "65536", "9-8", "80/icmp", "ssh"):
        with pytest.raises(InvalidInput, match="reserved_ports"):
            await swarm.admin.update_cluster(ClusterSpec(reserved_ports=[invalid]))
    await swarm.admin.update_cluster(ClusterSpec(reserved_ports=["5432", "9100-9110/tcp"]))
    for request in (publishing(5432, protocol=PROTOCOL_UDP), publishing(9100), publishing(9110)):
        with pytest.raises(PermissionDenied, match="by a cluster setting"):
            await swarm.ed.apply_objects(request)
    with pytest.raises(PermissionDenied, match="by a cluster setting"):
        await swarm.ed.apply_objects(stack(services=[on_loopback(5432)]))
    for request in (publishing(9111), publishing(9100, protocol=PROTOCOL_UDP)):
        await swarm.ed.apply_objects(request)
    cluster = await swarm.admin.update_cluster(ClusterSpec(reserved_ports=[""]))
    assert not cluster.spec.reserved_ports
    await swarm.ed.apply_objects(publishing(5432))


def on_loopback(published, address="127.0.0.1", name="a_x"):
    spec = builders.service_spec(name)
    ports = spec.endpoint.loopback_ports
    ports.add(target=80, published=published, address=address, mode=PUBLISH_MODE_HOST)
    return spec


async def test_a_loopback_port_is_reserved_like_any_other(swarm):
    for spec in (on_loopback(22), on_loopback(53, "127.0.0.53"), on_loopback(6443, "::1")):
        with pytest.raises(PermissionDenied, match="is reserved for"):
            await swarm.ed.apply_objects(stack(services=[spec]))
    for address in ("", "0.0.0.0", "10.0.0.1"):
        with pytest.raises(InvalidInput, match=r"127\.0\.0\.0/8"):
            await swarm.ed.apply_objects(stack(services=[on_loopback(5432, address)]))


async def test_an_account_cannot_displace_the_loopback_port_of_another_namespace(swarm):
    await swarm.admin.create_service(on_loopback(5432, name="db"))
    with pytest.raises(PermissionDenied, match="5432/tcp is in use by namespace"):
        await swarm.ed.apply_objects(publishing(5432))
    with pytest.raises(PermissionDenied, match="5432/tcp is in use by namespace"):
        await swarm.ed.apply_objects(stack(services=[on_loopback(5432)]))


async def test_namespaces_share_a_loopback_port_only_on_different_nodes(swarm):
    def on(node, name="a_x"):
        spec = on_loopback(5432, name=name)
        spec.task.placement.constraints.append(f"node.id == {node}")
        return spec

    await swarm.admin.create_service(on("m2", "db"))
    assert (await swarm.ed.apply_objects(stack(services=[on("w1")]))).changes
    for node in ("m2", "future"):
        with pytest.raises(PermissionDenied, match="5432/tcp is in use by namespace"):
            await swarm.ed.apply_objects(stack(services=[on(node)]))


async def test_a_loopback_port_that_two_namespaces_already_have_can_be_kept(swarm):
    spec = on_loopback(5432)
    await swarm.ed.apply_objects(stack(services=[spec]))
    await swarm.admin.create_service(on_loopback(5432, name="db"))
    spec.task.containers[0].image = "demo:2"
    assert (await swarm.ed.apply_objects(stack(services=[spec]))).changes[0].action == "updated"
