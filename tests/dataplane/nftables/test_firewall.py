"""The administrator's rules in DOCKER-USER apply to published ports."""

import pytest

from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.ipvs.chains import chains
from swarmpy.dataplane.nftables import firewall
from swarmpy.dataplane.nftables.desired import Hop, Rules
from tests.dataplane.stages import CLIENT
from tests.support.conformance.data_plane import published

pytestmark = pytest.mark.slow

OURS = " ".join(firewall.RULE)
JUMP, DOCKER = "-j DOCKER-USER", "-j DOCKER-ISOLATION-STAGE-1"
DELETE = f"-D FORWARD {OURS}"


@pytest.mark.parametrize(
    ("rules", "commands"),
    [
        ([], [f"-I FORWARD 1 {OURS}"]),
        ([JUMP, DOCKER], [f"-I FORWARD 2 {OURS}"]),
        ([JUMP, OURS, DOCKER], []),
        ([OURS, JUMP, DOCKER], [DELETE, f"-I FORWARD 2 {OURS}"]),
        ([JUMP, DOCKER, OURS], [DELETE, f"-I FORWARD 2 {OURS}"]),
        ([OURS, "-j THEIRS", JUMP, OURS], [DELETE, DELETE, f"-I FORWARD 3 {OURS}"]),
    ],
)
def test_the_rule_belongs_directly_after_the_jump(rules, commands):
    listing = "\n".join(["-P FORWARD DROP", *(f"-A FORWARD {rule}" for rule in rules)])
    assert firewall.placement(listing).splitlines()[1:-1] == commands


def test_ipvs_sends_published_ports_through_the_chain_if_it_exists():
    rules = Rules(published={Listener("tcp", 8080): (Hop("10.0.0.2", 80, is_local=True),)})
    assert "-p tcp --dport 8080 -j DOCKER-USER" in chains(rules, "DOCKER-USER")
    assert "DOCKER-USER" not in chains(rules)


def iptables(stage, command):
    return stage.hosts["node"].run("iptables", *command.split())


async def check_user_rules(stage, verb, when):
    """Shared with the IPVS tests."""
    drop = f"DOCKER-USER -s {CLIENT} -j DROP"
    iptables(stage, "-F DOCKER-USER")  # as from Docker 28.2 on, which adds no RETURN
    if when == "before":
        iptables(stage, f"{verb} {drop}")
    if when == "upgrade":
        iptables(stage, f"{verb} {drop}")
        iptables(stage, f"-I DOCKER-USER {OURS}")
    await stage.plane.install(published(stage, "tcp", "a"))
    if when == "after":
        iptables(stage, f"{verb} {drop}")
    assert await stage.ask("tcp") != "a"
    await stage.settled()
    assert await stage.ask("tcp") != "a"
    iptables(stage, f"-D {drop}")
    iptables(stage, f"-A DOCKER-USER -s {CLIENT} -j RETURN")  # an allow list
    iptables(stage, "-A DOCKER-USER -m conntrack --ctstate NEW -j DROP")
    assert await stage.ask("tcp") == "a"


@pytest.mark.parametrize("when", ["before", "after", "upgrade"])
@pytest.mark.parametrize("verb", ["-I", "-A"])
async def test_a_drop_rule_blocks_a_published_port(stage, verb, when):
    await check_user_rules(stage, verb, when)
