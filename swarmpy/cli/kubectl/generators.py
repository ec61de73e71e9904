"""Generates objects from command-line flags, for `create`, `run`, `expose` and `autoscale`."""

import base64
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import StringList, empty_list, repeatable
from swarmpy.cli.flags.files import (
    FromEnvFileOption,
    FromFileOption,
    FromLiteralOption,
    read_content,
)
from swarmpy.cli.flags.parse import duration_s, read_input_file
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import NamespaceOption
from swarmpy.cli.kubectl.manifests import ApplyFlags, submit
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.kubectl.output import print_objects
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.table import write_lines
from swarmpy.core.auth.resources import ACCESS, CORE, RESOURCES
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.manifest import read_manifests
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE


@dataclass(frozen=True, slots=True)
class GeneratorFlags:
    namespace: NamespaceOption = DEFAULT_NAMESPACE
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only print what would be created.")
    ] = False
    output: Annotated[
        str,
        typer.Option(
            "--output", "-o", metavar="yaml|json|name", help="Print the resource in this format."
        ),
    ] = ""


def create_object(
    obj: Object, flags: GeneratorFlags, *, quiet: bool = False, guard: Guard | None = None
) -> None:
    """Create a generated object. With --dry-run and -o, only print it as a manifest.

    Raises:
        AlreadyExists: an object with this name exists.
    """
    loaded = read_manifests([(obj["kind"].lower(), json.dumps(obj))], namespace=flags.namespace)
    FindingPrinter().show(loaded.findings)
    if not (flags.dry_run and flags.output):
        with SyncClient.connect() as client:
            create = partial(submit, client, loaded, APPLY_MODE_CREATE, dry_run=flags.dry_run)
            applied = create() if guard is None else guard.run(create)
        for name, outcome in () if flags.output or quiet else applied.outcomes:
            write_lines([f"{name} {outcome}" + (" (dry run)" if flags.dry_run else "")])
    if flags.output:
        print_objects([(find_kind(obj["kind"]), obj)], flags.output, as_list=False)


def build_object(kind: str, api_version: str, name: str, spec: dict[str, Any]) -> Object:
    """Build an object with an `app` label, as kubectl's generators do."""
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}


def build_workload(
    kind: str,
    name: str,
    image: str,
    *,
    command: Sequence[str] = (),
    replicas: int | None = None,
    port: int = 0,
) -> Object:
    """Build a Deployment or a Job with one container."""
    container: dict[str, Any] = {"name": name.partition(".")[0], "image": image}
    if command:
        container["command"] = list(command)
    if port:
        container["ports"] = [{"containerPort": port}]
    pod: dict[str, Any] = {"containers": [container]}
    if kind == "Job":
        pod["restartPolicy"] = "Never"
        return build_object(kind, "batch/v1", name, {"template": {"spec": pod}})
    labels = {"app": name}
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    return build_object(kind, "apps/v1", name, spec)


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


SERVICE_TYPES = {"clusterip": "ClusterIP", "nodeport": "NodePort", "loadbalancer": "LoadBalancer"}
INGRESS_RULE = re.compile(r"([^/=]*)(/[^=]*)=([\w.-]+):([\w-]+)(?:,tls(?:=([\w.-]+))?)?")


@dataclass(frozen=True, slots=True)
class RouteFlags(RoleFlags):
    tcp: Annotated[StringList, repeatable("PORT[:TARGET]", "TCP port of a service.")] = empty_list()
    rule: Annotated[
        StringList,
        repeatable("HOST/PATH=SERVICE:PORT[,tls=SECRET]", "Ingress rule; PATH* matches a prefix."),
    ] = empty_list()
    ingress_class: Annotated[str, typer.Option("--class", help="Ingress class.")] = ""


def build_service_or_ingress(kind: str, args: Sequence[str], flags: RouteFlags) -> Object:
    """Build the object for `service TYPE NAME` or `ingress NAME`. Raises InvalidInput."""
    return _service(args, flags) if kind == "Service" else _ingress(args, flags)


def _service(args: Sequence[str], flags: RouteFlags) -> Object:
    """Build a Service that selects the pods labelled `app=NAME`."""
    kind, name = args if len(args) == 2 else ("", "")
    if kind not in SERVICE_TYPES or not flags.tcp:
        raise InvalidInput(
            f"expected service {'|'.join(SERVICE_TYPES)} NAME --tcp=PORT:TARGET",
            remedy="create service clusterip web --tcp=80:8080",
        )
    ports = [_service_port(text) for text in flags.tcp]
    spec = {"type": SERVICE_TYPES[kind], "selector": {"app": name}, "ports": ports}
    return build_object("Service", "v1", name, spec)


def _service_port(text: str) -> dict[str, Any]:
    port, _, target = text.partition(":")
    if not port.isdecimal() or (target and not target.isdecimal()):
        raise InvalidInput(f"--tcp {text}: expected PORT or PORT:TARGET", remedy="--tcp=80:8080")
    return {"name": text.replace(":", "-"), "port": int(port), "targetPort": int(target or port)}


def _ingress(args: Sequence[str], flags: RouteFlags) -> Object:
    if len(args) != 1 or not flags.rule:
        remedy = 'create ingress shop --rule="shop.example/*=web:80"'
        raise InvalidInput("expected ingress NAME --rule=HOST/PATH=SERVICE:PORT", remedy=remedy)
    rules, tls = [], []
    for text in flags.rule:
        match = INGRESS_RULE.fullmatch(text)
        if match is None:
            remedy = '--rule="shop.example/*=web:80"'
            raise InvalidInput(f"--rule {text}: expected HOST/PATH=SERVICE:PORT", remedy=remedy)
        host, path, service, port, secret = match.groups()
        number = {"number": int(port)} if port.isdecimal() else {"name": port}
        http_path = {
            "path": path.rstrip("*"),
            "pathType": "Prefix" if path.endswith("*") else "Exact",
            "backend": {"service": {"name": service, "port": number}},
        }
        rules.append({**({"host": host} if host else {}), "http": {"paths": [http_path]}})
        if ",tls" in text:
            tls.append({"hosts": [host], **({"secretName": secret} if secret else {})})
    spec: dict[str, Any] = {"rules": rules, **({"tls": tls} if tls else {})}
    if flags.ingress_class:
        spec["ingressClassName"] = flags.ingress_class
    return build_object("Ingress", "networking.k8s.io/v1", args[0], spec)


@dataclass(frozen=True, slots=True)
class CreateFlags(RouteFlags):
    image: Annotated[str, typer.Option(help="Image of a deployment, job or cronjob.")] = ""
    replicas: Annotated[int, typer.Option(min=0, help="Number of replicas of a deployment.")] = 1
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Port that the container listens on.")
    ] = 0
    schedule: Annotated[str, typer.Option(help="Schedule of a cronjob, such as '*/5 * * * *'.")] = (
        ""
    )
    from_: Annotated[
        str, typer.Option("--from", metavar="cronjob/NAME", help="Create a job from this cronjob.")
    ] = ""
    from_file: FromFileOption = None
    from_literal: FromLiteralOption = None
    from_env_file: FromEnvFileOption = None
    cert: Annotated[str, typer.Option(metavar="FILE", help="Certificate of a tls secret.")] = ""
    key: Annotated[str, typer.Option(metavar="FILE", help="Private key of a tls secret.")] = ""
    type_: Annotated[str, typer.Option("--type", help="Type of a generic secret.")] = "Opaque"
    docker_server: Annotated[
        str, typer.Option(metavar="HOST", help="Registry of a docker-registry secret.")
    ] = "docker.io"
    docker_username: Annotated[str, typer.Option(help="User name for the registry.")] = ""
    docker_password: Annotated[str, typer.Option(help="Password for the registry.")] = ""
    docker_email: Annotated[str, typer.Option(hidden=True)] = ""
    output: Annotated[
        str,
        typer.Option(
            "--output", "-o", metavar="yaml|json|name", help="Print the resource in this format."
        ),
    ] = ""


def generate(args: list[str], flags: CreateFlags) -> Object:  # noqa: PLR0911  one per kind
    """Build the object for `KIND NAME [COMMAND...]`. Raises InvalidInput."""
    kind = find_kind(args[0])
    if kind.name == "Secret":
        return _secret(args[1:], flags)
    if kind.name in {"Service", "Ingress"}:
        return build_service_or_ingress(kind.name, args[1:], flags)
    if len(args) < 2:
        raise InvalidInput(f"a name is required for the {kind.name}")
    name, command = args[1], args[2:]
    match kind.name:
        case "Namespace":
            return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        case "ConfigMap":
            return _config_map(name, flags)
        case "Job" if flags.from_:
            return _job_from_cron_job(name, flags)
        case "Deployment" | "Job":
            replicas, port = flags.replicas, flags.port
            _require(flags.image, "--image")
            return build_workload(
                kind.name, name, flags.image, command=command, replicas=replicas, port=port
            )
        case "CronJob":
            _require(flags.image, "--image")
            _require(flags.schedule, "--schedule")
            job = build_workload("Job", name, flags.image, command=command)
            spec = {"schedule": flags.schedule, "jobTemplate": {"spec": job["spec"]}}
            return build_object("CronJob", "batch/v1", name, spec)
        case name_of_kind if name_of_kind in RBAC_KINDS:
            return build_rbac_object(name_of_kind, name, flags)
        case _:
            raise InvalidInput(
                f"{kind.plural} can only be created from a manifest", remedy="use create -f FILE"
            )


def _require(value: str, flag: str) -> None:
    if not value:
        raise InvalidInput(f"{flag} is required")


def _config_map(name: str, flags: CreateFlags) -> Object:
    content = read_content("", flags.from_file, flags.from_literal, flags.from_env_file).entries
    text: dict[str, str] = {}
    binary: dict[str, str] = {}
    for key, data in content.items():
        try:
            text[key] = data.decode()
        except UnicodeDecodeError:
            binary[key] = _base64(data)
    config_map: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name},
    }
    return {**config_map, "data": text, **({"binaryData": binary} if binary else {})}


def _secret(args: list[str], flags: CreateFlags) -> Object:
    """Build the Secret for `secret generic NAME` or `secret tls NAME`."""
    kind, name = args if len(args) == 2 else ("", "")
    if kind == "generic":
        content = read_content(
            "", flags.from_file, flags.from_literal, flags.from_env_file, decrypt=True
        )
        data, type_ = content.entries, flags.type_
    elif kind == "tls":
        _require(flags.cert and flags.key, "each of --cert and --key")
        files = {"tls.crt": flags.cert, "tls.key": flags.key}
        data, type_ = (
            {key: read_input_file(path) for key, path in files.items()},
            "kubernetes.io/tls",
        )
    else:
        raise InvalidInput(
            "expected secret generic NAME, or secret tls NAME",
            remedy="for a registry, use swarmpy registry login",
        )
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name},
        "type": type_,
        "data": {key: _base64(content) for key, content in data.items()},
    }


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _job_from_cron_job(name: str, flags: CreateFlags) -> Object:
    """Build a Job from the job template of the CronJob named by --from."""
    targets = parse_targets([flags.from_])
    if targets[0].kind.name != "CronJob":
        raise InvalidInput(f"invalid --from {flags.from_!r}: expected cronjob/NAME")
    selection = Selection(flags.namespace or DEFAULT_NAMESPACE)
    with SyncClient.connect() as client:
        [(_, cron_job)] = select_objects(
            fetch_snapshot(client, targets, selection), targets, selection
        )
    return build_object("Job", "batch/v1", name, cron_job["spec"]["jobTemplate"]["spec"])
