"""`kubectl create`: create new objects from manifests or from flags."""

from collections.abc import Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.public_addresses import preferred_endpoints
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE
from swarmpy.cli.kubectl.generators import CreateFlags, GeneratorFlags, create_object, generate
from swarmpy.cli.kubectl.manifests import apply_manifests
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.yaml_text import as_yaml
from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.kubeconfig import PORT, kubeconfig
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.rpc.address import join_address

app = verb()


@app.command(cls=Verb)
@with_flags
def create(
    flags: CreateFlags,
    words: Annotated[
        list[str] | None, typer.Argument(metavar="[KIND NAME [-- COMMAND...]]", show_default=False)
    ] = None,
) -> None:
    """Create resources from manifests, or one resource from flags. Fails if one already exists.

    Examples: create -f web.yaml; create deployment web --image=nginx; create configmap x
    --from-literal=a=b

    Kinds: namespace, configmap, secret generic, secret tls, secret docker-registry, deployment,
    job, cronjob, service clusterip, ingress, serviceaccount, role, clusterrole, rolebinding,
    clusterrolebinding; token SERVICEACCOUNT.
    """
    if bool(flags.files) == bool(words):
        raise InvalidInput("expected either -f FILE, or KIND and NAME")
    if flags.files:
        apply_manifests(flags, APPLY_MODE_CREATE, flags.guard())
        return
    if words and words[0] == "token":
        _print_token(words[1:], flags)
        return
    if words and words[:2] == ["secret", "docker-registry"]:
        _log_in_to_registry(flags)
        return
    generator_flags = GeneratorFlags(flags.namespace or "default", flags.dry_run, flags.output)
    create_object(generate(words or [], flags), generator_flags, guard=flags.guard())


def _log_in_to_registry(flags: CreateFlags) -> None:
    """Store a registry login, for the namespace if one is given. No Secret is created."""
    user, password = flags.docker_username, flags.docker_password
    if not (user and password):
        raise InvalidInput("--docker-username and --docker-password are required")
    if flags.dry_run and flags.output:
        raise InvalidInput(
            "a docker-registry secret cannot be printed as a manifest",
            remedy="use swarmpy registry login",
        )
    who = f"namespace {flags.namespace}" if flags.namespace else "every node"
    if flags.dry_run:
        render.echo(f"{who} would pull from {flags.docker_server} as {user} (dry run)")
        return
    with SyncClient.connect() as client:
        login = client.login_registry(
            flags.docker_server, user, password, verify=False, namespace=flags.namespace or ""
        )
    render.echo(f"{who} pulls from {login.registry} as {user}; pods need no imagePullSecrets")


def _print_token(names: Sequence[str], flags: CreateFlags) -> None:
    """Print a service account credential: a locally generated key and its certificate."""
    if len(names) != 1:
        raise InvalidInput("expected the name of one service account: create token NAME")
    if flags.dry_run:
        raise InvalidInput("create token does not support --dry-run", remedy="remove the flag")
    account = f"{USER_PREFIX}{flags.namespace or DEFAULT_NAMESPACE}:{names[0]}"
    with SyncClient.connect() as client:
        identity = client.certify_account(account, ttl_s=flags.duration)
        if not flags.kubeconfig:
            render.echo(identity.pem.decode().rstrip())
            return
        endpoints, nodes = preferred_endpoints(client), client.nodes().nodes
    served = (one.kubernetes_address for one in endpoints if one.kubernetes_address)
    managers = [node for node in nodes if node.role == NODE_ROLE_MANAGER]
    server = next(served, "") or join_address(managers[0].status.address, PORT)
    namespace = flags.namespace or DEFAULT_NAMESPACE
    render.echo_document(as_yaml(kubeconfig(server, names[0], namespace, identity)).rstrip())
