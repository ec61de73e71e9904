"""Removes the local manager from the quorum before it leaves the swarm."""

import asyncio
from contextlib import suppress

from swarmpy import SyncClient
from swarmpy.cli.machine.inventory import node_name, wait_until
from swarmpy.client.transport.identity import read_stored_identity
from swarmpy.core.findings.catalogue.nodes import NODE_NEEDED_FOR_QUORUM
from swarmpy.daemon.bootstrap import stored_settings
from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.diagnostics.readiness import wait_until_ready
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable, WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.rpc.call_warnings import warn
from swarmpy.rpc.grpc_transport import is_listening

ELECTION_S = 6.0
DEMOTION_S = 60.0
CLONE_REASONS = (Reason.SESSION_REFUSED, Reason.ADDRESS_CHANGED)
"""A copy of a manager's host must not demote the original."""


def demotable_node(settings: Settings) -> Node | None:
    """Return the local node if it reaches a leader and is not the only manager."""
    with suppress(SwarmPyError, OSError):  # which includes TimeoutError
        status = is_listening(settings.socket_path) and wait_until_ready(settings, ELECTION_S)
        if status and not any(one.reason in CLONE_REASONS for one in status.conditions):
            own_id = read_stored_identity(settings.state_dir).node_id
            with SyncClient.connect(f"unix://{settings.socket_path}") as client:
                nodes = client.run(asyncio.wait_for(client.client.nodes(), ELECTION_S)).nodes
            if any(one.HasField("manager") and one.id != own_id for one in nodes):
                addresses = "", stored_settings(settings).advertise_address
                here = (one for one in nodes if one.status.address in addresses)
                return next((one for one in here if one.id == own_id), None)
    return None


def demote(settings: Settings, node: Node) -> None:
    """Wait for a worker's certificate, which the node gets once it has no vote. Raises TimedOut."""
    try:
        with SyncClient.connect(f"unix://{settings.socket_path}") as client:
            client.update_node(node.id, role=NODE_ROLE_WORKER)
    except Unavailable, TimedOut:  # the demotion itself can also end the connection
        if demotable_node(settings) is None:
            return
    except WrongState:  # too few of the others are up
        warn(NODE_NEEDED_FOR_QUORUM(node_name(node)))
        return
    late = TimedOut(
        "this manager has not been demoted yet, so it has not left",
        remedy="try again; to leave even if that costs the quorum, run swarmpy stop first",
    )
    state_dir = settings.state_dir
    wait_until(lambda: read_stored_identity(state_dir).role == NODE_ROLE_WORKER, DEMOTION_S, late)
