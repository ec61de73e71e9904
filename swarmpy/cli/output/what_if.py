"""Prints what the loss of a node would cost: in full, or briefly for a command that stops it."""

import asyncio
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from swarmpy import SyncClient
from swarmpy.cli.output import render, time
from swarmpy.client.transport.identity import read_stored_identity
from swarmpy.core.findings.catalogue import nodes
from swarmpy.core.storage.protection import data_on
from swarmpy.errors import SwarmPyError
from swarmpy.pb.control_pb2 import VolumeSummary
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.pb.what_if_pb2 import DataCopy, LostData, NodeLoss
from swarmpy.rpc.call_warnings import warn

if TYPE_CHECKING:
    from swarmpy.daemon.settings import Settings

LOCAL_TIMEOUT_S: Final = 3.0
"""A node must be able to stop while the swarm has no leader."""
RECOVERIES_SHOWN: Final = 3
"""For further nodes, the problems name `node what-if`."""


def print_loss(loss: NodeLoss) -> None:
    outcome = "keeps its quorum" if loss.keeps_quorum else "loses its quorum, and replaces no task"
    render.echo(f"If {loss.node} is lost now, the swarm {outcome}.")
    for line in _loss_lines(loss):
        render.echo(line)


def recovery_lines(client: SyncClient, node_ids: Sequence[str]) -> list[str]:
    """Return the cost and the steps for nodes that are down or removed, if the user may ask."""
    lines = []
    for node_id in node_ids[:RECOVERIES_SHOWN]:
        with suppress(SwarmPyError):
            loss = client.node_what_if(node_id)
            if loss.keeps_quorum:  # otherwise its manager still votes, so the host is not lost
                lines += ["", f"If {loss.node} does not return:"]
                lines += (f"  {line}" for line in _loss_lines(loss) if line)
    return lines


def _loss_lines(loss: NodeLoss) -> Iterator[str]:
    replacement = [loss.replace_command] if loss.replace_command else []
    sections = {
        "Data": [line for data in loss.data for line in _data_lines(data, loss.at_ms)] or ["none"],
        "For data that no command returns": sorted({data.remedy for data in loss.data} - {""}),
        "Only copies": [f"{one.kind} {one.name}: {one.remedy}" for one in loss.only_copies],
        "Tasks that fit nowhere else": [
            f"{one.service} ({one.count}): {one.reason}" for one in loss.unplaceable
        ],
        _commands_title(loss): loss.commands,
        "To give its place to a new, reinstalled or returning host": replacement,
        "Notes": loss.notes,
    }
    for title, lines in sections.items():
        if lines:
            yield from ("", f"{title}:")
            yield from (f"  {line}" for line in lines)


def _commands_title(loss: NodeLoss) -> str:
    if not loss.keeps_quorum:
        return f"To recover if it is permanently lost, run on {loss.commands_host or 'a new host'}"
    wait = (
        f"wait for the automatic failover (after {loss.wait_s:g} s), then " if loss.wait_s else ""
    )
    return f"To recover if it is permanently lost, {wait}run"


def _data_lines(data: LostData, now_ms: int) -> list[str]:
    def describe(copy: DataCopy) -> str:
        age = time.format_duration((now_ms - copy.taken_at_ms) / 1000)
        what = "standby copy on" if copy.kind == "standby" else "backup in"
        return f"{what} {copy.where}, {age} old"

    used = next((copy for copy in data.copies if copy.is_usable), None)
    outcome = "no usable copy" if data.copies else "no copy"
    if used is not None:
        outcome = f"{data.recovery.replace('-', ' ')} from the {describe(used)}"
    return [
        f"{data.name} ({data.kind}; {', '.join(data.services) or 'unused'}): {outcome}",
        *(f"  not used: {describe(one)}: {one.obstacle}" for one in data.copies if one.obstacle),
    ]


def volumes_on(client: SyncClient, node: str) -> list[VolumeSummary]:
    """Return a node's volumes, and the directories that move like them."""
    found = client.volumes(node=node, host_paths=True)
    return [x for x in found if x.volume.host_path.movable or not x.volume.host_path.path]


def paths_only_on(client: SyncClient, node_id: str) -> list[str]:
    """Return the host paths that keep workloads on a node."""
    jobs = (Service(spec=item.cron_job.spec.job) for item in client.cron_jobs())
    rows = (item.volume for item in client.volumes(node=node_id, host_paths=True))
    used = (row for row in rows if row.host_path.users)
    found = data_on(node_id, used, (*client.services().services, *jobs))
    roots = tuple(f"{one.name}/" for one in found if one.row)
    return [
        x.name
        for x in found
        if not (x.row.host_path.movable if x.row else x.name.startswith(roots))
    ]


def report_loss(client: SyncClient, node: str, *, is_drain: bool) -> NodeLoss:
    """Say briefly what depends on a node. If the leader cannot tell, nothing is printed."""
    with suppress(SwarmPyError):
        _report(loss := client.node_what_if(node), is_drain=is_drain)
        return loss
    return NodeLoss()


def report_local_loss(settings: Settings, *, keeps_vote: bool = True) -> None:
    """Like `report_loss`, before the local node stops. Only a manager with a leader can tell."""
    with suppress(SwarmPyError, OSError):  # which includes TimeoutError
        identity = read_stored_identity(settings.state_dir)
        if identity.role == NODE_ROLE_MANAGER and settings.socket_path.exists():
            with SyncClient.connect(f"unix://{settings.socket_path}") as client:
                call = client.client.node_what_if(identity.node_id)
                _report(
                    client.run(asyncio.wait_for(call, LOCAL_TIMEOUT_S)), stops_manager=keeps_vote
                )


def _report(loss: NodeLoss, *, stops_manager: bool = False, is_drain: bool = False) -> None:
    node = loss.node
    if stops_manager and not loss.keeps_quorum and loss.commands_host:
        warn(nodes.NODE_NEEDED_FOR_QUORUM(node))
    unplaceable = (loss.drain if is_drain and loss.HasField("drain") else loss).unplaceable
    if unplaceable and (loss.keeps_quorum or not stops_manager):
        services = sorted({one.service for one in unplaceable})
        warn(nodes.NO_OTHER_NODE(*services))
    names = [data.name for data in loss.data if not data.copies]
    names += (f"{one.kind} {one.name}" for one in loss.only_copies if one.kind != "standby")
    if names:
        warn(
            nodes.ONLY_COPY_ON_NODE(*sorted(set(names)), node=node, argument_text=shlex.quote(node))
        )
