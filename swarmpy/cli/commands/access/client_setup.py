"""Stores one credential for three clients: as a context, a kubeconfig and a Docker context."""

from collections.abc import Sequence
from pathlib import Path

from swarmpy.cli.commands.access import docker_context, kubeconfig
from swarmpy.cli.commands.access.context import warn_if_overridden
from swarmpy.cli.output import render
from swarmpy.client.transport import contexts
from swarmpy.client.transport.contexts import Context, Contexts
from swarmpy.client.transport.targets import ADDRESSES_LIMIT
from swarmpy.errors import AlreadyExists, InvalidInput
from swarmpy.kubernetes import kubeconfig as document
from swarmpy.pb.objects_pb2 import ManagerStatus
from swarmpy.rpc.address import join_address, split_address
from swarmpy.security.node_identity import NodeIdentity

_REMEDY = "choose another with --name"


def check_clients(name: str, cluster_id: str = "") -> None:
    """Check that `set_up_clients` can use this name, before a credential is issued.

    Raises:
        AlreadyExists: a client has an entry of this name for another swarm or from another tool.
        InvalidInput: the name is invalid, or a client's files cannot be read or written.
    """
    contexts.check_name(name)
    with contexts.edit() as stored:
        _require_replaceable(stored, name, cluster_id)
    path = kubeconfig.destination("")
    if document.is_foreign(kubeconfig.read(path), name):
        raise AlreadyExists(f"{path} uses the name {name!r} for another cluster", remedy=_REMEDY)
    docker_context.ContextStore(name).check()


def set_up_clients(  # noqa: PLR0913  most are optional
    name: str,
    identity: NodeIdentity,
    managers: Sequence[ManagerStatus],
    *,
    namespace: str = "default",
    address: str = "",
    description: str = "",
    sign_in: str = "",
) -> None:
    """Store a credential under `name` for swarmpy, kubectl and docker, and print what was written.

    The context becomes the current one. kubectl and docker keep theirs, because their users also
    work with other clusters and with the local engine. `address` is a "host:port" at which this
    host has reached a manager's API. Once the context is stored, failures are only warnings.

    Raises:
        AlreadyExists, InvalidInput: as `check_clients`, which should be called first.
    """
    host = api_addresses(managers, address)
    with contexts.edit() as stored:
        _require_replaceable(stored, name, identity.cluster_id)
        path = contexts.store_identity(name, identity.pem)
        stored.contexts[name] = Context(
            name, host, str(path), description, identity.cluster_id, sign_in=sign_in
        )
        stored.current = name
    render.echo(f"✔ swarmpy: context {name} is now the current one")
    warn_if_overridden(name)
    managers = sorted(managers, key=lambda manager: manager.api_address != address)
    is_translated = bool(address) and all(one.api_address != address for one in managers)
    reached_host = split_address(address)[0] if is_translated else ""
    try:
        _write_kubeconfig(name, identity, managers, namespace, reached_host)
    except InvalidInput as error:
        render.warn(f"no kubeconfig was written: {error.message}")
    try:
        _write_docker_context(name, identity, managers, reached_host)
    except InvalidInput as error:
        render.warn(f"no Docker context was written: {error.message}")


def api_addresses(managers: Sequence[ManagerStatus], address: str = "") -> str:
    """Return the managers' addresses in the syntax of SWARMPY_HOST, with `address` first."""
    known = filter(None, (address, *(manager.api_address for manager in managers)))
    return ",".join(list(dict.fromkeys(known))[:ADDRESSES_LIMIT])


def _require_replaceable(stored: Contexts, name: str, cluster_id: str) -> None:
    existing = stored.contexts.get(name)
    if existing is None:
        return
    is_own = Path(existing.identity) == contexts.identity_file(name)
    if not is_own or cluster_id not in {"", existing.cluster_id}:
        raise AlreadyExists(
            f"the context {name!r} exists, and is for another swarm or was created by hand",
            remedy=f"{_REMEDY}, or run: swarmpy context rm {name}",
        )


def _write_kubeconfig(
    name: str,
    identity: NodeIdentity,
    managers: Sequence[ManagerStatus],
    namespace: str,
    reached_host: str,
) -> None:
    server = next(filter(None, (manager.kubernetes_address for manager in managers)), "")
    if not server:
        raise InvalidInput("no manager serves the Kubernetes API")
    if reached_host:
        server = join_address(reached_host, split_address(server)[1])
    path = kubeconfig.destination("")
    existing = kubeconfig.read(path)
    config = document.merged(
        existing, document.kubeconfig(server, name, namespace, identity, name=name)
    )
    config["current-context"] = existing.get("current-context") or name
    kubeconfig.write(path, config)
    usage = "" if config["current-context"] == name else f"; use it with kubectl --context {name}"
    render.echo(f"✔ kubectl: context {name} is in {path}{usage}")


def _write_docker_context(
    name: str, identity: NodeIdentity, managers: Sequence[ManagerStatus], reached_host: str
) -> None:
    server = next(filter(None, (manager.docker_address for manager in managers)), "")
    if not server:
        raise InvalidInput("no manager serves the Docker API")
    store = docker_context.ContextStore(name)
    store.write(f"tcp://{server}", identity, None)
    render.echo(
        f"✔ docker: context {name} is in {store.directory}; use it with docker --context {name}"
    )
    if reached_host and reached_host != split_address(server)[0]:
        render.warn(
            f"the Docker context needs a route to {server}, because the certificate of the Docker "
            f"API is not valid for {reached_host}; an administrator can add it with "
            "swarmpy node update --public-addr"
        )
