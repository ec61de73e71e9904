"""The tables of what is not made of pods."""

from __future__ import annotations

from swarmpy.kubernetes.encode.age import since
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns_columns import AGE, NAME, NOTHING, selector, text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.node import ROLE_LABEL


def _node_status(node: Object, _now_s: float) -> str:
    [ready] = (one["status"] for one in node["status"]["conditions"] if one["type"] == "Ready")
    word = "Ready" if ready == "True" else "NotReady"
    return f"{word},SchedulingDisabled" if node["spec"].get("unschedulable") else word


def _roles(node: Object, _now_s: float) -> str:
    labels = node["metadata"]["labels"]
    roles = sorted(key.removeprefix(ROLE_LABEL) for key in labels if key.startswith(ROLE_LABEL))
    return ",".join(roles) or NOTHING


def _info(header: str, field: str, *, wide: bool = False) -> Column:
    return Column(header, lambda node, _: text(node, "status", "nodeInfo", field), wide)


NODE_COLUMNS = (
    NAME,
    Column("STATUS", _node_status),
    Column("ROLES", _roles),
    AGE,
    _info("VERSION", "kubeletVersion"),
    Column("INTERNAL-IP", lambda node, _: node["status"]["addresses"][0]["address"], wide=True),
    _info("OS", "operatingSystem", wide=True),
    _info("ARCHITECTURE", "architecture", wide=True),
    _info("CONTAINER-RUNTIME", "containerRuntimeVersion", wide=True),
)


def _external(service: Object, _now_s: float) -> str:
    spec = service["spec"]
    if spec["type"] == "ExternalName":
        return str(spec["externalName"])
    ingress = service["status"]["loadBalancer"].get("ingress", ())
    addresses = [*spec.get("externalIPs", ()), *(one["ip"] for one in ingress)]
    waits = "<pending>" if spec["type"] == "LoadBalancer" else NOTHING
    return ",".join(addresses) or waits


def _ports(service: Object, _now_s: float) -> str:
    found = [
        f"{port['port']}:{port['nodePort']}/{port['protocol']}"
        if port.get("nodePort", port["port"]) != port["port"]
        else f"{port['port']}/{port['protocol']}"
        for port in service["spec"].get("ports", ())
    ]
    return ",".join(found) or NOTHING


SERVICE_COLUMNS = (
    NAME,
    Column("TYPE", lambda one, _: one["spec"]["type"]),
    Column("CLUSTER-IP", lambda one, _: one["spec"].get("clusterIP") or NOTHING),
    Column("EXTERNAL-IP", _external),
    Column("PORT(S)", _ports),
    AGE,
    Column("SELECTOR", lambda one, _: selector(one["spec"].get("selector", {})), wide=True),
)


def _keys(one: Object, _now_s: float) -> str:
    return str(len(one.get("data", ())) + len(one.get("binaryData", ())))


CONFIG_MAP_COLUMNS = (NAME, Column("DATA", _keys), AGE)
SECRET_COLUMNS = (NAME, Column("TYPE", lambda one, _: one["type"]), Column("DATA", _keys), AGE)
NAMESPACE_COLUMNS = (NAME, Column("STATUS", lambda one, _: one["status"]["phase"]), AGE)


def _involved(event: Object, _now_s: float) -> str:
    return f"{event['involvedObject']['kind'].lower()}/{event['involvedObject']['name']}"


EVENT_COLUMNS = (
    Column("LAST SEEN", lambda event, now_s: since(event["lastTimestamp"], now_s)),
    Column("TYPE", lambda event, _: event["type"]),
    Column("REASON", lambda event, _: event["reason"]),
    Column("OBJECT", _involved),
    Column("MESSAGE", lambda event, _: event["message"]),
)
