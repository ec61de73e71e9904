"""`swarmpy kubeconfig`: gives kubectl, helm and other Kubernetes clients access to the swarm."""

import os
import tempfile
from pathlib import Path
from typing import Annotated

import typer
import yaml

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
from swarmpy.cli.output.yaml_text import as_yaml
from swarmpy.client.transport.targets import is_root
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object
from swarmpy.kubernetes.kubeconfig import api_address, is_kubeconfig, kubeconfig, merged
from swarmpy.rpc.address import split_address

app = command_app()

STDOUT = "-"


@app.command("kubeconfig")
def write_kubeconfig(
    file: Annotated[
        str,
        typer.Argument(
            metavar="[FILE]",
            help="File to write, or - for stdout. Default: $KUBECONFIG, or ~/.kube/config.",
            show_default=False,
        ),
    ] = "",
    account: AccountOption = "",
    duration: DurationOption = DEFAULT_DURATION,
    server: Annotated[
        str,
        typer.Option(metavar="HOST:PORT", help="Address of the API. Default: a ready manager's."),
    ] = "",
    context: Annotated[
        str, typer.Option(metavar="NAME", help="Name of the context, its cluster and its user.")
    ] = "swarmpy",
) -> None:
    """Write a kubeconfig for kubectl and helm, and make its context the current one.

    Other contexts in the file are kept. Revoke the credential with swarmpy credential revoke.
    """
    credential = CredentialRequest.parse(account, duration)
    if not context:
        raise InvalidInput("--context is empty: expected a name")
    if server:
        split_address(server)
    path = None if file == STDOUT else destination(file)
    existing = {} if path is None else read(path)
    with SyncClient.connect() as client:
        server = server or api_address(preferred_endpoints(client))
        identity = credential.issue(client)
    namespace = credential.namespace if account else DEFAULT_NAMESPACE
    config = kubeconfig(server, context, namespace, identity, name=context)
    if path is None:
        render.echo_document(as_yaml(config).rstrip())
        return
    write(path, merged(existing, config))
    render.echo(f"✔ wrote context {context} to {path}: {credential.account} at https://{server}")


def destination(file: str) -> Path:
    """Of the files in $KUBECONFIG, the first one's settings take precedence."""
    listed = filter(None, os.environ.get("KUBECONFIG", "").split(os.pathsep))
    return Path(file or next(listed, "~/.kube/config")).expanduser().resolve()


def read(path: Path) -> Object:
    """Return a kubeconfig, which may be missing. Raises InvalidInput if it cannot be updated."""
    remedy = "repair it, or name another file in KUBECONFIG"
    try:
        if path.exists() and not path.is_file():
            raise InvalidInput(f"{path} is not a regular file", remedy="use - for stdout")
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        tempfile.TemporaryFile(dir=path.parent).close()  # fail before a credential is issued
        document = yaml.safe_load(path.read_bytes()) if path.exists() else None
    except OSError as error:
        raise InvalidInput(f"cannot update {path}: {error.strerror}", remedy=remedy) from error
    except yaml.YAMLError as error:  # its message would quote the file's secrets
        raise InvalidInput(f"{path} is not valid YAML", remedy=remedy) from error
    if document is not None and not is_kubeconfig(document):
        raise InvalidInput(f"{path} is not a kubeconfig file", remedy=remedy)
    return document or {}


def write(path: Path, config: Object) -> None:
    """Replace the file atomically, with mode 0600."""
    try:
        with tempfile.TemporaryDirectory(dir=path.parent) as directory:
            new = Path(directory, path.name)
            new.touch(mode=0o600)
            new.write_text(as_yaml(config))
            if path.exists() and is_root():  # under sudo, it stays the user's file
                os.chown(new, path.stat().st_uid, path.stat().st_gid)
            new.replace(path)
    except OSError as error:
        raise InvalidInput(f"cannot write {path}: {error.strerror}") from error
