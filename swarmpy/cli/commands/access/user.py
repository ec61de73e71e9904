"""`swarmpy user`: manages the members of namespaces, and accepts an invitation."""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.public_addresses import record_public_addresses
from swarmpy.cli.flags.base import AcceptOption, ListFlags, with_flags
from swarmpy.cli.flags.parse import duration_s, read_input_text
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.client.accounts import Membership
from swarmpy.client.transport.targets import Managers, resolve
from swarmpy.core.auth.pod_security import PRIVILEGED
from swarmpy.errors import Ambiguous, DaemonUnreachable, InvalidInput, NotFound, TokenRefused
from swarmpy.pb.users_pb2 import AddUserResponse, User, UserState

if TYPE_CHECKING:
    from swarmpy.security.invitations import Invitation
    from swarmpy.security.node_identity import NodeIdentity

app = group_app(
    "Manage the members of namespaces.\n\nA user has a role in one namespace, which is a stack, "
    "and gets its credential with a one-time invitation."
)

_COLUMNS: Columns[User] = {
    "NAME": lambda user: user.name,
    "NAMESPACE": lambda user: user.namespace,
    "ROLE": lambda user: ",".join(user.roles),
    "STATE": lambda user: UserState.Name(user.state).removeprefix("USER_STATE_").lower(),
    "EXPIRES IN": lambda user: _remaining(user.credential_expires_at_ms),
    "OPEN INVITATION": lambda user: _remaining(user.invitation_expires_at_ms),
    "ADDED BY": lambda user: user.added_by,
}


def _remaining(until_ms: int) -> str:
    return time.remaining(until_ms) if until_ms else ""


def _roles(user: User) -> str:
    return ", ".join(user.roles) or "none"


def _lifetime_s(text: str) -> float:
    """For the API, 0 would mean the default."""
    if (seconds := duration_s(text)) <= 0:
        raise typer.BadParameter(f"invalid duration {text!r}: expected more than 0")
    return seconds


def _addresses(server: str) -> tuple[str, ...]:
    target = resolve(server) if server else Managers(())
    if not isinstance(target, Managers):
        raise InvalidInput(f"invalid --server {server!r}: expected HOST[:PORT] of a manager")
    return target.targets


@app.command()
def add(  # noqa: PLR0913  # one parameter per option
    name: Annotated[str, typer.Argument(metavar="NAME")],
    *,
    namespace: Annotated[
        str,
        typer.Option(
            "--namespace", "-n", metavar="NAME", help="Namespace (stack). It is created if needed."
        ),
    ],
    role: Annotated[
        str,
        typer.Option(
            "--role",
            metavar="ROLE",
            help="view, edit, admin, or a Role or ClusterRole. Required for a new user.",
        ),
    ] = "",
    pod_security: Annotated[
        str,
        typer.Option(
            metavar="LEVEL",
            help="Level to enforce in the namespace: privileged, baseline or restricted. "
            "Default: baseline, if it has no level and the role allows more than view.",
        ),
    ] = "",
    ttl: Annotated[
        float,
        typer.Option(
            parser=_lifetime_s, metavar="DURATION", help="Lifetime of the invitation; at most 720h."
        ),
    ] = "72h",  # type: ignore[assignment]  # typer parses defaults as well
    duration: Annotated[
        float,
        typer.Option(
            "--duration",
            parser=_lifetime_s,
            metavar="DURATION",
            help="Lifetime of the credential; at most a year.",
        ),
    ] = "2160h",  # type: ignore[assignment]
    server: Annotated[
        str,
        typer.Option(
            metavar="HOST[:PORT]",
            help="Address at which the user reaches a manager. Default: the managers' own.",
        ),
    ] = "",
    quiet: Annotated[
        bool, typer.Option("--quiet", "-q", help="Only display the invitation.")
    ] = False,
    accept: AcceptOption = None,
) -> None:
    """Add a member to a namespace, and print its one-time invitation.

    For an existing user, this sets the role and replaces the invitation. Its credentials stay
    valid.
    """
    addresses = _addresses(server)
    guard = Guard(yes=False, accept=accept)
    with SyncClient.connect() as client:
        record_public_addresses(client)
        add_user = partial(
            client.add_user,
            name,
            namespace,
            role=role,
            invitation_ttl_s=ttl,
            credential_ttl_s=duration,
            pod_security=pod_security,
            addresses=addresses,
        )
        added = guard.run(add_user)
    _report_changes(added, chose_level=bool(pod_security))
    if quiet:
        render.echo(added.invitation)
        return
    render.echo(
        f"\nSend this command to {name} privately. It works once, within "
        f"{time.remaining(added.user.invitation_expires_at_ms)}:\n\n"
        f"    swarmpy user accept {added.invitation}\n"
    )


def _report_changes(added: AddUserResponse, *, chose_level: bool) -> None:
    user, namespace = added.user, added.user.namespace
    if added.created_namespace:
        render.note(f"Created namespace {namespace}.")
    roles = _roles(user)
    if added.created:
        render.note(f"Added {user.name} to namespace {namespace} with the role {roles}.")
    else:
        render.note(
            f"{user.name} is already a member of namespace {namespace}, and now has the role "
            f"{roles}. Its credentials stay valid, and earlier invitations do not."
        )
    if added.pod_security == PRIVILEGED:
        render.warn(
            f"namespace {namespace} has the pod security level privileged, so its members with "
            "edit or admin can become root on every node; to prevent that: --pod-security baseline"
        )
    elif added.changed_pod_security and chose_level:
        render.note(f"Set the pod security level of namespace {namespace} to {added.pod_security}.")
    elif added.changed_pod_security:
        render.note(
            f"Set the pod security level of namespace {namespace} to {added.pod_security}, because "
            "the role edit would otherwise give root on every node. This level refuses privileged "
            "containers, host ports and host paths outside the stack's own directory, even from "
            "administrators. To choose another level, use --pod-security."
        )


@app.command("ls")
@app.command("list", hidden=True)
@with_flags
def ls(
    flags: ListFlags,
    namespace: Annotated[
        str,
        typer.Option("--namespace", "-n", metavar="NAME", help="Only list this namespace's users."),
    ] = "",
) -> None:
    """List the users of the namespaces that you administer, and yourself."""
    with SyncClient.connect() as client:
        users = client.users(namespace)
    render.listing(users, _COLUMNS, lambda user: user.name, flags)


@app.command("rm")
@app.command("remove", hidden=True)
def rm(
    names: Annotated[list[str], typer.Argument(metavar="NAME...")],
    namespace: Annotated[
        str,
        typer.Option(
            "--namespace",
            "-n",
            metavar="NAME",
            help="Namespace of the users. Required if several have a user of the name.",
        ),
    ] = "",
) -> None:
    """Remove one or more users. Their credentials, invitations and open streams end at once."""
    with SyncClient.connect() as client:
        users = [] if namespace else client.users()
        found = {name: namespace or _namespace_of(users, name) for name in names}
        for name, its_namespace in found.items():
            client.remove_user(name, its_namespace)
            render.echo(name)


def _namespace_of(users: list[User], name: str) -> str:
    namespaces = [user.namespace for user in users if user.name == name]
    if not namespaces:
        raise NotFound(f"there is no user {name!r} that you may list", remedy="swarmpy user ls")
    if len(namespaces) > 1:
        raise Ambiguous(
            f"several namespaces have a user {name!r}: {', '.join(namespaces)}",
            remedy="choose one with --namespace",
        )
    return namespaces[0]


@app.command()
def accept(
    invitation: Annotated[
        str, typer.Argument(metavar="INVITATION", help="The invitation, or - to read stdin.")
    ],
    name: Annotated[
        str,
        typer.Option(
            "--name", metavar="NAME", help="Name of the three contexts. Default: NAMESPACE-USER."
        ),
    ] = "",
    server: Annotated[
        str,
        typer.Option(
            metavar="HOST[:PORT]", help="Address of a manager. Default: those in the invitation."
        ),
    ] = "",
    identity: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Only write the credential to this new file, for SWARMPY_IDENTITY in a pipeline.",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Turn an invitation into a context, a kubeconfig and a Docker context.

    The private key is generated on this host and is never sent. kubectl and docker keep their
    current contexts.
    """
    from swarmpy.cli.commands.access import client_setup  # noqa: PLC0415  slow to import
    from swarmpy.security.invitations import Invitation  # noqa: PLC0415

    text = read_input_text("-") if invitation == "-" else invitation
    parsed = Invitation.parse(text)
    addresses = _addresses(server or ",".join(parsed.addresses))
    if identity is not None:
        if name:
            raise InvalidInput("--name cannot be combined with --identity, which writes no context")
        membership = _accept_into_file(parsed, addresses, identity)
        host = client_setup.api_addresses(membership.managers, membership.address)
        render.echo(f"✔ wrote {identity}; use it with SWARMPY_IDENTITY and SWARMPY_HOST={host}")
    else:
        name = name or f"{parsed.namespace}-{parsed.name}"
        client_setup.check_clients(name, parsed.identity.cluster_id)
        membership = _accept(parsed, addresses)
        client_setup.set_up_clients(
            name,
            membership.identity,
            membership.managers,
            namespace=membership.user.namespace,
            address=membership.address,
            description=f"{membership.user.name} in namespace {membership.user.namespace}",
        )
    user = membership.user
    render.echo(
        f"{user.name} has the role {_roles(user)} in namespace {user.namespace}. "
        f"The credential expires on {time.format_timestamp(_expiry_ms(membership.identity))}."
    )


def _expiry_ms(identity: NodeIdentity) -> int:
    return int(identity.expires_at_s * 1000)


def _accept_into_file(invitation: Invitation, addresses: tuple[str, ...], path: Path) -> Membership:
    """Create the file first, so that a wrong path does not use up the invitation."""
    try:
        path.touch(mode=0o600, exist_ok=False)
    except OSError as error:
        raise InvalidInput(
            f"cannot create {path}: {error.strerror}", remedy="name a file that does not exist"
        ) from error
    try:
        membership = _accept(invitation, addresses)
    except BaseException:
        path.unlink()
        raise
    try:
        path.write_bytes(membership.identity.pem)
    except OSError as error:
        raise InvalidInput(
            f"cannot write {path}: {error.strerror}", remedy="ask for a new invitation"
        ) from error
    return membership


def _accept(invitation: Invitation, addresses: tuple[str, ...]) -> Membership:
    expiry_ms = _expiry_ms(invitation.identity)
    if time.now_ms() >= expiry_ms:  # TLS would fail without giving the reason
        raise TokenRefused(
            f"this invitation expired {time.age(expiry_ms)} ago",
            remedy="ask for a new one: swarmpy user add",
        )
    if not addresses:
        raise InvalidInput("this invitation has no address", remedy="add --server HOST[:PORT]")
    try:
        client = SyncClient.connect(",".join(addresses), identity=invitation.identity)
    except DaemonUnreachable as error:
        raise DaemonUnreachable(
            f"no manager of the invitation's swarm responds at {', '.join(addresses)}",
            remedy="check that the port is open to this host, or give another address with "
            "--server; if the swarm's CA was rotated, ask for a new invitation",
        ) from error
    with client:
        return client.accept_invitation()
