"""The events of a file that was written for one host: a second host, and the way back."""

from __future__ import annotations

import re

from tests.e2e.cluster import until
from tests.journeys.sites import STACK, WAIT_S, ComposeSite, Site, SwarmSite

STANDBY = "  data:\n    x-swarmpy: {standby: {every: 30s, pool_size: 512m}}\n"


def join_first(site: Site) -> None:
    if isinstance(site, SwarmSite):
        site.joins_first = True


def lose_unused_host(site: Site) -> None:
    if isinstance(site, SwarmSite):
        [other] = site.other_hosts
        assert STACK not in other.docker("ps", "-a", "--format", '{{.Label "swarmpy.service"}}')
        site.power_off(other)


def move_out_in_and_out(site: SwarmSite) -> None:
    """Each move keeps every row, also after a standby has changed the volume's name."""
    compose = ComposeSite([site.host], site.directory / "compose", site.client)
    compose.record, compose.note = site.record, site.note
    site.swarmpy("stack", "rm", STACK)
    compose.deploy()
    until(lambda: site.client.sample().serves, WAIT_S, "Compose serves")
    compose.compose("down", "--timeout", "2")
    site.deploy()
    site.edit("compose.yaml", "  data:\n", STANDBY)
    site.deploy()
    until(lambda: site.client.sample().serves, WAIT_S, "the swarm serves")
    [line] = re.findall(r"data: \{.*\}", site.swarmpy("stack", "rm", STACK).stderr)
    compose.edit("compose.yaml", "  data:\n", f"  {line}\n")
    compose.deploy()
