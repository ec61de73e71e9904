"""Flags for swarm-wide settings, shared by `init` and `cluster update`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, empty_list, parse_choice, repeatable
from swarmpy.cli.flags.parse import duration_s
from swarmpy.core.cluster.gossip_profile import PROFILES
from swarmpy.core.scheduler.score import STRATEGIES
from swarmpy.pb.specs_pb2 import ClusterSpec


@dataclass(frozen=True)  # No slots: `init` also inherits from NodeFlags, which has them.
class ClusterFlags:
    """Swarm-wide settings. Omitted flags leave a setting unchanged."""

    gossip_profile: Annotated[
        str,
        typer.Option(
            metavar="|".join(PROFILES),
            help="Gossip timing profile, which determines how quickly node failures are detected.",
        ),
    ] = ""
    strategy: Annotated[
        str,
        typer.Option(
            metavar="|".join(STRATEGIES),
            help="Placement strategy among equally suitable nodes: spread picks the least "
            "loaded, binpack the most loaded.",
        ),
    ] = ""
    default_addr_pool: Annotated[
        StringList, repeatable("CIDR", "Address pool from which new networks get their subnets.")
    ] = empty_list()
    task_history_limit: Annotated[
        int | None, typer.Option(min=1, help="Number of terminated tasks to keep per slot.")
    ] = None
    dispatcher_heartbeat: Annotated[
        str, typer.Option(metavar="DURATION", help="Interval between agent heartbeats.")
    ] = ""
    cert_expiry: Annotated[
        str, typer.Option(metavar="DURATION", help="Validity period of node certificates.")
    ] = ""
    cert_grace: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Period after expiry in which a node can renew its certificate without a "
            "token; 0 disables it. Default: 365d.",
        ),
    ] = ""

    def cluster_settings(self) -> ClusterSpec:
        """Return a spec with only the given settings. Raises typer.BadParameter."""
        settings = ClusterSpec(
            gossip_profile=self.gossip_profile,
            address_pools=self.default_addr_pool,
            task_history=self.task_history_limit or 0,
        )
        if self.strategy:
            settings.strategy = parse_choice(STRATEGIES, self.strategy, "--strategy")
        if self.dispatcher_heartbeat:
            settings.heartbeat_s = duration_s(self.dispatcher_heartbeat)
        if self.cert_expiry:
            settings.node_certificate_ttl_s = duration_s(self.cert_expiry)
        if self.cert_grace:
            settings.node_certificate_grace_s = duration_s(self.cert_grace)
        return settings
