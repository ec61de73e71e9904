"""Creates a node's state directory, identity and keys, and rolls back on failure."""

import contextlib
import errno
import random
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field

from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.key_source import AnySource
from swarmpy.daemon.roles.backends import check_engine
from swarmpy.daemon.settings import Settings, is_member
from swarmpy.daemon.state_volumes import holds_only_volumes, remove_state
from swarmpy.errors import StorageFull, WrongState
from swarmpy.interfaces import Disk
from swarmpy.observe.port_holder import port_holder
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import FileCipher

FIRST_CERTIFICATE_TTL_S = 90 * 86400.0


@dataclass(frozen=True, slots=True)
class NewKeys:
    """The keys that encrypt a new node's files."""

    key: bytes = field(repr=False)
    seal: FileCipher
    to_keep: str = field(repr=False)


def check_preconditions(settings: Settings, disk: Disk) -> None:
    """Check that a new node can be created here, without changing anything."""
    if is_member(settings.state_dir):
        raise WrongState(
            f"this host is already in a swarm (state directory {settings.state_dir})",
            remedy="use another --state-dir; or run swarmpy leave, which stops the node's tasks "
            "and deletes its swarm state",
        )
    if disk.list_dir(settings.state_dir) and not holds_only_volumes(settings.state_dir):
        raise WrongState(
            f"{settings.state_dir} is not empty, and swarmpy leave would delete its contents",
            remedy="use a new or empty --state-dir",
        )
    kinds = [(port, socket.SOCK_STREAM) for port in settings.tcp_ports]
    for port, kind in (*kinds, (settings.gossip_port, socket.SOCK_DGRAM)):
        family = socket.AF_INET6 if ":" in settings.listen_address else socket.AF_INET
        with socket.socket(family, kind) as probe:
            if kind == socket.SOCK_STREAM:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((settings.listen_address, port))
            except OSError as error:
                reason = error.strerror
                if error.errno == errno.EADDRINUSE:
                    holder = port_holder(port, "tcp" if kind == socket.SOCK_STREAM else "udp")
                    reason = f"it is in use by {holder}"
                raise WrongState(
                    f"cannot listen on {settings.listen_address}:{port}: {reason}",
                    remedy="stop the program that uses the port, or change --cluster-port, "
                    "--api-port or --gossip-port",
                ) from None
    check_engine(settings)
    if settings.data_plane != "auto":
        from swarmpy.daemon.roles.data_plane import select_data_plane  # noqa: PLC0415

        select_data_plane(settings)


def first_identity(
    authority: Authority, cluster_id: str, node_id: str, now_s: float
) -> NodeIdentity:
    """Return a manager identity that is signed locally with the swarm's CA."""
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = authority.sign(
        csr_pem,
        node_id=node_id,
        role=NODE_ROLE_MANAGER,
        cluster_id=cluster_id,
        ttl_s=FIRST_CERTIFICATE_TTL_S,
        now_s=now_s,
    )
    return NodeIdentity.read(certificate_pem, key_pem, authority.ca_certificate_pem)


def new_keys(
    settings: Settings,
    disk: Disk,
    identity: NodeIdentity,
    source: AnySource,
    undo: contextlib.ExitStack,
) -> NewKeys:
    """Create the node key and the key file."""
    rng = random.SystemRandom()
    node_key = source.create(rng)
    undo.callback(source.delete)
    files = KeyFiles(disk, settings.state_dir, identity.node_id, identity.cluster_id, rng)
    seal = FileCipher(files.create(source, node_key), identity.node_id, rng)
    return NewKeys(node_key.key, seal, node_key.to_keep)


@contextlib.contextmanager
def create_state_dir(settings: Settings, disk: Disk) -> Iterator[contextlib.ExitStack]:
    """Create the state directory. If the block fails, remove it and run the yielded undo stack."""
    with contextlib.ExitStack() as undo:
        undo.callback(remove_state, settings.state_dir)
        with _writing(settings):
            disk.make_dir(settings.state_dir)
            yield undo
        undo.pop_all()


@contextlib.contextmanager
def _writing(settings: Settings) -> Iterator[None]:
    """Convert an OSError from writing the state directory into WrongState or StorageFull."""
    try:
        yield
    except OSError as error:
        message = f"cannot write {settings.state_dir}: {error.strerror}"
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise StorageFull(message, remedy="free some disk space, then try again") from error
        raise WrongState(message, remedy="use another --state-dir, or run as root") from error
