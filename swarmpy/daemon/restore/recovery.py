"""Changes the state directory of an existing node: new addresses, or a new certificate.

The node id, its keys, the Raft log and the volumes are never touched.
"""

import asyncio
import contextlib
import ipaddress
import random
import time
from collections.abc import Iterator, Sequence

from swarmpy.agent.offline.files import FILE_NAME
from swarmpy.daemon import bootstrap
from swarmpy.daemon.keys.data_key_file import KeyFiles, KeyPrompt
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings, save
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.errors import InvalidInput, StorageFull, WrongState
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc import join_client
from swarmpy.rpc.address import join_address, split_address
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.security.node_identity import NodeIdentity, StoredIdentity


def is_running(settings: Settings) -> bool:
    """Return whether the daemon runs, however it was started."""
    return (
        is_listening(settings.socket_path) or bootstrap.running_pid(settings.state_dir) is not None
    )


def with_port(address: str, default_port: int) -> str:
    """Return "host:port" for a HOST[:PORT] argument. Raises InvalidInput."""
    with contextlib.suppress(ValueError):
        return join_address(str(ipaddress.ip_address(address.strip("[]"))), default_port)
    if ":" not in address:
        address = f"{address}:{default_port}"
    host, port = split_address(address)
    if not port:
        raise InvalidInput(f"{address}: the port must be 1 to 65535", remedy="correct the port")
    return join_address(host, port)


def reconfigure(before: Settings, after: Settings, managers: Sequence[str]) -> None:
    """Store new settings of a stopped node, and API addresses at which to look for managers.

    Raises:
        WrongState: the daemon runs; nothing has changed.
        StorageFull: the state directory cannot be written.
    """
    disk = LocalDisk()
    with lock_state_dir(before.state_dir), writing(before):
        known = KnownManagers(disk, before.state_dir)
        moved = {before.api_address: after.api_address}
        addresses = [*managers, *(moved.get(address, address) for address in known.api_addresses())]
        known.update_addresses(list(dict.fromkeys(addresses)))
        save(after, disk)


def _identity_of(settings: Settings) -> StoredIdentity:
    """Return the node's identity. Raises WrongState or StorageCorrupt if it has none."""
    identity = StoredIdentity.load(LocalDisk(), settings.state_dir)
    if identity is None:
        raise WrongState(
            f"{settings.state_dir} contains no certificate",
            remedy="restore the file from a copy; or delete the node's swarm state with swarmpy "
            "leave --force and join again, which for the only manager needs a swarmpy backup",
        )
    return identity


def rejoin(settings: Settings, address: str, token: str, prompt: KeyPrompt) -> NodeIdentity:
    """`swarmpy rejoin`: store a new certificate from the manager at `address`, and return it.

    A running daemon whose certificate is invalid picks up the new one by itself. `prompt` is called
    if the user has to enter the node key, which encrypts the TLS key.

    Raises:
        SwarmPyError: as `join_client.rejoin`; nothing has changed.
        StorageFull: the state directory cannot be written.
    """
    disk, stored = LocalDisk(), _identity_of(settings)
    seal = None
    if stored.is_sealed:
        rng = random.SystemRandom()
        files = KeyFiles(disk, settings.state_dir, stored.node_id, stored.cluster_id, rng)
        _, seal = files.open_node(prompt)
    now_ms = int(time.time() * 1000)
    renewed, response = asyncio.run(join_client.rejoin(address, stored.open(seal), now_ms, token))
    with writing(settings):
        KnownManagers(disk, settings.state_dir).record_join(address, response)
        renewed.save(disk, settings.state_dir, seal)
        forget_assignments(settings)
    return renewed


def forget_assignments(settings: Settings) -> None:
    """Keep the agent from starting tasks that another history of the swarm assigned to it."""
    LocalDisk().remove(settings.state_dir / "agent" / FILE_NAME)


@contextlib.contextmanager
def writing(settings: Settings) -> Iterator[None]:
    """Convert an OSError from writing the state directory into StorageFull."""
    try:
        yield
    except OSError as error:
        raise StorageFull(
            f"cannot write {settings.state_dir}: {error.strerror}",
            remedy="free some space there, or run as root; then repeat the command",
        ) from error
