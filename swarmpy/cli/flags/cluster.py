"""Flags for swarm-wide settings, shared by `init` and `cluster update`."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, empty_list, parse_choice, repeatable
from swarmpy.cli.flags.parse import duration_s
from swarmpy.core.cluster.gossip_profile import PROFILES
from swarmpy.core.cluster.settings import HISTORY_MAX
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
        int | None, typer.Option(help="Number of terminated tasks to keep per slot.")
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
        if self.task_history_limit is not None and not 1 <= self.task_history_limit <= HISTORY_MAX:
            raise typer.BadParameter(
                f"the task history cannot be disabled or unlimited; use 1 to {HISTORY_MAX}",
                param_hint="--task-history-limit",
            )
        settings = ClusterSpec(
            gossip_profile=self.gossip_profile,
            address_pools=[
                pool.strip() for text in self.default_addr_pool for pool in text.split(",")
            ],
            task_history=self.task_history_limit or 0,
        )
        if self.strategy:
            settings.strategy = parse_choice(STRATEGIES, self.strategy, "--strategy")
        if self.dispatcher_heartbeat:
            settings.heartbeat_s = positive_duration_s(
                self.dispatcher_heartbeat, "--dispatcher-heartbeat"
            )
        if self.cert_expiry:
            settings.node_certificate_ttl_s = positive_duration_s(self.cert_expiry, "--cert-expiry")
        if self.cert_grace:
            settings.node_certificate_grace_s = duration_s(self.cert_grace)
        return settings


def positive_duration_s(text: str, option: str) -> float:
    """Parse a setting for which the spec cannot distinguish zero from unset."""
    if seconds := duration_s(text):
        return seconds
    raise typer.BadParameter("the duration cannot be zero; use a longer one", param_hint=option)
