"""`swarmpy docker-context`: points the docker CLI at this swarm.

It writes the CLI's context store itself, so the CLI does not have to be installed yet.
"""

import hashlib
import json
import os
import re
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.account_credential import (
    DEFAULT_DURATION,
    AccountOption,
    CredentialRequest,
    DurationOption,
)
from swarmpy.cli.commands.access.public_addresses import preferred_endpoints
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.cli.output.messages import warn
from swarmpy.client.transport.address import selected_target
from swarmpy.client.transport.targets import LocalSocket, is_root
from swarmpy.errors import AlreadyExists, DaemonUnreachable, InvalidInput, WrongState
from swarmpy.pb.objects_pb2 import ManagerStatus
from swarmpy.security.node_identity import NodeIdentity

app = command_app()

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.+-]+")
DESCRIPTION = "SwarmPy"
"""Marks the contexts that this command may replace."""


@app.command("docker-context")
def create_context(
    name: Annotated[str, typer.Argument(metavar="[NAME]", help="Name of the context.")] = "swarmpy",
    *,
    remote: Annotated[
        bool,
        typer.Option(
            "--remote",
            help="Connect to a manager over mutual TLS instead of the local socket. Implied by "
            "--account, --manager and a remote SWARMPY_HOST or context.",
        ),
    ] = False,
    account: AccountOption = "",
    manager: Annotated[
        str, typer.Option(metavar="NODE", help="Manager to connect to. Default: a ready one.")
    ] = "",
    duration: DurationOption = DEFAULT_DURATION,
    use: Annotated[bool, typer.Option("--use", help="Make it the current context.")] = False,
) -> None:
    """Create a context for the docker CLI in $DOCKER_CONFIG, or else in ~/.docker.

    Running it again replaces the context. Revoke a credential with swarmpy credential revoke.
    """
    store = ContextStore(name)
    credential, target = CredentialRequest.parse(account, duration), selected_target()
    store.check()
    config = store.read_config() if use else None
    if isinstance(target, LocalSocket) and not (remote or account or manager):
        if duration != DEFAULT_DURATION:
            raise InvalidInput("--duration applies only to a remote context", remedy="add --remote")
        host, identity, user = _local_host(target.path), None, ""
    else:
        with SyncClient.connect() as client:
            host = _remote_host(preferred_endpoints(client, manager))
            identity = credential.issue(client)
        user = f" as {credential.account}"
    store.write(host, identity, config)
    render.echo(f"✔ created context {name} in {store.directory}: {host}{user}")
    if not use:
        render.echo(f"To make it the current one, run: docker context use {name}")
    elif os.environ.get("DOCKER_HOST"):
        warn("DOCKER_HOST is set, and takes precedence over the current context")


def _local_host(node_socket: Path) -> str:
    path = node_socket.with_name("docker.sock")
    if not os.path.exists(path):  # noqa: PTH110  Path.exists raises without permission
        raise DaemonUnreachable(
            f"no Docker API socket at {path}",
            remedy="start the local node, or set SWARMPY_HOST to a manager",
        )
    return f"unix://{path}"


def _remote_host(managers: Iterable[ManagerStatus]) -> str:
    for manager in managers:
        if manager.docker_address:
            return f"tcp://{manager.docker_address}"
    raise WrongState(
        "found no manager that serves the Docker API",
        remedy="choose a manager whose --docker-port is not 0",
    )


class ContextStore:
    """The files of one context. The methods raise InvalidInput if they cannot be used."""

    def __init__(self, name: str) -> None:
        if not NAME.fullmatch(name) or name == "default":
            raise InvalidInput(
                f"invalid context name {name!r}: expected two or more letters, digits or _.+-, "
                "and not 'default'"
            )
        directory = Path(os.environ.get("DOCKER_CONFIG") or "~/.docker").expanduser()
        self.directory = directory
        self._name = name
        digest = hashlib.sha256(name.encode()).hexdigest()
        self._metadata = directory / "contexts" / "meta" / digest / "meta.json"
        self._tls = directory / "contexts" / "tls" / digest
        self._config = directory / "config.json"

    def check(self) -> None:
        """Fail before a credential is issued. Raises AlreadyExists for another tool's context."""
        existing = _read_object(self._metadata)
        metadata = existing.get("Metadata")
        description = metadata.get("Description") if isinstance(metadata, dict) else None
        if existing and description != DESCRIPTION:
            raise AlreadyExists(
                f"the Docker context {self._name!r} exists and was not created by swarmpy",
                remedy=f"choose another name, or run: docker context rm {self._name}",
            )
        try:
            _make_directory(self.directory)
            tempfile.TemporaryFile(dir=self.directory).close()
        except OSError as error:
            raise InvalidInput(f"cannot write to {self.directory}: {error.strerror}") from error

    def read_config(self) -> dict[str, Any]:
        return _read_object(self._config)

    def write(
        self, host: str, identity: NodeIdentity | None, config: dict[str, Any] | None
    ) -> None:
        """Write the context. With the CLI's `config`, also make it the current one."""
        files = {}
        if identity is not None:
            files = {
                "ca.pem": identity.ca_certificate_pem,
                "cert.pem": identity.certificate_pem,
                "key.pem": identity.key_pem,
            }
        metadata = {
            "Name": self._name,
            "Metadata": {"Description": DESCRIPTION},
            "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": False}},
        }
        try:
            for name, content in files.items():
                _replace(self._tls / "docker" / name, content)
            _replace(self._metadata, json.dumps(metadata).encode())
            if not files and self._tls.exists():
                shutil.rmtree(self._tls)
            if config is not None:
                text = json.dumps({**config, "currentContext": self._name}, indent="\t")
                _replace(self._config.resolve(), text.encode())
        except OSError as error:
            raise InvalidInput(f"cannot write {error.filename}: {error.strerror}") from error


def _read_object(path: Path) -> dict[str, Any]:
    """Return the JSON object in a file. A missing or empty file is an empty object."""
    try:
        if path.exists() and not path.is_file():
            raise InvalidInput(f"{path} is not a regular file")
        value = json.loads(path.read_bytes().strip() or b"{}")
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise InvalidInput(f"cannot read {path}: {error.strerror}") from error
    except ValueError, RecursionError:
        value = None
    if not isinstance(value, dict):
        raise InvalidInput(f"{path} does not contain a JSON object", remedy="repair or remove it")
    return value


def _replace(path: Path, content: bytes) -> None:
    """Replace a file atomically, with mode 0600."""
    _make_directory(path.parent)
    with tempfile.TemporaryDirectory(dir=path.parent) as directory:
        new = Path(directory, path.name)
        new.touch(mode=0o600)
        new.write_bytes(content)
        _copy_owner(path.parent, new)
        new.replace(path)


def _make_directory(path: Path) -> None:
    if not path.is_dir():
        _make_directory(path.parent)
        path.mkdir(mode=0o700)
        _copy_owner(path.parent, path)


def _copy_owner(source: Path, path: Path) -> None:
    """Under sudo, files in a user's directory must belong to that user."""
    if is_root():
        os.chown(path, source.stat().st_uid, source.stat().st_gid)
