"""Contexts: named swarms that a user connects to, stored in `contexts.json`.

`address.selected_context` decides which one applies. It imports this module only if the user has
contexts.
"""

import asyncio
import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from swarmpy.client.transport.targets import (
    DEFAULT_CONTEXT,
    LocalSocket,
    Managers,
    SshManagers,
    contexts_file,
    is_root,
    resolve,
)
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError

if TYPE_CHECKING:
    from swarmpy.client.transport.connection import Connection

FORMAT_VERSION = 1
NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.+-]{0,254}")
FILE_MAX_BYTES = 16 << 20


@dataclass(frozen=True, slots=True)
class Context:
    """How to reach one swarm. The user sets the first four fields; the client learns the rest."""

    name: str
    host: str
    """An address in the syntax of SWARMPY_HOST."""
    identity: str = ""
    """The absolute path of the identity file, for managers at `host:port`."""
    description: str = ""
    cluster_id: str = ""
    """The swarm that issued the credential, or that was first reached over SSH. A host of another
    swarm is not used.
    """
    managers: tuple[str, ...] = ()
    """The addresses to try before `host`, starting with the one that responded last."""
    machines: dict[str, str] = field(default_factory=dict)
    """Node ID -> SSH address."""
    sign_in: str = ""
    """The cluster ports at which `swarmpy login` renews the identity, separated by commas."""

    @property
    def target(self) -> LocalSocket | Managers | SshManagers:
        """All known addresses, in the order in which they are tried. Raises InvalidInput."""
        configured = resolve(self.host)
        if isinstance(configured, LocalSocket):
            return configured
        return type(configured)(tuple(dict.fromkeys([*self.managers, *configured.targets])))

    def with_machine(self, node_id: str, address: str) -> Context:
        """Return a copy in which `address` belongs to this node, and to no earlier one."""
        others = {known: at for known, at in self.machines.items() if at != address}
        return replace(self, machines={**others, node_id: address})

    async def learn(self, connection: Connection) -> None:
        """Store the swarm's managers for later connections. It does not fail if it cannot."""
        nodes = await connection.discover_nodes()
        found = connection.manager_addresses(nodes) if nodes else self.managers
        learned = replace(self, managers=tuple(dict.fromkeys([connection.address, *found])))
        learned = replace(learned, cluster_id=connection.cluster_id or self.cluster_id)
        node_id = connection.connected_node_id(nodes)
        if node_id and node_id not in self.machines:
            learned = learned.with_machine(node_id, connection.address)
        if learned != self:
            await asyncio.to_thread(self._store_if_unchanged, learned)

    def _store_if_unchanged(self, learned: Context) -> None:
        with suppress(SwarmPyError), edit() as stored:  # the home directory may be read-only
            if stored.contexts.get(self.name) == self:
                stored.contexts[self.name] = learned


@dataclass(slots=True)
class Contexts:
    """The contents of the file."""

    current: str = DEFAULT_CONTEXT
    contexts: dict[str, Context] = field(default_factory=dict)

    def get(self, name: str) -> Context:
        """Return a stored context. Raises NotFound."""
        if name not in self.contexts:
            raise NotFound.named("context", name)
        return self.contexts[name]

    def remove(self, name: str) -> None:
        """Remove a context. If it was the current one, the default context takes its place."""
        del self.contexts[self.get(name).name]
        if self.current == name:
            self.current = DEFAULT_CONTEXT


def check_name(name: str) -> None:
    """Raise InvalidInput unless a context can have this name."""
    if name == DEFAULT_CONTEXT:
        raise InvalidInput(f"the context {name!r} is built in and cannot be changed")
    if not NAME.fullmatch(name):
        raise InvalidInput(
            f"invalid context name {name!r}: expected up to 255 letters, digits or _.+-, "
            "starting with a letter or digit"
        )


def identity_file(name: str) -> Path:
    """Return where a context keeps a credential that was issued for it."""
    return contexts_file().with_name("identities") / f"{name}.pem"


def store_identity(name: str, pem: bytes) -> Path:
    """Replace a context's credential, with mode 0600. Call it within `edit`, for its errors."""
    path = identity_file(name)
    _make_directory(path.parent)
    _replace(path, pem.decode())
    return path


def load() -> Contexts:
    """Read the file. A missing file has no contexts. Raises InvalidInput."""
    path = contexts_file()
    try:
        with path.open("rb") as file:
            return _decode(json.loads(file.read(FILE_MAX_BYTES)), path)
    except FileNotFoundError:
        return Contexts()
    except OSError as error:
        raise InvalidInput(f"cannot read {path}: {error.strerror}") from error
    except (ValueError, RecursionError) as error:
        raise InvalidInput(
            f"{path} is not a valid file of contexts: {error}",
            remedy="repair it, or remove it and create the contexts again",
        ) from error


@contextmanager
def edit() -> Iterator[Contexts]:
    """Yield the contexts, and replace the file atomically unless the block raises.

    Raises:
        InvalidInput: the file cannot be read or written.
    """
    path = contexts_file().resolve()  # a symlink stays one
    try:
        _make_directory(path.parent)
        with _locked(path.parent):
            stored = load()
            yield stored
            _replace(path, json.dumps(_encode(stored), indent=2) + "\n")
    except OSError as error:
        raise InvalidInput(
            f"cannot write {path}: {error.strerror}",
            remedy="set XDG_CONFIG_HOME to use another directory",
        ) from error


def _encode(stored: Contexts) -> dict[str, Any]:
    entries = {
        name: {
            "host": context.host,
            "identity": context.identity,
            "description": context.description,
            "cluster_id": context.cluster_id,
            "managers": list(context.managers),
            "machines": context.machines,
            **({"sign_in": context.sign_in} if context.sign_in else {}),
        }
        for name, context in sorted(stored.contexts.items())
    }
    return {"version": FORMAT_VERSION, "current": stored.current, "contexts": entries}


def _decode(document: object, path: Path) -> Contexts:
    """Raises ValueError for a malformed document, and InvalidInput for a newer format."""
    version = _field(document, "version", 0)
    if version > FORMAT_VERSION:
        raise InvalidInput(
            f"{path} has format {version}, and this SwarmPy reads only format {FORMAT_VERSION}",
            remedy="upgrade SwarmPy, or set XDG_CONFIG_HOME to use another directory",
        )
    if version < 1:
        raise ValueError("it has no version")
    entries: dict[str, object] = _field(document, "contexts", {})
    contexts = {name: _decode_context(name, entry) for name, entry in entries.items()}
    return Contexts(_field(document, "current", "") or DEFAULT_CONTEXT, contexts)


def _decode_context(name: str, entry: object) -> Context:
    context = Context(
        name,
        _field(entry, "host", ""),
        _field(entry, "identity", ""),
        _field(entry, "description", ""),
        _field(entry, "cluster_id", ""),
        tuple(_field(entry, "managers", [])),
        _field(entry, "machines", {}),
        _field(entry, "sign_in", ""),
    )
    addresses: Sequence[object] = (context.host, *context.managers, *context.machines.values())
    if not all(isinstance(address, str) and address.strip() for address in addresses):
        raise ValueError(f"context {name!r} has a missing or invalid address")
    return context


def _field(container: object, key: str, default: Any) -> Any:
    """Return a value of a JSON object, which must have the type of `default`."""
    if not isinstance(container, dict):
        raise ValueError(f"expected an object with the key {key!r}")  # noqa: TRY004  as json does
    value = container.get(key, default)
    if type(value) is not type(default):
        raise ValueError(f"{key!r} has the wrong type")
    return value


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Exclude other writers. On Windows, the last writer wins."""
    if sys.platform == "win32":
        yield
        return
    import fcntl  # noqa: PLC0415  not on Windows

    descriptor = os.open(directory, os.O_RDONLY)
    try:
        with suppress(OSError):  # some network file systems cannot lock directories
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _replace(path: Path, text: str) -> None:
    import tempfile  # noqa: PLC0415  slow to import, and most commands only read

    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")  # mode 0600
    new = Path(name)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(descriptor)
        _inherit_owner(new)
        new.replace(path)
    finally:
        new.unlink(missing_ok=True)


def _make_directory(path: Path) -> None:
    if not path.is_dir():
        _make_directory(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)
        _inherit_owner(path)


def _inherit_owner(path: Path) -> None:
    """Under sudo, files in a user's directory must belong to that user."""
    if is_root():
        parent = path.parent.stat()
        os.chown(path, parent.st_uid, parent.st_gid)
