"""Whom the pods of a service belong to."""

from __future__ import annotations

from typing import Any

from swarmpy.core.model.kind import API_VERSION, DEPLOYMENT, kind_of
from swarmpy.kubernetes.encode.cluster import Swarm
from swarmpy.kubernetes.encode.metadata import owner_reference
from swarmpy.kubernetes.encode.template import Template
from swarmpy.pb.objects_pb2 import Service


def owner_of_pod(swarm: Swarm, service: Service, made_like: Template) -> dict[str, Any] | None:
    """Return who looks after the pods of a service; of a Deployment, the ReplicaSet between."""
    kind, name = kind_of(service), swarm.name(service.spec.name, service.stack_id)
    if kind == "Pod":
        return None
    if kind == DEPLOYMENT:
        uid = replica_set_id(service, made_like.hash)
        return owner_reference("apps/v1", "ReplicaSet", f"{name}-{made_like.hash}", uid)
    return owner_reference(API_VERSION[kind], kind, name, service.id)


def replica_set_id(service: Service, template_hash: str) -> str:
    return f"{service.id}-{template_hash}"
