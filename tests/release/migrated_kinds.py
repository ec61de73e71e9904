"""A change to each object of migrated_kinds.yaml, and how it shows in the native object."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import yaml

MANIFEST = Path(__file__).with_suffix(".yaml")
OBJECTS = {obj["kind"]: obj for obj in yaml.safe_load_all(MANIFEST.read_text())}
SCALABLE = ("Deployment", "ReplicaSet", "ReplicationController", "StatefulSet")


class Change(NamedTuple):
    patch: dict
    """A JSON merge patch."""
    table: str
    """The native object's field in `Changes`."""
    is_applied: Callable[[Any], bool]
    """Gets the native object's spec."""


def label(table):
    patch = {"metadata": {"labels": {"tier": "changed"}}}
    return Change(patch, table, lambda spec: spec.labels.get("tier") == "changed")


NEW_IMAGE = "swarmpy/hello:2"
NEW_POD = {"containers": [{"name": "main", "image": NEW_IMAGE}], "volumes": None}
NEW_TEMPLATE = Change(
    {"spec": {"template": {"spec": NEW_POD}}},
    "service",
    lambda spec: spec.task.containers[0].image == NEW_IMAGE,
)
NEW_RULES = {"rules": [{"apiGroups": [""], "resources": ["nodes", "pods"], "verbs": ["list"]}]}
NEW_SUBJECTS = {"subjects": [{"kind": "ServiceAccount", "name": "viewer", "namespace": "team"}]}
NEW_USERS = ["system:serviceaccount:team:viewer"]
NEW_ROUTE = {**OBJECTS["Ingress"]["spec"]["rules"][0], "host": "changed.example"}
CHANGES = {
    "ClusterRole": Change(NEW_RULES, "role", lambda spec: spec.rules[0].verbs == ["list"]),
    "ClusterRoleBinding": Change(
        NEW_SUBJECTS, "role_binding", lambda spec: spec.users == NEW_USERS
    ),
    "ConfigMap": Change(
        {"data": {"title": "second"}}, "config", lambda spec: spec.entries["title"] == b"second"
    ),
    "CronJob": Change(
        {"spec": {"schedule": "1 0 29 2 *"}}, "cron_job", lambda spec: spec.schedule[0] == "1"
    ),
    "DaemonSet": NEW_TEMPLATE,
    "Deployment": Change(
        {"spec": {"template": {"metadata": {"labels": {"tier": "changed"}}}}},
        "service",
        lambda spec: spec.task.labels.get("tier") == "changed",
    ),
    "HorizontalPodAutoscaler": Change(
        {"spec": {"maxReplicas": 2}}, "service", lambda spec: spec.autoscale.max_replicas == 2
    ),
    "Ingress": Change(
        {"spec": {"rules": [NEW_ROUTE]}},
        "route",
        lambda spec: spec.matches[0].hosts == ["changed.example"],
    ),
    "Job": label("service"),
    "NetworkPolicy": Change(
        {"spec": {"podSelector": {"matchLabels": {"app": "another"}}}},
        "network_policy",
        lambda spec: "another" in str(spec),
    ),
    "PersistentVolumeClaim": label("volume"),
    "Pod": label("service"),
    "PodDisruptionBudget": Change(
        {"spec": {"maxUnavailable": 2}},
        "service",
        lambda spec: spec.disruption.max_unavailable.count == 2,
    ),
    "ReplicaSet": NEW_TEMPLATE,
    "ReplicationController": NEW_TEMPLATE,
    "Role": Change(NEW_RULES, "role", lambda spec: spec.rules[0].verbs == ["list"]),
    "RoleBinding": Change(NEW_SUBJECTS, "role_binding", lambda spec: spec.users == NEW_USERS),
    "Service": Change(
        {"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30081}]}},
        "load_balancer",
        lambda spec: spec.ports[0].published == 30081,
    ),
    "ServiceAccount": label("account"),
    "StatefulSet": label("service"),
}


def native_name(kind):
    metadata = OBJECTS[kind]["metadata"]
    return "_".join(filter(None, (metadata.get("namespace"), metadata["name"])))


def native_specs(rows, kind):
    """Return the specs for a kind's object from a store's rows; for a config, all versions."""
    return [
        row.spec
        for row in getattr(rows, CHANGES[kind].table)
        if row.spec.name.partition(".")[0] == native_name(kind)
    ]


def changed_kinds(rows):
    return {
        kind
        for kind, change in CHANGES.items()
        if any(map(change.is_applied, native_specs(rows, kind)))
    }
