"""The flags that are settings of a whole swarm, given at its start or later."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import Texts, many, none, one_of
from swarmpy.cli.flags.parse import duration_s
from swarmpy.core.cluster.gossip_profile import PROFILES
from swarmpy.core.scheduler.score import STRATEGIES
from swarmpy.pb.specs_pb2 import ClusterSpec


@dataclass(frozen=True)  # without slots: NodeFlags has some, and `init` takes both
class ClusterFlags:
    """What is left out stays as it is."""

    gossip_profile: Annotated[
        str, typer.Option(metavar="|".join(PROFILES), help="How soon nodes miss each other.")
    ] = ""
    strategy: Annotated[
        str,
        typer.Option(
            metavar="|".join(STRATEGIES),
            help="Of nodes that suit a task equally well: the emptiest, or the fullest.",
        ),
    ] = ""
    default_addr_pool: Annotated[
        Texts, many("CIDR", "What new networks get their subnets from.")
    ] = none()
    task_history_limit: Annotated[
        int | None, typer.Option(min=1, help="Ended tasks that are kept for each slot.")
    ] = None
    dispatcher_heartbeat: Annotated[
        str, typer.Option(metavar="DURATION", help="Between two calls of an agent.")
    ] = ""
    cert_expiry: Annotated[
        str, typer.Option(metavar="DURATION", help="How long nodes' certificates are good.")
    ] = ""
    cert_grace: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="How long after expiry a node may renew its certificate without a token; "
            "365d unless set, 0 disables it.",
        ),
    ] = ""

    def cluster_settings(self) -> ClusterSpec:
        """Return what is set. Raises typer.BadParameter."""
        settings = ClusterSpec(
            gossip_profile=self.gossip_profile,
            address_pools=self.default_addr_pool,
            task_history=self.task_history_limit or 0,
        )
        if self.strategy:
            settings.strategy = one_of(STRATEGIES, self.strategy, "--strategy")
        if self.dispatcher_heartbeat:
            settings.heartbeat_s = duration_s(self.dispatcher_heartbeat)
        if self.cert_expiry:
            settings.node_certificate_ttl_s = duration_s(self.cert_expiry)
        if self.cert_grace:
            settings.node_certificate_grace_s = duration_s(self.cert_grace)
        return settings
