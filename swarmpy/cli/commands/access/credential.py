"""`swarmpy credential`: lists and revokes the certificates of accounts."""

import base64
import re
from pathlib import Path
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.flags.parse import read_input_file
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import AccountCredential

app = group_app("Manage account credentials.\n\nCreate one with swarmpy kubectl create token.")

_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_IN_KUBECONFIG = re.compile(rb"client-certificate-data\W+([A-Za-z0-9+/]+)")
_COLUMNS: Columns[AccountCredential] = {
    "ID": lambda row: row.credential.id,
    "ACCOUNT": lambda row: row.user,
    "STATE": lambda row: "revoked" if row.credential.revoked_at_ms else "active",
    "EXPIRES IN": lambda row: time.remaining(row.credential.expires_at_ms),
    "AGE": lambda row: time.age(row.credential.issued_at_ms),
}


@app.command("ls")
@with_flags
def ls(
    flags: ListFlags,
    account: Annotated[
        str,
        typer.Argument(metavar="[ACCOUNT]", help="NAMESPACE:NAME or an ID. Default: all accounts."),
    ] = "",
) -> None:
    """List unexpired credentials.

    Credentials that were issued by older versions are not recorded, so they are not listed.
    """
    with SyncClient.connect() as client:
        rows = client.credentials(account)
    render.listing(rows, _COLUMNS, lambda row: row.credential.id, flags)


@app.command("revoke")
def revoke(
    credential: Annotated[
        str,
        typer.Argument(
            metavar="ID|FILE",
            help="An ID or unique ID prefix, or an identity file, certificate or kubeconfig.",
        ),
    ],
    account: Annotated[
        str,
        typer.Option(
            metavar="NAMESPACE:NAME",
            help="Account of the credential. Required for an ID that is not listed.",
        ),
    ] = "",
) -> None:
    """Revoke a credential. The account and its other credentials stay valid."""
    is_file = Path(credential).exists() or "/" in credential or "." in credential
    pem = _certificate_in(credential) if is_file else b""
    with SyncClient.connect() as client:
        revoked = client.revoke_credential(
            "" if is_file else credential, account=account, certificate_pem=pem
        )
    render.echo(revoked.credential.id)


def _certificate_in(file: str) -> bytes:
    """Return the client certificate in a file. Its private key is never sent."""
    data = read_input_file(file)
    embedded = _IN_KUBECONFIG.findall(data)
    if len(embedded) > 1:
        raise InvalidInput(
            f"{file} contains the credentials of {len(embedded)} users",
            remedy="extract one: kubectl config view --minify --raw",
        )
    try:
        found = _CERTIFICATE.search(base64.b64decode(embedded[0] + b"==") if embedded else data)
    except ValueError:
        found = None
    if found is None:
        raise InvalidInput(
            f"{file} contains no certificate",
            remedy="use a file created by swarmpy kubectl create token",
        )
    return found[0]
