from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.base import Texts, many, none
from swarmpy.cli.kubectl.making import written
from swarmpy.cli.kubectl.roles import RoleFlags
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object

TYPES = {"clusterip": "ClusterIP", "nodeport": "NodePort", "loadbalancer": "LoadBalancer"}
RULE = re.compile(r"([^/=]*)(/[^=]*)=([\w.-]+):([\w-]+)(?:,tls(?:=([\w.-]+))?)?")


@dataclass(frozen=True, slots=True)
class RouteFlags(RoleFlags):
    tcp: Annotated[Texts, many("PORT[:TARGET]", "TCP port of a service.")] = none()
    rule: Annotated[
        Texts, many("HOST/PATH=SERVICE:PORT[,tls=SECRET]", "Ingress rule; PATH* matches a prefix.")
    ] = none()
    ingress_class: Annotated[str, typer.Option("--class", help="Ingress class.")] = ""


def route_object(kind: str, words: Sequence[str], flags: RouteFlags) -> Object:
    """Build the object for `service TYPE NAME` or `ingress NAME`. Raises InvalidInput."""
    return _service(words, flags) if kind == "Service" else _ingress(words, flags)


def _service(words: Sequence[str], flags: RouteFlags) -> Object:
    """Build a Service that selects the pods labelled `app=NAME`."""
    kind, name = words if len(words) == 2 else ("", "")
    if kind not in TYPES or not flags.tcp:
        raise InvalidInput(
            f"expected service {'|'.join(TYPES)} NAME --tcp=PORT:TARGET",
            remedy="create service clusterip web --tcp=80:8080",
        )
    ports = [_port(text) for text in flags.tcp]
    spec = {"type": TYPES[kind], "selector": {"app": name}, "ports": ports}
    return written("Service", "v1", name, spec)


def _port(text: str) -> dict[str, Any]:
    port, _, target = text.partition(":")
    if not port.isdecimal() or (target and not target.isdecimal()):
        raise InvalidInput(f"--tcp {text}: expected PORT or PORT:TARGET", remedy="--tcp=80:8080")
    return {"name": text.replace(":", "-"), "port": int(port), "targetPort": int(target or port)}


def _ingress(words: Sequence[str], flags: RouteFlags) -> Object:
    if len(words) != 1 or not flags.rule:
        remedy = 'create ingress shop --rule="shop.example/*=web:80"'
        raise InvalidInput("expected ingress NAME --rule=HOST/PATH=SERVICE:PORT", remedy=remedy)
    rules, tls = [], []
    for text in flags.rule:
        match = RULE.fullmatch(text)
        if match is None:
            remedy = '--rule="shop.example/*=web:80"'
            raise InvalidInput(f"--rule {text}: expected HOST/PATH=SERVICE:PORT", remedy=remedy)
        host, path, service, port, secret = match.groups()
        number = {"number": int(port)} if port.isdecimal() else {"name": port}
        one = {
            "path": path.rstrip("*"),
            "pathType": "Prefix" if path.endswith("*") else "Exact",
            "backend": {"service": {"name": service, "port": number}},
        }
        rules.append({**({"host": host} if host else {}), "http": {"paths": [one]}})
        if ",tls" in text:
            tls.append({"hosts": [host], **({"secretName": secret} if secret else {})})
    spec: dict[str, Any] = {"rules": rules, **({"tls": tls} if tls else {})}
    if flags.ingress_class:
        spec["ingressClassName"] = flags.ingress_class
    return written("Ingress", "networking.k8s.io/v1", words[0], spec)
