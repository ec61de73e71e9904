"""/swarm: the cluster's settings and unlock key. Membership is managed with `swarmpy`."""

import base64
from contextlib import suppress

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from starlette.requests import Request
from starlette.responses import Response

from swarmpy.core.allocator.subnets import SUBNET_PREFIX_LENGTH
from swarmpy.core.orchestrator.reaper import DEFAULT_HISTORY
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.swarm.exchange import (
    body_of,
    client_of,
    flag,
    meta,
    require_version,
    respond,
    version_of,
)
from swarmpy.dockerapi.swarm.from_native import nanoseconds
from swarmpy.dockerapi.swarm.schema import SWARM_SPEC, Json, decode
from swarmpy.dockerapi.swarm.stored import from_record, to_record
from swarmpy.dockerapi.swarm.to_native import NANOSECONDS
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER

NAME = "default"
NO_TOKEN = "NOT-A-TOKEN:run-swarmpy-token-create"  # noqa: S105
DATA_PATH_PORT = 7948
DEFAULT_HEARTBEAT_S = 2.0
DEFAULT_CERTIFICATE_TTL_S = 90 * 86400.0
DEFAULT_POOLS = ["10.48.0.0/12"]
DOCKER_RAFT_DEFAULTS = {
    "SnapshotInterval": 10000,
    "KeepOldSnapshots": 0,
    "LogEntriesForSlowFollowers": 500,
    "ElectionTick": 10,
    "HeartbeatTick": 1,
}
TOKEN_FLAGS = {"rotateWorkerToken": NODE_ROLE_WORKER, "rotateManagerToken": NODE_ROLE_MANAGER}


def tls_info(cluster: Cluster) -> Json:
    certificate = x509.load_pem_x509_certificate(cluster.ca_certificate_pem)
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return {
        "TrustRoot": cluster.ca_certificate_pem.decode(),
        "CertIssuerSubject": base64.b64encode(certificate.subject.public_bytes()).decode(),
        "CertIssuerPublicKey": base64.b64encode(key).decode(),
    }


def _spec(spec: ClusterSpec) -> Json:
    written = decode({}, SWARM_SPEC)
    with suppress(InvalidInput):
        written = decode(from_record(spec.docker), SWARM_SPEC)
    expiry = nanoseconds(spec.node_certificate_ttl_s or DEFAULT_CERTIFICATE_TTL_S)
    return {
        "Name": NAME,
        "Labels": written["Labels"],
        "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history or DEFAULT_HISTORY},
        "Raft": DOCKER_RAFT_DEFAULTS | written["Raft"],
        "Dispatcher": {"HeartbeatPeriod": nanoseconds(spec.heartbeat_s or DEFAULT_HEARTBEAT_S)},
        "CAConfig": {"NodeCertExpiry": expiry, **written["CAConfig"]},
        "TaskDefaults": {},
        "EncryptionConfig": {"AutoLockManagers": spec.autolock},
    }


def cluster_info(cluster: Cluster) -> Json:
    return {
        **meta(cluster),
        "Spec": _spec(cluster.spec),
        "TLSInfo": tls_info(cluster),
        "RootRotationInProgress": cluster.HasField("ca_rotation"),
        "DefaultAddrPool": list(cluster.spec.address_pools) or DEFAULT_POOLS,
        "SubnetSize": SUBNET_PREFIX_LENGTH,
        "DataPathPort": DATA_PATH_PORT,
    }


async def inspect_swarm(request: Request) -> Response:
    """Join tokens are stored hashed, so each is replaced by the command that creates one.

    `docker swarm join-token` cannot be refused: `docker swarm update` sends the same request.
    """
    cluster = await client_of(request).cluster()
    return respond(
        {**cluster_info(cluster), "JoinTokens": dict.fromkeys(("Worker", "Manager"), NO_TOKEN)}
    )


async def update_swarm(request: Request) -> Response:
    client, written = client_of(request), decode(await body_of(request), SWARM_SPEC)
    version = version_of(request, "swarm")
    _reject_unsupported(written)
    cluster = await client.cluster()
    require_version(cluster, version)
    shown = _spec(cluster.spec)
    rotations = written["CAConfig"].get("ForceRotate", 0)
    kept = {"Labels": written["Labels"], "Raft": written["Raft"]}
    settings = ClusterSpec(
        task_history=written["Orchestration"].get("TaskHistoryRetentionLimit"),
        heartbeat_s=written["Dispatcher"].get("HeartbeatPeriod", 0) / NANOSECONDS,
        node_certificate_ttl_s=written["CAConfig"].get("NodeCertExpiry", 0) / NANOSECONDS,
        docker=to_record({**kept, "CAConfig": {"ForceRotate": rotations}}),
    )
    autolock = written["EncryptionConfig"].get("AutoLockManagers", False)
    await client.update_cluster(settings, autolock=autolock)
    if rotations > shown["CAConfig"].get("ForceRotate", 0):
        await client.rotate_ca()
    if autolock and flag(request, "rotateManagerUnlockKey"):
        await client.rotate_unlock_key()
    if roles := {role for name, role in TOKEN_FLAGS.items() if flag(request, name)}:
        for token in await client.tokens():
            if token.role in roles and not token.node_id:
                with suppress(NotFound):
                    await client.revoke_token(token.id)
    warnings = [
        f"Raft.{name} has no effect: managers choose their own Raft settings"
        for name, value in written["Raft"].items()
        if value != shown["Raft"][name]
    ]
    return respond({"Warnings": warnings}) if warnings else Response()


def _reject_unsupported(written: Json) -> None:
    if written.get("Name", NAME) != NAME:
        raise DockerError(400, f'swarm spec must be named "{NAME}"')
    if written["Orchestration"].get("TaskHistoryRetentionLimit", 1) < 1:
        raise DockerError(400, "TaskHistoryRetentionLimit must be at least 1")
    for name in sorted(written["CAConfig"].keys() - {"NodeCertExpiry", "ForceRotate"}):
        reason = "the swarm generates its own CA and signs its own certificates"
        raise DockerError(400, f"CAConfig.{name} is not supported: {reason}")
    if written["TaskDefaults"].get("LogDriver"):
        reason = "set it for each service, or in the configuration of the engines"
        raise DockerError(400, f"TaskDefaults.LogDriver is not supported: {reason}")


async def unlock_key(request: Request) -> Response:
    return respond({"UnlockKey": await client_of(request).unlock_key()})


async def unlock(request: Request) -> Response:
    """A locked node fails the call, with an error that names `swarmpy unlock`."""
    await client_of(request).cluster()
    raise DockerError(409, "swarm is not locked")


async def refuse_membership(_request: Request) -> Response:
    """Clients recognize the first sentence."""
    raise DockerError(
        503,
        "This node is already part of a swarm. It is managed by SwarmPy: use "
        '"swarmpy leave" to leave this swarm, then "swarmpy init" or "swarmpy join".',
    )


async def refuse_leave(_request: Request) -> Response:
    raise DockerError(
        501,
        "This node is managed by SwarmPy and cannot leave the swarm through the Docker API. "
        'Run "swarmpy leave" on it.',
    )
