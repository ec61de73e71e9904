"""What `status` says on each side of a recovery."""

import shlex
import socket

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.node import COPY_OF_SWARM
from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.settings import Settings, command_for
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.pb.recovery_pb2 import Recovery, RecoveryPeer


def superseded(recovery: Recovery, settings: Settings) -> NodeFault:
    add = _add_command(settings.hostname or socket.gethostname(), settings.advertise_address)
    override = command_for(settings.state_dir, "start", "--ignore-recovery")
    return NodeFault(
        reason=Reason.MANAGER_SUPERSEDED,
        cause=f"{_describe(recovery)} has replaced this node's swarm, so this node stops its "
        "tasks and keeps its data",
        remedy=f"add this host to the recovered swarm: {add}; or, to give up what was written "
        "there, run swarmpy leave --force on that swarm's hosts, and on an old manager: "
        f"{override}",
    )


def returned_and_stopped(peer: RecoveryPeer) -> NodeFault:
    return NodeFault(
        reason="SupersededManagerReturned",
        cause=f"{peer.hostname}, a node from before the recovery, has returned; it stops its tasks "
        "and keeps its data, which may have writes that this swarm lacks",
        remedy=f"add it again: {_add_command(peer.hostname, peer.host or 'HOST')}; or, if you need "
        "none of its data, turn it off",
    )


def returned_and_running(peer: RecoveryPeer) -> NodeFault:
    return _competing(f"{peer.hostname}, a manager from before the recovery, is running")


def other_recovery(recovery: Recovery) -> NodeFault:
    return _competing(f"another copy of this swarm runs since {_describe(recovery)}")


def running_copy(host: str) -> NodeFault:
    return NodeFault(
        reason=COPY_OF_SWARM,
        cause=f"the host at {host} runs a copy of this swarm, as after a restore; this swarm "
        "ignores it, but the copy runs the same services and jobs",
        remedy=f"if the copy is only a test, log in to {host} and run swarmpy leave --force there, "
        "and on no node of this swarm; that stops the copy's tasks and keeps its named volumes",
    )


def _competing(cause: str) -> NodeFault:
    return NodeFault(
        reason="CompetingRecoveries",
        cause=f"{cause}; both sides may write to their own copies of the data",
        remedy="choose one side, and run swarmpy leave --force on the hosts of the other, which "
        "stops their tasks and keeps their named volumes",
    )


def _describe(recovery: Recovery) -> str:
    manager = recovery.manager
    return (
        f"the recovery of {format_utc_time(recovery.at_ms)} on {manager.hostname} ({manager.host})"
    )


def _add_command(hostname: str, host: str) -> str:
    return f"swarmpy machine add --replace {shlex.quote(hostname)} USER@{host}"
