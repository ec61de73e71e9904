from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.base import StringList, empty_list, repeatable
from swarmpy.cli.kubectl.making import build_object
from swarmpy.cli.kubectl.roles import RoleFlags
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object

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
