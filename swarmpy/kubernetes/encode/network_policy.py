"""Encodes network policies as NetworkPolicy objects."""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.protocol import format_protocol
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, format_selector
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, sorted_by_key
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


def network_policies(swarm: ClusterView) -> Iterator[Object]:
    for policy in swarm.sources("network_policies"):
        spec = policy.spec
        name, namespace = swarm.name(spec.name, policy.stack_id), swarm.namespace(policy.stack_id)
        limits = (("Ingress", spec.limits_ingress), ("Egress", spec.limits_egress))
        yield {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": metadata(policy, name, namespace=namespace, labels=spec.labels),
            "spec": {
                "podSelector": _selector(spec.tasks),
                "policyTypes": [kind for kind, is_limited in limits if is_limited],
                **omit_empty(
                    ingress=_rules(spec.ingress, "from"), egress=_rules(spec.egress, "to")
                ),
            },
        }


def _selector(label_selector: LabelSelector) -> Object:
    return omit_empty(
        matchLabels=sorted_by_key(label_selector.labels),
        matchExpressions=[
            {
                "key": requirement.key,
                "operator": _OPERATORS[requirement.operator],
                **omit_empty(values=[*requirement.values]),
            }
            for requirement in label_selector.requirements
        ],
    )


def _rules(rules: Iterable[PolicyRule], peers: str) -> list[Object]:
    return [
        omit_empty(**{peers: [*map(_peer, rule.peers)]}, ports=[*map(_port, rule.ports)])
        for rule in rules
    ]


def _peer(peer: PolicyPeer) -> Object:
    if peer.subnet:
        block = {"cidr": peer.subnet, "except": list(getattr(peer, "except"))}
        return {"ipBlock": omit_empty(**block)}
    fields = {}
    if peer.HasField("stacks"):
        fields["namespaceSelector"] = _selector(peer.stacks)
    if peer.HasField("tasks"):
        fields["podSelector"] = _selector(peer.tasks)
    return fields


def _port(port: PolicyPort) -> Object:
    protocol = format_protocol(port.protocol).upper()
    return omit_empty(protocol=protocol, port=port.name or port.port, endPort=port.last_port)


NETWORK_POLICY_COLUMNS = (
    NAME,
    Column(
        "POD-SELECTOR",
        lambda obj, _: format_selector(obj["spec"].get("podSelector", {}).get("matchLabels", {})),
    ),
    AGE,
)
