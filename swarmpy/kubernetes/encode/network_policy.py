"""Encodes network policies as NetworkPolicy objects."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.model.protocol import protocol_word
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns import AGE, NAME, selector
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import given, in_order, metadata
from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_DOES_NOT_EXIST,
    LABEL_OPERATOR_EXISTS,
    LABEL_OPERATOR_IN,
    LABEL_OPERATOR_NOT_IN,
    LabelSelector,
    PolicyPeer,
    PolicyPort,
    PolicyRule,
)

_OPERATORS = {
    LABEL_OPERATOR_IN: "In",
    LABEL_OPERATOR_NOT_IN: "NotIn",
    LABEL_OPERATOR_EXISTS: "Exists",
    LABEL_OPERATOR_DOES_NOT_EXIST: "DoesNotExist",
}


def network_policies(swarm: Swarm) -> Iterator[Object]:
    for row in swarm.rows("network_policies"):
        spec = row.spec
        name, namespace = swarm.name(spec.name, row.stack_id), swarm.namespace(row.stack_id)
        limits = (("Ingress", spec.limits_ingress), ("Egress", spec.limits_egress))
        yield {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": metadata(row, name, namespace=namespace, labels=spec.labels),
            "spec": {
                "podSelector": _selector(spec.tasks),
                "policyTypes": [kind for kind, is_limited in limits if is_limited],
                **given(ingress=_rules(spec.ingress, "from"), egress=_rules(spec.egress, "to")),
            },
        }


def _selector(one: LabelSelector) -> Object:
    return given(
        matchLabels=in_order(one.labels),
        matchExpressions=[
            {"key": each.key, "operator": _OPERATORS[each.operator], **given(values=[*each.values])}
            for each in one.requirements
        ],
    )


def _rules(rules: Iterable[PolicyRule], peers: str) -> list[Object]:
    return [
        given(**{peers: [*map(_peer, rule.peers)]}, ports=[*map(_port, rule.ports)])
        for rule in rules
    ]


def _peer(peer: PolicyPeer) -> Object:
    if peer.subnet:
        block = {"cidr": peer.subnet, "except": list(getattr(peer, "except"))}
        return {"ipBlock": given(**block)}
    found = {}
    if peer.HasField("stacks"):
        found["namespaceSelector"] = _selector(peer.stacks)
    if peer.HasField("tasks"):
        found["podSelector"] = _selector(peer.tasks)
    return found


def _port(port: PolicyPort) -> Object:
    protocol = protocol_word(port.protocol).upper()
    return given(protocol=protocol, port=port.name or port.port, endPort=port.last_port)


NETWORK_POLICY_COLUMNS = (
    NAME,
    Column(
        "POD-SELECTOR", lambda one, _: selector(one["spec"]["podSelector"].get("matchLabels", {}))
    ),
    AGE,
)
