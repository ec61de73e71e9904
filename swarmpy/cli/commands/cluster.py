"""`swarmpy cluster`: inspects and updates swarm-wide settings."""

import json
from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.acme_dns import AcmeDnsFlags
from swarmpy.cli.flags.base import InspectFlags, StringList, empty_list, repeatable, with_flags
from swarmpy.cli.flags.cluster import ClusterFlags, positive_duration_s
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import group_app
from swarmpy.cli.local import unlock_key
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import plain
from swarmpy.core.auth.pod_security import LEVELS
from swarmpy.core.cluster.settings import canonical_range
from swarmpy.core.network.reserved_ports import RANGE_SYNTAX, parse_range
from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import ClusterSpec, ImageCleanupPolicy

app = group_app("Manage swarm settings.")


@app.command("inspect")
@with_flags
def inspect(flags: InspectFlags) -> None:
    """Display detailed information on the swarm. Private keys are never included."""
    with SyncClient.connect() as client:
        render.inspect(client.cluster(), flags.output)


@dataclass(frozen=True, slots=True)
class UpdateFlags(AcmeDnsFlags, ClusterFlags):
    """Settings that can be changed on a running swarm."""

    autolock: Annotated[
        bool | None,
        typer.Option(
            "--autolock/--no-autolock",
            help="Require swarmpy unlock after a manager restarts.",
            show_default=False,
        ),
    ] = None
    rebalance: Annotated[
        bool | None,
        typer.Option(
            "--rebalance/--no-rebalance",
            help="Move tasks automatically to spread services more evenly.",
            show_default=False,
        ),
    ] = None
    rebalance_moves: Annotated[
        int,
        typer.Option(
            min=1, help="Maximum number of concurrent moves in the swarm, with --rebalance."
        ),
    ] = 1
    share_host: Annotated[
        StringList,
        repeatable(
            "HOST",
            "Allow every namespace to route this host; '*' stands for routes without a host.",
        ),
    ] = empty_list()
    unshare_host: Annotated[StringList, repeatable("HOST", "Stop sharing this host.")] = (
        empty_list()
    )
    reserved_port: Annotated[
        StringList,
        repeatable(
            "PORT[-PORT][/PROTOCOL]",
            "Let only cluster administrators publish this port, like 22 and SwarmPy's own ports.",
        ),
    ] = empty_list()
    reserved_port_rm: Annotated[
        StringList, repeatable("PORT[-PORT][/PROTOCOL]", "Remove an entry of --reserved-port.")
    ] = empty_list()
    trusted_proxy: Annotated[
        StringList,
        repeatable(
            "CIDR",
            "Let the ingress take the client's address and scheme from the X-Forwarded-* headers "
            "of HTTP proxies in this range.",
        ),
    ] = empty_list()
    trusted_proxy_rm: Annotated[
        StringList, repeatable("CIDR", "Remove an entry of --trusted-proxy.")
    ] = empty_list()
    default_pod_security: Annotated[
        str,
        typer.Option(
            metavar="|".join(LEVELS),
            help="Pod Security Standard for accounts, in namespaces without an enforce label. "
            "Default: baseline.",
        ),
    ] = ""
    per_node_volumes: Annotated[
        bool | None,
        typer.Option(
            "--per-node-volumes/--no-per-node-volumes",
            help="Give volumes without a scope a separate copy on each node, as Docker Swarm does, "
            "instead of binding them to one node. A task can then start empty. Default: off.",
            show_default=False,
        ),
    ] = None
    store_secrets: Annotated[
        bool | None,
        typer.Option(
            "--store-secrets/--no-store-secrets",
            help="Let workers keep their secrets, TLS keys, registry logins and project files on "
            "disk, encrypted, so that they can start without a leader. Default: on in new swarms.",
            show_default=False,
        ),
    ] = None
    log_retention: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Keep the logs of removed containers for this long; 0 keeps none and deletes "
            "the retained ones. Default: 14d.",
        ),
    ] = ""
    image_cleanup: Annotated[
        bool | None,
        typer.Option(
            "--image-cleanup/--no-image-cleanup",
            help="Remove unused images that SwarmPy pulled. Default: on.",
            show_default=False,
        ),
    ] = None
    image_max_age: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Remove images that were not used for this long. Default: 7d."
        ),
    ] = ""
    image_disk_threshold: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=100,
            metavar="PERCENT",
            help="Remove younger unused images too from this disk usage on. Default: 80.",
        ),
    ] = None

    def cleanup_changes(self) -> dict[str, bool | float]:
        """Return the fields of the image clean-up policy that the flags set."""
        given = {
            "disabled": None if self.image_cleanup is None else not self.image_cleanup,
            "max_age_s": positive_duration_s(self.image_max_age, "--image-max-age")
            if self.image_max_age
            else None,
            "disk_threshold_percent": self.image_disk_threshold,
        }
        return {name: value for name, value in given.items() if value is not None}


@app.command(
    "update", cls=unsupported.command_with(unsupported.EXTERNAL_CA, *unsupported.SNAPSHOTS)
)
@with_flags
def update(flags: UpdateFlags) -> None:
    """Update the swarm."""
    settings = flags.cluster_settings()
    if flags.rebalance is not None:
        settings.rebalance.automatic = flags.rebalance
        settings.rebalance.moves_at_once = flags.rebalance_moves
    settings.default_pod_security = flags.default_pod_security
    if flags.per_node_volumes is not None:
        settings.per_node_volumes = flags.per_node_volumes
    if flags.store_secrets is not None:
        settings.store_secrets = flags.store_secrets
    if flags.store_secrets and flags.autolock:
        raise typer.BadParameter("--store-secrets cannot be combined with --autolock")
    if flags.log_retention:
        settings.log_retention_s = duration_s(flags.log_retention)
    if flags.cleanup_changes():
        settings.image_cleanup.SetInParent()
    changes = [field.name for field, _ in settings.ListFields()]
    lists = {
        "shared_hosts": flags.share_host or flags.unshare_host,
        "reserved_ports": flags.reserved_port or flags.reserved_port_rm,
        "trusted_proxies": flags.trusted_proxy or flags.trusted_proxy_rm,
    }
    changes += [name for name, entries in lists.items() if entries]
    if flags.autolock is None and not changes and not flags.changes_acme_dns:
        raise InvalidInput("nothing to change", remedy="swarmpy cluster update --help")
    with SyncClient.connect() as client:
        if changes or flags.changes_acme_dns:
            _update_settings(client, flags, settings, changes)
        if flags.autolock is not None:
            _set_autolock(client, autolock=flags.autolock)


def _update_settings(
    client: SyncClient, flags: UpdateFlags, settings: ClusterSpec, changes: list[str]
) -> None:
    """Complete the settings that depend on the current ones, apply all, and print them."""
    if "image_cleanup" in changes:
        settings.image_cleanup.CopyFrom(_cleanup_policy(client, flags.cleanup_changes()))
    shown = plain(settings)
    if "shared_hosts" in changes:
        shown["shared_hosts"] = _shared_hosts(client, flags)
        settings.shared_hosts.extend(shown["shared_hosts"] or [""])
    if "reserved_ports" in changes:
        shown["reserved_ports"] = _reserved_ports(client, flags)
        settings.reserved_ports.extend(shown["reserved_ports"] or [""])
    if "trusted_proxies" in changes:
        shown["trusted_proxies"] = _trusted_proxies(client, flags)
        settings.trusted_proxies.extend(shown["trusted_proxies"] or [""])
    dns = flags.acme_dns(client.cluster().acme_dns) if flags.changes_acme_dns else None
    cluster = client.update_cluster(
        settings, acme_dns=dns, acme_dns_approve_routes=flags.acme_dns_approve_routes
    )
    if dns is not None:
        render.echo(f"✔ acme_dns: {json.dumps(plain(cluster.acme_dns))}")
    for name in changes:
        render.echo(f"✔ {name}: {json.dumps(shown[name])}")


def _cleanup_policy(client: SyncClient, changes: dict[str, bool | float]) -> ImageCleanupPolicy:
    """Return the current policy with these fields changed."""
    policy = client.cluster().spec.image_cleanup
    for name, value in changes.items():
        setattr(policy, name, value)
    return policy


def _shared_hosts(client: SyncClient, flags: UpdateFlags) -> list[str]:
    """Return the hosts that are shared after the update. Raises InvalidInput."""
    added = [ascii_host(host).lower() for host in flags.share_host]
    removed = [ascii_host(host).lower() for host in flags.unshare_host]
    hosts = {*client.cluster().spec.shared_hosts, *added}
    if "" in hosts:
        raise InvalidInput("--share-host: the host is empty", remedy="give a host, or '*'")
    for host in removed:
        if host not in hosts:
            shared = ", ".join(sorted(hosts)) or "none"
            raise InvalidInput(
                f"--unshare-host: {host!r} is not shared", remedy=f"shared hosts: {shared}"
            )
    return sorted(hosts.difference(removed))


def _reserved_ports(client: SyncClient, flags: UpdateFlags) -> list[str]:
    """Return the setting after the update. Raises InvalidInput."""
    for text in flags.reserved_port:
        if parse_range(text) is None:
            raise InvalidInput(f"--reserved-port: invalid value {text!r}: expected {RANGE_SYNTAX}")
    entries = {*client.cluster().spec.reserved_ports, *flags.reserved_port}
    for text in flags.reserved_port_rm:
        if text not in entries:
            raise InvalidInput(
                f"--reserved-port-rm: the setting has no entry {text!r}",
                remedy=f"its entries: {', '.join(sorted(entries)) or 'none'}; port 22 and "
                "SwarmPy's own ports are always reserved",
            )
    return sorted(entries.difference(flags.reserved_port_rm))


def _trusted_proxies(client: SyncClient, flags: UpdateFlags) -> list[str]:
    """Return the setting after the update. Raises InvalidInput."""
    entries = {*client.cluster().spec.trusted_proxies, *map(canonical_range, flags.trusted_proxy)}
    if "" in entries:
        raise InvalidInput("--trusted-proxy: the range is empty", remedy="give a CIDR")
    for text in flags.trusted_proxy_rm:
        if canonical_range(text) not in entries:
            raise InvalidInput(
                f"--trusted-proxy-rm: the setting has no entry {text!r}",
                remedy=f"its entries: {', '.join(sorted(entries)) or 'none'}",
            )
    return sorted(entries.difference(map(canonical_range, flags.trusted_proxy_rm)))


def _set_autolock(client: SyncClient, *, autolock: bool) -> None:
    key = client.unlock_key()
    if not autolock:
        client.update_cluster(autolock=False)
        render.echo("✔ autolock is off: managers restart without an unlock key")
        return
    if key:
        render.echo("autolock is already on")
    else:
        with unlock_key.new_key() as key:
            client.update_cluster(autolock=True, unlock_key=key)
        render.echo("✔ autolock is on")
    unlock_key.show(key)
