"""Refuses the deployments of SwarmPy's clients before 0.7.

Clients send no version, so they are recognized by what a deployment lacks. In other calls they
look like those of 0.7. Clients before 0.5 look like any other gRPC program, and are served as one.
"""

from collections.abc import Container

from swarmpy.errors import WrongState
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.rpc.call_warnings import READS_FINDINGS


def require_supported_client(metadata_keys: Container[str], request: DeployStackRequest) -> None:
    """Raise WrongState if a request that no manager has forwarded is from a client before 0.7."""
    is_swarmpy = READS_FINDINGS[0] in metadata_keys
    is_before_0_6 = not request.knows_stack_variables
    # Since 0.7, a deployment from a checkout also describes what it took from there.
    is_before_0_7 = request.HasField("origin") and not request.HasField("inputs")
    if is_swarmpy and (is_before_0_6 or is_before_0_7):
        raise WrongState(
            "this client is from a version of SwarmPy before 0.7, which cannot deploy to this "
            "swarm; nothing has changed",
            remedy="upgrade the client to the managers' version; see docs/operations/upgrades.md",
        )
