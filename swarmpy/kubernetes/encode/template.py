"""The template of a pod: what all tasks of one version of a service have in common."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from swarmpy.kubernetes.encode.fields import in_order
from swarmpy.kubernetes.encode.pod_spec import pod_spec
from swarmpy.kubernetes.encode.pod_volumes import Local
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import PortConfig

HASH_LETTERS = "bcdfghjklmnpqrstvwxz2456789"
"""No vowels, and nothing that looks like one: no words come about.  Source: Kubernetes."""
HASH_LENGTH = 10


@dataclass(frozen=True, slots=True)
class Template:
    hash: str
    """Ends the name of its ReplicaSet; another one for any other template."""
    labels: dict[str, str]
    spec: dict[str, Any]
    """Shared by all pods made from it: read it, do not write to it."""

    def plainly(self) -> dict[str, Any]:
        """Return it as workloads show it."""
        return {"metadata": {"labels": self.labels}, "spec": self.spec}


def template(spec: TaskSpec, ports: Iterable[PortConfig], local: Local, *, ends: bool) -> Template:
    """Return the template of what a task is asked to be; see `pod_spec`."""
    pod = pod_spec(spec, ports, local, ends=ends)
    return Template(template_hash(spec), in_order(spec.labels), pod)


def template_hash(spec: TaskSpec) -> str:
    digest = hashlib.sha256(spec.SerializeToString(deterministic=True)).digest()
    return "".join(HASH_LETTERS[byte % len(HASH_LETTERS)] for byte in digest[:HASH_LENGTH])
