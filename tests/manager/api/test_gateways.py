"""Which gateway a deployment gives a network whose default one a service requests."""

import pytest

from swarmpy.core.network.attachments import choose_address
from swarmpy.core.network.kubernetes_service import POD_NETWORK
from swarmpy.core.network.overlay import gateway_cidr_of, gateway_of
from swarmpy.dataplane.overlay.lan import is_swarm_bridge
from swarmpy.errors import InvalidInput, StateConflict, WrongState
from swarmpy.manager.api.networks import Networks
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manifest.load import load_stack
from swarmpy.pb.control_pb2 import CreateNetworkRequest, DeployStackRequest
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec
from swarmpy.runtime.docker.network_config import BRIDGE_OPTION, network_body
from tests.manager.one_manager import leader_context

FILE = """
services:
  resolver: {image: dns, restart: always, networks: {lan: {ipv4_address: 10.9.0.254}}}
  app: {image: app, restart: always, dns: [10.9.0.254], networks: [lan]}
  cron: {image: app, restart: always, extra_hosts: ["ns:10.9.0.254"], networks: [lan]}
  other: {image: app, restart: always, dns: [10.9.0.25], networks: [lan]}
networks:
  lan: {ipam: {config: [{subnet: 10.9.0.0/24}]}}
"""
WITHOUT_REQUEST = FILE.replace("ipv4_address: 10.9.0.254", "")
MOVED, UNMOVED = ("10.9.0.1", "10.9.0.254"), ("10.9.0.254", "")


class Swarm:
    def __init__(self, ctx, directory):
        self.ctx = ctx
        self._path = directory / "compose.yaml"

    async def deploy(self, text, **fields):
        self._path.write_text(text)
        spec = load_stack([self._path], name="mail", environment={}).spec
        return await self.send(spec=spec, **fields)

    async def send(self, **fields):
        request = DeployStackRequest(reads_findings=True, reads_outcome=True, **fields)
        return await Stacks(self.ctx).deploy_stack(request)

    def addresses(self):
        """Return the network's gateway and the resolver's static address."""
        view = self.ctx.store.view
        [attachment] = view.services.resolve("mail_resolver").spec.task.networks
        return gateway_of(view.networks.resolve("mail_lan")), attachment.address


@pytest.fixture
async def swarm(tmp_path):
    return Swarm(await leader_context(), tmp_path)


def findings(response, code):
    return [one for one in response.findings if one.code == code]


def actions(response):
    return {change.action for change in response.changes}


async def test_a_new_network_gets_the_gateway_that_the_plan_names(swarm):
    planned = await swarm.deploy(FILE, dry_run=True)
    [note] = findings(planned, "GatewayMoved")
    assert note.facts["gateway"] == "10.9.0.1"
    await swarm.deploy(FILE)
    assert swarm.addresses() == MOVED
    again = await swarm.deploy(FILE)
    assert actions(again) == {"unchanged"}
    assert not again.findings


@pytest.mark.parametrize("dry_run", [True, False])
async def test_an_existing_network_keeps_the_default_gateway(swarm, dry_run):
    await swarm.deploy(WITHOUT_REQUEST)
    try:
        response = await swarm.deploy(FILE, dry_run=dry_run)
    except StateConflict as error:
        raise AssertionError("the deployment tried to move the gateway") from error
    assert actions(response) == {"unchanged"}
    assert swarm.addresses() == UNMOVED
    [warning] = findings(response, "StaticAddressDropped")
    assert warning.objects == ["mail_resolver"]
    assert warning.message.endswith("mail_app (dns), mail_cron (extra_hosts)")


async def test_the_remedy_names_a_free_address_with_which_the_file_deploys(swarm):
    taken = FILE.replace(
        "10.9.0.25], networks: [lan]", "], networks: {lan: {ipv4_address: 10.9.0.253}}"
    )
    await swarm.deploy(taken.replace("ipv4_address: 10.9.0.254", ""))
    [warning] = findings(await swarm.deploy(FILE, dry_run=True), "StaticAddressDropped")
    assert "replace 10.9.0.254 with 10.9.0.252 " in warning.remedy
    response = await swarm.deploy(FILE.replace("10.9.0.254", "10.9.0.252"))
    assert not findings(response, "StaticAddressDropped")
    assert swarm.addresses() == ("10.9.0.254", "10.9.0.252")


async def test_a_service_that_expects_the_proposed_gateway_is_told_the_real_one(swarm):
    await swarm.deploy(WITHOUT_REQUEST)
    response = await swarm.deploy(FILE.replace("ns:10.9.0.254", "node:10.9.0.1"))
    [warning] = findings(response, "GatewayAddress")
    assert (warning.objects, warning.facts["gateway"]) == (["mail_cron"], "10.9.0.254")


@pytest.mark.parametrize(
    ("later", "address"),
    [
        (WITHOUT_REQUEST, ""),
        (FILE.replace("/24", "/24, gateway: 10.9.0.100"), "10.9.0.254"),
        (FILE.replace("10.9.0.254", "10.9.0.1"), ""),
    ],
    ids=["no request", "another gateway", "a request for the moved gateway"],
)
async def test_a_moved_gateway_survives_later_files_and_their_rollback(swarm, later, address):
    await swarm.deploy(FILE)
    await swarm.deploy(later)
    assert swarm.addresses() == ("10.9.0.1", address)
    await swarm.send(spec=StackSpec(name="mail"), revision=1)
    assert swarm.addresses() == MOVED


async def test_a_partial_deployment_leaves_the_address_to_the_service_that_follows(swarm):
    await swarm.deploy(FILE, services=["app"])
    await swarm.deploy(FILE, services=["resolver"])
    assert swarm.addresses() == MOVED


async def test_the_network_of_pods_keeps_the_default_gateway(swarm):
    response = await swarm.deploy(FILE.replace("lan: {ipam", "lan: {name: pods, ipam"))
    assert findings(response, "StaticAddressDropped")
    assert not swarm.ctx.store.view.networks.resolve("pods").spec.gateway


async def test_the_network_of_pods_is_not_created_with_another_gateway(swarm):
    spec = NetworkSpec(name=POD_NETWORK, subnet="10.9.0.0/24", gateway="10.9.0.1")
    with pytest.raises(WrongState, match="cannot have another gateway"):
        await Networks(swarm.ctx).create_network(CreateNetworkRequest(spec=spec))


@pytest.mark.parametrize(
    ("subnet", "gateway"),
    [
        ("", "10.9.0.1"),
        ("10.9.0.0/24", "10.9.0.0"),
        ("10.9.0.0/24", "10.9.0.255"),
        ("10.9.0.0/24", "10.9.1.1"),
        ("10.9.0.0/24", "x"),
    ],
)
async def test_a_gateway_must_be_a_host_address_of_the_subnet(swarm, subnet, gateway):
    spec = NetworkSpec(name="lan", subnet=subnet, gateway=gateway)
    with pytest.raises(InvalidInput, match="gateway"):
        await Networks(swarm.ctx).create_network(CreateNetworkRequest(spec=spec))


def test_a_standalone_container_gets_neither_the_gateway_nor_the_default_one():
    network = Network(spec=NetworkSpec(gateway="10.9.0.253"), subnet="10.9.0.0/24")
    assert choose_address(network, []) == "10.9.0.252"
    with pytest.raises(InvalidInput):
        choose_address(network, [], "10.9.0.253")


def test_the_engines_bridge_is_told_from_those_of_other_docker_networks():
    network = Network(id="n", spec=NetworkSpec(gateway="10.9.0.1"), subnet="10.9.0.0/24")
    body = network_body(network)
    assert body["IPAM"]["Config"][0]["Gateway"] == "10.9.0.1"
    assert is_swarm_bridge(body["Options"][BRIDGE_OPTION], gateway_cidr_of(network))
    assert not is_swarm_bridge("br-0123456789ab", gateway_cidr_of(network))
