from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.manifests import ApplyFlags
from swarmpy.core.auth.resources import ACCESS, CORE, RESOURCES
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kinds import find_kind

RBAC_KINDS = frozenset(
    {"ServiceAccount", "Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding"}
)


@dataclass(frozen=True, slots=True)
class RoleFlags(ApplyFlags):
    """Flags for creating roles, role bindings and tokens."""

    verbs: Annotated[
        list[str] | None,
        typer.Option("--verb", metavar="get,list,...", help="Verbs that a role allows."),
    ] = None
    resources: Annotated[
        list[str] | None,
        typer.Option("--resource", metavar="pods,...", help="Resources that a role covers."),
    ] = None
    resource_names: Annotated[
        list[str] | None,
        typer.Option("--resource-name", metavar="NAME", help="Limit a role to these objects."),
    ] = None
    role: Annotated[str, typer.Option(metavar="NAME", help="Role that a rolebinding grants.")] = ""
    cluster_role: Annotated[str, typer.Option("--clusterrole", metavar="NAME")] = ""
    service_accounts: Annotated[
        list[str] | None, typer.Option("--serviceaccount", metavar="NAMESPACE:NAME")
    ] = None
    groups: Annotated[list[str] | None, typer.Option("--group", metavar="NAME")] = None
    kubeconfig: Annotated[
        bool, typer.Option("--kubeconfig", help="Print a token as a kubeconfig file.")
    ] = False
    duration: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="Lifetime of a token.")
    ] = "1h"  # type: ignore[assignment]  # typer parses defaults as well


def build_rbac_object(kind: str, name: str, flags: RoleFlags) -> Object:
    """Build an object of one of the RBAC_KINDS. Raises InvalidInput."""
    header: dict[str, Any] = {"kind": kind, "metadata": {"name": name}}
    if kind == "ServiceAccount":
        return {"apiVersion": "v1", **header}
    header = {"apiVersion": f"{ACCESS}/v1", **header}
    if kind.endswith("Role"):
        return {**header, "rules": _rules(flags)}
    if bool(flags.role) == bool(flags.cluster_role) or (flags.role and kind != "RoleBinding"):
        raise InvalidInput("expected either --clusterrole or, for a rolebinding, --role")
    subjects = [{"kind": "Group", "name": group} for group in flags.groups or ()]
    for text in flags.service_accounts or ():
        namespace, colon, account = text.partition(":")
        if not colon or not account:
            raise InvalidInput(f"invalid --serviceaccount {text!r}: expected NAMESPACE:NAME")
        subjects.append({"kind": "ServiceAccount", "name": account, "namespace": namespace})
    role_kind, role = ("Role", flags.role) if flags.role else ("ClusterRole", flags.cluster_role)
    reference = {"apiGroup": ACCESS, "kind": role_kind, "name": role}
    return {**header, "roleRef": reference, "subjects": subjects}


def _rules(flags: RoleFlags) -> list[Object]:
    """Return one rule for each API group."""
    verbs, names_given = _split_commas(flags.verbs), _split_commas(flags.resources)
    if not verbs or not names_given:
        raise InvalidInput("--verb and --resource are required: --verb=get,list --resource=pods")
    by_group: dict[str, list[str]] = defaultdict(list)
    for value in names_given:
        resource, group = resolve_resource(value)
        by_group[group].append(resource)
    names = {"resourceNames": flags.resource_names} if flags.resource_names else {}
    return [
        {"apiGroups": [group], "resources": resources, "verbs": verbs, **names}
        for group, resources in by_group.items()
    ]


def resolve_resource(text: str) -> tuple[str, str]:
    """Return ("deployments/scale", "apps") for "deploy/scale". Raises InvalidInput."""
    value, slash, subresource = text.partition("/")
    if value == "*":
        return text, "*"
    resource = find_kind(value).plural
    return resource + slash + subresource, RESOURCES[resource].groups[
        0
    ] if resource in RESOURCES else CORE


def _split_commas(values: Iterable[str] | None) -> Sequence[str]:
    return [part for value in values or () for part in value.split(",") if part]
