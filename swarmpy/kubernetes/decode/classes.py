"""Decodes the kinds that only affect other objects: classes, LimitRange and ResourceQuota.

They become no native object. `swarmpy.kubernetes.controllers` reads them from the store.
"""

from swarmpy.core.model.kubernetes.claims import LOCAL_PROVISIONER
from swarmpy.core.model.kubernetes.kubernetes_object import INGRESS_CONTROLLER
from swarmpy.kubernetes.decode.context import DEFAULT_NAMESPACE, DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.decode.volume_policies import POLICY_KEYS, read_policies
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import VolumeSpec

NO_PROVISIONER = "kubernetes.io/no-provisioner"
"""The provisioner of a class whose claims only bind to existing PersistentVolumes."""
NGINX_CONTROLLER = "k8s.io/ingress-nginx"
BUILT_IN_CONTROLLERS = frozenset({INGRESS_CONTROLLER, NGINX_CONTROLLER})
"""The IngressClass controllers that the built-in router stands in for."""
_ENGINE_VOLUMES = "volumes are created by each node's container engine"
IGNORED_STORAGE_FIELDS = {
    "allowedTopologies": "a volume is created on the node of its first pod",
    "mountOptions": _ENGINE_VOLUMES,
}


def read_storage_class(
    item: Reader, _metadata: Metadata, context: DecodeContext, _builder: ApplyRequestBuilder
) -> list[ObjectName]:
    provisioner = item.text("provisioner")
    if not provisioner:
        item.error("provisioner", "is missing", f"{LOCAL_PROVISIONER} or {NO_PROVISIONER}")
    elif provisioner not in {LOCAL_PROVISIONER, NO_PROVISIONER}:
        context.ignore(item, {"provisioner": _ENGINE_VOLUMES})
    item.choice("reclaimPolicy", dict.fromkeys(("Delete", "Retain"), True), default=True)
    modes = dict.fromkeys(("Immediate", "WaitForFirstConsumer"), True)
    item.choice("volumeBindingMode", modes, default=True)
    item.boolean("allowVolumeExpansion")  # A volume can use its whole disk.
    context.ignore(item, IGNORED_STORAGE_FIELDS)
    if (parameters := item.section("parameters")) is not None:
        read_policies(parameters, VolumeSpec(), DEFAULT_NAMESPACE)
        others = (key for key in parameters.names() if key not in POLICY_KEYS.values())
        context.ignore(parameters, dict.fromkeys(others, _ENGINE_VOLUMES))
    return []


def read_ingress_class(
    item: Reader, _metadata: Metadata, context: DecodeContext, _builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None or not section.text("controller"):
        item.error("spec", "has no controller", "a name such as swarmpy.io/ingress")
        return []
    if section.text("controller") in BUILT_IN_CONTROLLERS:
        context.ignore(section, {"parameters": "the built-in router has no parameters"})
    section.value("parameters")
    section.done()
    return []


def read_policy(
    item: Reader, _metadata: Metadata, _context: DecodeContext, _builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Accept a LimitRange or ResourceQuota. The API schema validates its spec."""
    item.value("spec")
    return []
