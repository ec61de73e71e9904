"""All that manifests ask for, gathered object by object until it is sent as one request."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.passwords import Lock, hand_out_passwords
from swarmpy.kubernetes.decode.request import Average
from swarmpy.kubernetes.decode.undeclared_ports import open_undeclared
from swarmpy.manifest.tree import Place
from swarmpy.pb.access_pb2 import RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, ObjectName, ServiceCare
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec, TaskSpec, VolumeScope, VolumeSpec

PODS = "pods"
"""The network that all pods are on, of whichever namespace: Kubernetes knows one."""
HOST = "host"
SHARED = {
    PODS: NetworkSpec(name=PODS, subnet="10.244.0.0/16"),
    HOST: NetworkSpec(name=HOST, driver="host"),
}
"""Networks of no stack, made where there is none of their name. Pods are more than fit into the
subnet that a network is given without asking.
"""


@dataclass(frozen=True, slots=True)
class AskedObject:
    """One object of a manifest, and what it is in the swarm."""

    kind: str
    """As kubectl says it: "deployment.apps"."""
    name: str
    place: Place
    parts: tuple[ObjectName, ...]


@dataclass(frozen=True, slots=True)
class Offer:
    """A PersistentVolume: what a claim may turn out to be."""

    name: str
    storage_class: str
    options: Mapping[str, str]
    scope: VolumeScope.ValueType


@dataclass(frozen=True, slots=True)
class Claim:
    spec: VolumeSpec
    """Written to when it is bound."""
    storage_class: str
    volume: str
    """Name of the PersistentVolume that it asks for; "" for any."""


@dataclass(slots=True)
class Asked:
    objects: list[AskedObject] = field(default_factory=list)
    stacks: dict[str, StackSpec] = field(default_factory=dict)
    declared: list[str] = field(default_factory=list)
    """Namespaces that are objects themselves."""
    networks: set[str] = field(default_factory=set)
    care: list[ServiceCare] = field(default_factory=list)
    averages: list[tuple[ServiceCare, Average]] = field(default_factory=list)
    """Amounts that autoscalers aim at, and where each is to be a share."""
    unsized: list[str] = field(default_factory=list)
    """Services whose manifest leaves their size open."""
    claims: list[Claim] = field(default_factory=list)
    offers: list[Offer] = field(default_factory=list)
    locks: list[Lock] = field(default_factory=list)
    roles: list[RoleSpec] = field(default_factory=list)
    """Of no namespace, as are these bindings."""
    role_bindings: list[RoleBindingSpec] = field(default_factory=list)

    def stack(self, metadata: Metadata) -> StackSpec:
        """Return the stack that an object is in, to add to."""
        return self.stacks.setdefault(metadata.namespace, StackSpec(name=metadata.namespace))

    def note_networks(self, task: TaskSpec) -> None:
        """Have the shared networks made that a task is on."""
        self.networks.update({one.network for one in task.networks} & set(SHARED))

    def request(self) -> ApplyObjectsRequest:
        """Return the call that makes or changes all of it.

        Raises:
            InvalidManifest: a Secret is missing that is needed now.
        """
        hand_out_passwords(self.stacks.values(), self.locks)
        open_undeclared(self.stacks.values())
        return ApplyObjectsRequest(
            stacks=self.stacks.values(),
            declared=self.declared,
            networks=[SHARED[name] for name in sorted(self.networks)],
            care=self.care,
            unsized=self.unsized,
            roles=self.roles,
            role_bindings=self.role_bindings,
        )
