"""The node configuration file, `config.yaml`, which overrides the settings of `init` and `join`.

config_keys.py defines its keys. The daemon applies the file when it starts and saves the result in
`node.json`. Other commands therefore see the settings that the daemon runs with, and keep working
while the file has errors. A daemon that finds errors starts with `node.json` as it is.
"""

import errno
import socket
from pathlib import Path

from swarmpy.daemon.config_keys import setting_names, with_overrides
from swarmpy.daemon.diagnostics.local_faults import invalid_configuration
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings, save
from swarmpy.errors import InvalidInput, StorageFull, SwarmPyError, WrongState
from swarmpy.interfaces import Disk
from swarmpy.observe.port_holder import port_holder
from swarmpy.pb.objects_pb2 import NodeFault


def config_file(state_dir: Path) -> Path:
    return state_dir / "config.yaml"


def configured(settings: Settings, path: Path | None = None) -> Settings:
    """Return the settings that the node will have after its next start.

    `path` is read instead of the node's own file.

    Raises:
        InvalidInput: the file has errors; each is reported with its position.
    """
    if path is None:
        path = config_file(settings.state_dir)
        if not path.exists() and not path.is_symlink():
            if (misnamed := path.with_suffix(".yml")).exists():
                raise InvalidInput(f"{misnamed} is not read", remedy=f"rename it to {path.name}")
            return _without_file(settings)
    from swarmpy.daemon.config_reader import read_config  # noqa: PLC0415  most nodes need no YAML

    return read_config(path, settings)


def _without_file(settings: Settings) -> Settings:
    return with_overrides(settings, {}).checked() if settings.overridden else settings


def check(settings: Settings, path: Path | None = None) -> Settings:
    """Return `configured(settings, path)` if the node can start with it. The daemon may be running.

    Raises:
        InvalidInput: the file has errors.
        WrongState: a changed port or data plane is not available.
    """
    changed = configured(settings, path)
    ports = [name for name in setting_names() if name.endswith("_port")]
    own = {0, *(getattr(settings, name) for name in ports)}
    for name in ports:
        if (port := getattr(changed, name)) not in own:
            _check_port(name, port, changed)
    if changed.data_plane not in {"auto", settings.data_plane}:
        from swarmpy.daemon.roles.data_plane import select_data_plane  # noqa: PLC0415  slow import

        select_data_plane(changed)
    return changed


def _check_port(name: str, port: int, settings: Settings) -> None:
    address = settings.listen_address
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError as error:
            if error.errno not in {errno.EADDRINUSE, errno.EACCES}:
                return  # the node itself reports a lost address
            in_use = error.errno == errno.EADDRINUSE
            reason = f"it is in use by {port_holder(port, 'tcp')}" if in_use else error.strerror
            raise WrongState(
                f"cannot change {name} to {port}: {reason}",
                remedy=f"choose another port in {config_file(settings.state_dir)}",
            ) from None


def apply(settings: Settings, disk: Disk) -> Settings:
    """Apply the file to a node that is about to start, and return its new settings.

    The caller holds the lock of the state directory, and runs no event loop on this thread.

    Raises:
        InvalidInput, WrongState: as `check`; nothing has changed.
        StorageFull: the new settings cannot be saved.
    """
    changed = check(settings)
    if changed == settings:
        return settings
    known = KnownManagers(disk, settings.state_dir)
    moved = {settings.api_address: changed.api_address}
    try:
        save(changed, disk)
        known.update_addresses([moved.get(address, address) for address in known.api_addresses()])
    except OSError as error:
        raise StorageFull(
            f"cannot save the settings of {config_file(settings.state_dir)}: {error.strerror}",
            remedy="free some disk space, or undo the change",
        ) from error
    return changed


def apply_or_keep(settings: Settings, disk: Disk) -> tuple[Settings, list[NodeFault]]:
    """Like `apply`, but return the last valid settings and a fault instead of raising."""
    try:
        return apply(settings, disk), []
    except SwarmPyError as error:
        return settings, [invalid_configuration(settings.state_dir, error)]
