"""The local steps of `swarmpy init`, `join` and `leave`.

Steps whose errors the user must see run in the caller's process, before a daemon is started.
"""

import asyncio
import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.validation.stack import validate_cluster_settings
from swarmpy.daemon import config, systemd
from swarmpy.daemon.addresses import with_local_addresses, with_private_address
from swarmpy.daemon.bootstrap_state import BootstrapState
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.key_choice import DEFAULT_KEY_OPTIONS, KeyOptions, select_key_source
from swarmpy.daemon.keys.key_source import AnySource
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.leave_marker import LeaveMarker
from swarmpy.daemon.lifecycle import processes, stop_report
from swarmpy.daemon.lifecycle.startup_log import StartupLog, log_location
from swarmpy.daemon.new_node import check_preconditions, create_state_dir, first_identity, new_keys
from swarmpy.daemon.restore import spare_copies
from swarmpy.daemon.roles.backends import needs_overlays
from swarmpy.daemon.roles.listeners import listen
from swarmpy.daemon.settings import Settings, load, save
from swarmpy.daemon.state_volumes import remove_state
from swarmpy.daemon.supervise import log_file, pid_file
from swarmpy.errors import SwarmPyError, TimedOut, WrongState
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.rpc.join_client import join
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity, StoredIdentity
from swarmpy.security.operator_keys import UNLOCK_KEY
from swarmpy.store.ids import IdSource

START_TIMEOUT_S = 120.0
SAFE_PATH = {"PYTHONSAFEPATH": "1"}
"""Keeps `python -m` from running a checkout in the working directory instead of this version."""


@dataclass(frozen=True, slots=True)
class PreparedNode:
    """A node whose state directory is ready, so that it can be started."""

    settings: Settings
    key_to_keep: str = field(default="", repr=False)
    """If set, a key that the operator must save, because the node needs it after a reboot."""
    connect_error: str = ""
    """Why the manager could not connect to the gossip port of a node that has joined."""
    is_second_manager: bool = False


def prepare_first(
    settings: Settings,
    key_options: KeyOptions = DEFAULT_KEY_OPTIONS,
    *,
    autolock: bool = False,
    cluster_spec: ClusterSpec | None = None,
) -> PreparedNode:
    """Prepare this host as the first manager of a new swarm with the given cluster settings.

    Raises:
        WrongState: the host is already in a swarm, a port is in use, or the state directory is not
            empty or not writable.
        EngineUnavailable: the node needs a Docker Engine, and none is reachable.
        InvalidInput: the key source or a setting is invalid.
    """
    settings = with_local_addresses(settings.checked())
    cluster_spec = cluster_spec or ClusterSpec()
    validate_cluster_settings(cluster_spec)
    _key_source(
        settings, key_options, "placeholder"
    )  # validate the key source before writing anything
    disk = LocalDisk()
    check_preconditions(settings, disk)
    rng, clock = random.SystemRandom(), SystemClock()
    ids = IdSource(rng)
    cluster_id = ids.new_id()
    unlock_key = UNLOCK_KEY.create(rng) if autolock else b""
    authority = Authority.create(cluster_id, clock.now())
    bootstrap_state = BootstrapState(cluster_id, authority, unlock_key, cluster_spec)
    identity = first_identity(bootstrap_state.authority, cluster_id, ids.new_id(), clock.now())
    source = _key_source(settings, key_options, identity.node_id)
    with create_state_dir(settings, disk) as undo:
        keys = new_keys(settings, disk, identity, source, undo)
        bootstrap_state.save(disk, settings.state_dir, keys.seal)
        identity.save(disk, settings.state_dir, keys.seal)
        save(settings, disk)
    return PreparedNode(settings, keys.to_keep)


def prepare_joining(
    settings: Settings, address: str, token: str, key_options: KeyOptions = DEFAULT_KEY_OPTIONS
) -> PreparedNode:
    """Get a certificate from the swarm at `address` and prepare the node, without starting it.

    Raises:
        WrongState: as `prepare_first`.
        InvalidInput: the key source is invalid.
        TokenRefused, Unavailable, InvalidInput: as `swarmpy.rpc.join_client.join`.
    """
    settings = with_local_addresses(settings.checked())
    _key_source(
        settings, key_options, "placeholder"
    )  # validate the key source before using up the token
    disk = LocalDisk()
    check_preconditions(settings, disk)
    private = with_private_address(settings).private_address if needs_overlays(settings) else ""
    nat = (settings.advertise_address if private and not settings.data_address else "", private)
    key_pem, csr_pem = new_key_and_csr()
    now_ms = int(SystemClock().now() * 1000)
    with (
        listen(settings.listen_address, settings.gossip_port),  # the manager connects back
        create_state_dir(settings, disk) as undo,
    ):
        response = asyncio.run(
            join(address, token, csr_pem, now_ms, settings.gossip_address, nat=nat)
        )
        identity = NodeIdentity.read(response.certificate_pem, key_pem, response.ca_certificate_pem)
        source = _key_source(settings, key_options, identity.node_id)
        keys = new_keys(settings, disk, identity, source, undo)
        KnownManagers(disk, settings.state_dir).record_join(address, response)
        identity.save(disk, settings.state_dir, keys.seal)
        save(settings, disk)
    return PreparedNode(settings, keys.to_keep, response.connect_error, len(response.members) == 1)


def start(
    settings: Settings, environment: Mapping[str, str] = os.environ, *, restart: bool = False
) -> None:
    """Start the daemon of a prepared node and wait until it responds.

    With `restart`, a running systemd unit is restarted.

    Raises:
        TimedOut: the daemon exited or does not respond; the message gives the reason.
        WrongState: the unit cannot be installed.
    """
    config.check(settings)
    startup_log = StartupLog(settings.state_dir)
    if systemd.is_available():
        systemd.install(settings, environment)
        try:
            systemd.start(settings.state_dir, restart=restart)
        except WrongState:
            startup_log.raise_if_exited()
            raise
    else:
        with log_file(settings.state_dir).open("ab") as log:
            subprocess.Popen(
                [sys.executable, "-m", "swarmpy.daemon.supervise", str(settings.state_dir)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**environment, **SAFE_PATH},
                start_new_session=True,
            )
    _wait_for_socket(settings, startup_log)


def run_foreground(settings: Settings) -> None:
    """Replace this process with the daemon of a prepared node."""
    argv = [sys.executable, "-m", "swarmpy.daemon", str(settings.state_dir)]
    os.execve(sys.executable, argv, {**os.environ, **SAFE_PATH})


def stored_settings(settings: Settings) -> Settings:
    """Repair the node in `settings.state_dir`, and return its settings. Raises WrongState."""
    for path in spare_copies.repair(settings.state_dir):
        sys.stderr.write(f"warning: {path} was damaged or missing; its spare copy replaces it\n")
    return load(settings.state_dir, LocalDisk())


def leave(settings: Settings, echo: Callable[[str], None], warn: Callable[[str], None]) -> None:
    """`swarmpy leave`: stop the daemon, which notifies its peers, and remove all tasks and state.

    `echo` and `warn` are told what became of the node's standby volumes.

    Raises:
        WrongState: this host is not in a swarm.
        TimedOut: the daemon did not stop.
    """
    settings = load(settings.state_dir, LocalDisk())
    with contextlib.suppress(OSError):  # if the disk is full, peers detect a failure instead
        LeaveMarker(LocalDisk(), settings.state_dir).create()
    with stop_report.printed(settings.state_dir, echo, warn, is_leaving=True):
        stop(settings)
        stop_foreground(settings)
    systemd.remove(settings.state_dir)
    wipe = [sys.executable, "-m", "swarmpy.daemon.wipe", str(settings.state_dir)]
    subprocess.run(wipe, check=False, env={**os.environ, **SAFE_PATH})
    _delete_node_key(settings)
    remove_state(settings.state_dir)


def stop(settings: Settings) -> None:
    """Stop a daemon that systemd or the supervisor runs. Its tasks, state and unit stay.

    Raises:
        TimedOut, WrongState: it does not stop.
    """
    systemd.stop(settings.state_dir)
    _terminate(running_pid(settings.state_dir))
    if processes.listening_pid(settings.socket_path) is None:  # none runs in the foreground
        processes.stop_traffic(settings.state_dir)


def stop_foreground(settings: Settings) -> None:
    """Stop a daemon that runs without a supervisor. Raises TimedOut."""
    _terminate(processes.listening_pid(settings.socket_path))
    processes.stop_traffic(settings.state_dir)


def _terminate(pid: int | None) -> None:
    if pid is not None:
        processes.send_signal(pid, signal.SIGTERM)
        processes.wait_for_exit(pid)


def running_pid(state_dir: Path) -> int | None:
    """Return the supervisor's process id while it runs."""
    try:
        pid = int(pid_file(state_dir).read_text())
    except FileNotFoundError, ValueError:  # it cannot be written on a full disk
        return processes.find_supervisor(state_dir)
    return pid if processes.is_daemon(pid) else None


def _key_source(settings: Settings, key_options: KeyOptions, node_id: str) -> AnySource:
    return select_key_source(key_options, node_id, settings.state_dir)


def _delete_node_key(settings: Settings) -> None:
    """Delete the node key from its key source."""
    disk = LocalDisk()
    try:
        identity = StoredIdentity.load(disk, settings.state_dir)
        if identity is not None:
            KeyFiles(
                disk,
                settings.state_dir,
                identity.node_id,
                identity.cluster_id,
                random.SystemRandom(),
            ).source().delete()
    except (SwarmPyError, OSError) as error:
        sys.stderr.write(f"warning: cannot remove the node key: {error}\n")


def _wait_for_socket(settings: Settings, startup_log: StartupLog) -> None:
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        if is_listening(settings.socket_path):
            return
        startup_log.raise_if_exited()
        time.sleep(0.05)
    raise TimedOut(
        "the daemon is not responding: " + " | ".join(startup_log.lines()[-5:]),
        remedy=f"check {log_location(settings.state_dir)} or run swarmpy doctor",
    )
