"""The steps of `machine add --replace`, which gives a host the place of a lost node.

    leave ── install ── set outdated data aside ── join ── role, labels ── remove the node ── data

Each step follows from the state of the host and the swarm, so the command can be repeated. The
swarm remembers a removed node in `Cluster.former_nodes`, and its volumes keep its id.
"""

import json
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from swarmpy import SyncClient
from swarmpy.cli.commands.volume.snapshot_restore import describe_result
from swarmpy.cli.machine import inventory
from swarmpy.cli.machine.host import Host
from swarmpy.cli.output import render
from swarmpy.cli.output.volumes import warn_about_old_hosts
from swarmpy.client.transport.targets import SshAddress
from swarmpy.core.findings.catalogue.nodes import HOST_MATCHES_LOST_NODE
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.node import is_down, role_when_lost
from swarmpy.core.model.volumes import data_kind, describe
from swarmpy.core.storage.recovery.surviving_data import has_one_copy, may_set_aside
from swarmpy.core.storage.volumes.identity import mismatch
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Ambiguous, NotFound, SwarmPyError, TimedOut, WrongState
from swarmpy.pb.backups_pb2 import VolumeSnapshot
from swarmpy.pb.control_pb2 import ListVolumesResponse, VolumeSummary
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole
from swarmpy.rpc.call_warnings import warn
from swarmpy.security.certificates import Subject

HOST_COPIES = "/opt/swarmpy/current/bin/python -P -m swarmpy.daemon.storage.host_copies"
STEP_TIMEOUT_S = 120.0


def find_lost(text: str, members: Sequence[Node], former: Sequence[Node], host_id: str) -> Node:
    """Return the node that --replace names. `host_id` is the node that the host has now, or "".

    A member on the host itself is the result of an earlier run, or only has to be started.

    Raises:
        NotFound, Ambiguous: the text does not name one node.
        WrongState: the node is not down.
    """

    def named(nodes: Iterable[Node]) -> list[Node]:
        return [node for node in nodes if text in {node.id, node.description.hostname}]

    others = [node for node in named(members) if node.id != host_id]
    if len(others) > 1:
        raise Ambiguous(f"{len(others)} nodes are named {text}", remedy="give the node's ID")
    if not others and named(former):
        return named(former)[-1]
    found = others or named(members)
    if not found:
        raise NotFound(
            f"the swarm has no node {text!r}, and has not removed one recently",
            remedy="see swarmpy node ls; to add a new host, omit --replace",
        )
    if not is_down(found[0]):
        raise WrongState(
            f"node {text} is not down, so it cannot be replaced",
            remedy=f"add the new host without --replace, and run swarmpy machine rm {text}",
        )
    return found[0]


def has_current_copy(
    volume: Volume, lost: Node, identities: Mapping[str, str], moved: Collection[str] = ()
) -> bool:
    """Return whether a host with these copies has the data that a volume is to continue with.

    `moved` has the ids of the volumes for which `has_moved_away` is true.
    """
    if volume.restore.id and (volume.id in moved or not _may_end_restore(volume)):
        return False
    return _has_lost_nodes_copy(volume, lost, identities)


def _has_lost_nodes_copy(volume: Volume, lost: Node, identities: Mapping[str, str]) -> bool:
    if owner_id(volume) != lost.id or volume.id not in identities:
        return False
    return not mismatch(volume.identity, identities[volume.id])


def has_moved_away(volume: Volume, lost: Node, snapshots: Iterable[VolumeSnapshot]) -> bool:
    """Return whether the backup being restored shows a move that the recovered state lacks."""
    known_ms = max(volume.backup.snapshot_at_ms, volume.confirmed_at_ms)
    return any(
        one.at_ms == volume.restore.snapshot_at_ms
        and one.at_ms > known_ms
        and one.hostname != lost.description.hostname
        for one in snapshots
    )


def _may_end_restore(volume: Volume) -> bool:
    """Return whether a pending restore only stands in for the lost host's data.

    That is one which a recovery began without --at, and which has written nothing.
    """
    restore = volume.restore
    return restore.is_automatic and not restore.not_after_ms and not restore.is_committing


def outdated_copies(
    volumes: Sequence[Volume],
    lost: Node,
    identities: Mapping[str, str],
    moved: Collection[str] = (),
) -> list[Volume]:
    """Return the volumes whose copy the host has to set aside before it joins."""
    current = [volume for volume in volumes if has_current_copy(volume, lost, identities, moved)]

    def is_outdated(volume: Volume) -> bool:
        if volume.id not in identities or volume in current:
            return False
        if volume.restore.id and _has_lost_nodes_copy(volume, lost, identities):
            # A recovery does not overwrite data, so the copy has to make room for its snapshot.
            return volume.restore.is_automatic and bool(volume.restore.snapshot_at_ms)
        if owner_id(volume) == lost.id:
            return bool(volume.backup.snapshot_id or volume.standby.snapshot.id)
        if volume.missing:
            return False  # an operator may yet choose this copy
        # After a failover, the leader sets the copy aside, and lists it until it is pruned.
        return not any(one.node_id == lost.id and not one.path for one in volume.standby.diverged)

    return [row for row in volumes if is_outdated(row) and may_set_aside(row, current)]


def warn_if_lost_node_matches(client: SyncClient, address: SshAddress, node_id: str) -> None:
    """Warn if a host that was added has the name or address of a node that the swarm waits for."""
    new = client.node(node_id)
    owners = {owner_id(volume) for volume in _volumes(client)}
    down = filter(is_down, client.nodes().nodes)
    removed = (node for node in client.cluster().former_nodes if node.id in owners)
    for lost in (*down, *removed):
        name = inventory.node_name(lost)
        if name == inventory.node_name(new) or lost.status.address == new.status.address:
            target = str(address).removeprefix("ssh://")
            command = ["swarmpy", "machine", "add", "--replace", name, target]
            warn(HOST_MATCHES_LOST_NODE(name, command=shlex.join(command)))


class Replacement:
    def __init__(self, client: SyncClient, host: Host, text: str, found: Subject | None) -> None:
        """`found` is the node that the host has. Raises as `find_lost`, and changes nothing."""
        self._client = client
        self._host = host
        host_id = found.node_id if found else ""
        members = client.nodes().nodes
        self.lost = find_lost(text, members, client.cluster().former_nodes, host_id)
        self.name = inventory.node_name(self.lost)
        self.must_leave = host_id == self.lost.id and all(one.id != host_id for one in members)
        """Whether the host still has the state of the node, which the swarm has removed."""
        self._is_same_host = host_id == self.lost.id or self._has_name_or_address()
        self._identities: dict[str, str] = {}
        self._moved: set[str] = set()

    def prepare_data(self, node_id: str = "") -> None:
        """Find the host's copies, and set the outdated ones aside. `node_id` is its new node.

        Raises:
            WrongState: it is not known whether the files at a host path are current.
        """
        volumes = _volumes(self._client)
        self._identities = json.loads(self._on_host("find", volumes) or "{}")
        self._moved = {volume.id for volume in volumes if self._has_moved_away(volume)}
        for volume in volumes:
            is_there = self._has_current_copy(volume)
            if is_there and data_kind(volume).is_host_path and not self._is_same_host:
                path = volume.host_path.path
                raise WrongState(
                    f"{self._host.address.host} has {path}, but not the name or address of "
                    f"{self.name}, so those files may be outdated",
                    remedy="move them away, and repeat this command; to use them, add the host "
                    f"without --replace, and run swarmpy volume reattach {shlex.quote(path)} NODE",
                )
        own = [row for row in volumes if owner_id(row) == node_id]
        outdated = [
            row
            for row in outdated_copies(volumes, self.lost, self._identities, self._moved)
            if row not in own and may_set_aside(row, own)
            if all(copy.node_id != node_id for copy in row.copies)  # a move manages those
        ]
        self._on_host("set-aside", outdated)

    def _has_current_copy(self, volume: Volume) -> bool:
        return has_current_copy(volume, self.lost, self._identities, self._moved)

    def _has_moved_away(self, volume: Volume) -> bool:
        """Raises SwarmPyError if that needs the volume's backups, and they cannot be listed."""
        if volume.restore.snapshot_at_ms <= volume.backup.snapshot_at_ms:
            return False
        if volume.id not in self._identities:
            return False
        listing = self._client.volume_snapshots(volume.id, volume.restore.repository)
        return has_moved_away(volume, self.lost, listing.snapshots)

    def take_place(self, node_id: str, role: NodeRole.ValueType | None) -> NodeRole.ValueType:
        """Give the new node the role, labels and taints of the lost one, and remove that."""
        client, lost = self._client, self.lost
        was_manager = NODE_ROLE_MANAGER in {role_when_lost(lost), client.node(node_id).spec.role}
        role = role or (NODE_ROLE_MANAGER if was_manager else NODE_ROLE_WORKER)
        self._host.report(f"Taking the place of {self.name}")
        client.taint_node(node_id, add=lost.spec.taints)
        client.update_node(node_id, role=role, labels_add=lost.spec.labels)
        if any(node.id == lost.id for node in client.nodes().nodes):
            client.update_node(lost.id, role=NODE_ROLE_WORKER)
            late = TimedOut(f"{self.name} is still a manager", remedy="repeat this command")
            inventory.wait_until(
                lambda: not client.node(lost.id).HasField("manager"), STEP_TIMEOUT_S, late
            )
            client.remove_node(lost.id)
        inventory.forget(lost.id)
        if not self._is_same_host:
            warn_about_old_hosts(f"the former host of {self.name}")
        return role

    def recover_data(self, node_id: str) -> None:
        """Give each volume of the lost node its newest data. Raises WrongState if one has none."""
        problems = []
        for listed in sorted(_volumes(self._client), key=self._order):
            volume = self._client.volume(listed.id).volume  # a failover moves several at once
            if owner_id(volume) != self.lost.id or volume.anonymous.optional:
                continue
            if data_kind(volume).is_host_path and not volume.host_path.users:
                continue
            try:
                render.echo(self._recover(volume, node_id))
            except SwarmPyError as error:
                problems.append(f"{describe(volume)}: {error.message}")
        if problems:
            raise WrongState(
                f"the host has replaced {self.name}, but data is not back:\n" + "\n".join(problems),
                remedy="swarmpy status shows the choices",
            )

    def _order(self, volume: Volume) -> int:
        """A restore follows the data that is back. A failover needs its tasks' other data back."""
        if self._has_current_copy(volume):
            return 0
        return 2 if _prefers_standby(volume) else 1

    def _restore_node(self, volume: Volume) -> str:
        """Return the node to which other data of the same services will fail over, or ""."""
        users = set(self._client.volume(volume.id).users)
        for other in self._client.volumes():
            will_fail_over = owner_id(other.volume) == self.lost.id and _prefers_standby(
                other.volume
            )
            if will_fail_over and users.intersection(other.users):
                return other.volume.standby.node_id
        return ""

    def _recover(self, volume: Volume, node_id: str) -> str:
        client = self._client
        if self._has_current_copy(volume):
            if volume.restore.id:
                self._end_restore(volume)
            self._reattach(volume, node_id)
            return f"✔ kept the host's data of {describe(volume)}"
        if volume.restore.id:
            return self._await_restore(volume)
        if _prefers_standby(volume):
            move = client.failover_volume(volume.id, force=True, wait=False)
            # Its tasks may wait for other data, so they are not awaited.
            for state in client.follow_volume_move(move):
                if state.switched_at_ms:
                    break
            taken = format_utc_time(volume.standby.snapshot.taken_at_ms)
            return f"✔ {describe(volume)} has failed over to its standby copy of {taken}"
        if not volume.backup.snapshot_id:
            raise NotFound("the host does not have it, and it has no standby copy or backup")
        self._host.report(f"Restoring {describe(volume)}")
        node = self._restore_node(volume)
        restored = client.restore_snapshot(volume.id, volume.backup.repository, node=node)
        return describe_result(restored)

    def _end_restore(self, volume: Volume) -> None:
        """Cancel a restore, and wait until its last attempt has released the volume."""
        client = self._client
        client.cancel_volume_restore(volume.id)
        late = TimedOut("its cancelled restore has not ended")
        inventory.wait_until(
            lambda: not client.volume(volume.id).volume.HasField("hold"), STEP_TIMEOUT_S, late
        )

    def _await_restore(self, volume: Volume) -> str:
        """Wait for a pending restore, which may have lacked only this node."""
        client = self._client
        self._host.report(f"Restoring {describe(volume)}")
        with suppress(TimedOut):
            inventory.wait_until(
                lambda: not client.volume(volume.id).volume.restore.id, STEP_TIMEOUT_S, TimedOut("")
            )
        row = client.volume(volume.id).volume
        if row.restore.id:
            raise WrongState(row.restore.error or "its restore has not finished")
        if row.last_restore.error:
            raise WrongState(row.last_restore.error)
        return describe_result(row)

    def _reattach(self, volume: Volume, node_id: str) -> None:
        def is_reported() -> bool:
            row = self._client.volume(volume.id).volume
            return node_id in (*row.node_ids, *row.candidate_node_ids)

        if not (data_kind(volume).is_host_path or data_kind(volume).is_anonymous):
            late = TimedOut("the new node does not report it")
            inventory.wait_until(is_reported, STEP_TIMEOUT_S, late)
        self._client.reattach_volume(volume.id, node_id)

    def _has_name_or_address(self) -> bool:
        if inventory.recorded_machines().get(self.lost.id) == str(self._host.address):
            return True
        words = self._host.run("uname -n; hostname -I 2>/dev/null || true").split()
        return not {self.name, self.lost.status.address}.isdisjoint(words)

    def _on_host(self, action: str, volumes: Sequence[Volume]) -> str:
        if not volumes:
            return ""
        listing = ListVolumesResponse(volumes=[VolumeSummary(volume=row) for row in volumes])
        data = listing.SerializeToString()
        return self._host.run(f"{HOST_COPIES} {action}", lambda pipe: pipe.write(data))


def _prefers_standby(volume: Volume) -> bool:
    """Return whether the standby copy has the newest files. A command's output has none."""
    snapshot = volume.standby.snapshot
    is_newest = snapshot.taken_at_ms >= volume.backup.snapshot_at_ms
    return bool(snapshot.id) and (is_newest or volume.spec.backup.HasField("command"))


def _volumes(client: SyncClient) -> list[Volume]:
    rows = (item.volume for item in client.volumes(host_paths=True))
    return [row for row in rows if has_one_copy(row) and row.node_ids]
