"""Reads backup and standby settings from a claim's annotations or a StorageClass's parameters.

swarmpy.io/standby: "{every: 30s, failover: auto}"
"""

from swarmpy.core.model.volumes import POLICY_FIELDS, copy_policy
from swarmpy.errors import InvalidInput
from swarmpy.manifest.compose.volume_policies import parse_policy
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import VolumeSpec

POLICY_KEYS = {field: f"swarmpy.io/{field}" for field in POLICY_FIELDS}


def read_policies(values: Reader | None, spec: VolumeSpec, namespace: str) -> None:
    """Set the policies that annotations or parameters state."""
    for field, key in POLICY_KEYS.items():
        if values is None or not values.has(key):
            continue
        try:
            copy_policy(field, parse_policy(field, values.text(key), f"{namespace}_"), spec)
        except InvalidInput as error:
            values.error(key, error.message)


def read_claim_policies(claim: Reader, spec: VolumeSpec, namespace: str) -> None:
    metadata = claim.section("metadata")
    read_policies(metadata and metadata.section("annotations"), spec, namespace)
