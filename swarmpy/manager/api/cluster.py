"""Handlers for cluster settings, the unlock key, CA rotation and backups.

Cluster objects are returned without their private keys.
"""

from swarmpy.core.cluster.capabilities import (
    CAPABILITIES,
)
from swarmpy.core.cluster.settings import merge_settings
from swarmpy.core.validation.route import validate_external_account
from swarmpy.core.validation.stack import validate_cluster_settings
from swarmpy.errors import WrongState
from swarmpy.manager.api.acme_settings import change_acme, change_acme_dns, check_acme_dns
from swarmpy.manager.api.dashboard import change_dashboard
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import (
    BackupChunk,
    GetBackupRequest,
    GetCapabilitiesRequest,
    GetCapabilitiesResponse,
    GetClusterRequest,
    GetUnlockKeyRequest,
    RotateCaRequest,
    RotateUnlockKeyRequest,
    UnlockKey,
    UpdateClusterRequest,
)
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import CA_ROTATION_PHASE_TRUST, CaRotation, Cluster
from swarmpy.security.certificates import Authority
from swarmpy.security.operator_keys import UNLOCK_KEY
from swarmpy.security.trust import issuer_of
from swarmpy.store.transaction import Transaction

CHUNK_BYTES = 1 << 20
"""Size of a backup chunk, well below gRPC's message size limit."""


class Clusters:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def get_cluster(self, _request: GetClusterRequest) -> Cluster:
        return _redacted((await self._ctx.read()).cluster)

    async def get_capabilities(self, _request: GetCapabilitiesRequest) -> GetCapabilitiesResponse:
        return GetCapabilitiesResponse(capabilities=sorted(CAPABILITIES))

    async def update_cluster(self, request: UpdateClusterRequest) -> Cluster:
        """Apply the fields that the request sets. If autolock is already on, its key is kept."""
        validate_cluster_settings(request.settings)
        if request.HasField("acme_external_account"):
            validate_external_account(request.acme_external_account, request.settings)
        if request.HasField("acme_dns"):
            await check_acme_dns(await self._ctx.read(), request.acme_dns)
        new_key = self._key(request.unlock_key)

        def decide(tx: Transaction) -> None:
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                if request.HasField("autolock") and request.autolock != cluster.spec.autolock:
                    cluster.spec.autolock = request.autolock
                    cluster.unlock_key = new_key if request.autolock else b""
                if request.settings.HasField("acme"):
                    change_acme(tx, cluster, request)
                if request.HasField("acme_dns"):
                    change_acme_dns(tx, cluster, request)
                if request.settings.HasField("dashboard"):
                    change_dashboard(self._ctx, tx.view, cluster, request.settings.dashboard)
                if request.settings.store_secrets and cluster.spec.autolock:
                    raise WrongState(
                        "nodes cannot store secrets while autolock is on",
                        remedy="first run: swarmpy cluster update --no-autolock",
                    )
                merge_settings(cluster.spec, request.settings)

        await self._ctx.write(decide)
        return _redacted(self._ctx.store.view.cluster)

    async def get_unlock_key(self, _request: GetUnlockKeyRequest) -> UnlockKey:
        key = (await self._ctx.read()).cluster.unlock_key
        return UnlockKey(key=UNLOCK_KEY.format(key) if key else "")

    async def rotate_unlock_key(self, request: RotateUnlockKeyRequest) -> UnlockKey:
        """Replace the unlock key. Each manager wraps new data keys with it once it sees the change.

        A caller that supplies the key still has it if the response is lost, by which time the
        managers may already be locked with it.
        """
        new_key = self._key(request.key)

        def decide(tx: Transaction) -> None:
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                if not cluster.spec.autolock:
                    raise WrongState(
                        "autolock is off: there is no unlock key to rotate",
                        remedy="turn it on: swarmpy cluster update --autolock",
                    )
                cluster.unlock_key = new_key

        await self._ctx.write(decide)
        return UnlockKey(key=UNLOCK_KEY.format(new_key))

    async def rotate_ca(self, request: RotateCaRequest) -> Cluster:
        """Start a CA rotation. If one is in progress, only pause or resume it."""
        ctx = self._ctx
        await ctx.read()

        def decide(tx: Transaction) -> None:
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                if not cluster.HasField("ca_rotation"):
                    cluster.ca_rotation.CopyFrom(self._new_rotation(cluster))
                if request.pause and cluster.ca_rotation.phase != CA_ROTATION_PHASE_TRUST:
                    raise WrongState(
                        "the CA rotation can no longer be paused: the new CA is in use",
                        remedy="follow it with swarmpy swarm ca --rotate",
                    )
                cluster.ca_rotation.paused = request.pause

        await ctx.write(decide)
        return _redacted(ctx.store.view.cluster)

    def _new_rotation(self, cluster: Cluster) -> CaRotation:
        name = f"swarmpy-ca-{self._ctx.ids.new_id()}"
        successor = Authority.create(cluster.id, self._ctx.clock.now(), name)
        return CaRotation(
            phase=CA_ROTATION_PHASE_TRUST,
            old_name=issuer_of(cluster.ca_certificate_pem),
            new_name=name,
            old_certificate_pem=cluster.ca_certificate_pem,
            new_certificate_pem=successor.ca_certificate_pem,
            new_key_pem=successor.ca_key_pem,
            started_at_ms=self._ctx.now_ms,
        )

    def _key(self, given: str) -> bytes:
        """Parse the given key, or generate one if it is empty. Raises InvalidInput."""
        return UNLOCK_KEY.parse(given) if given else UNLOCK_KEY.create(self._ctx.rng)

    async def get_backup(self, _request: GetBackupRequest, send: Send) -> None:
        """Stream a consistent snapshot that includes every write acknowledged before the call."""
        ctx = self._ctx
        await ctx.read()
        content = BackupContent(
            index=ctx.store.index,
            term=ctx.consensus.leadership.term,
            state=b"".join(ctx.store.as_bytes()),
        ).SerializeToString()
        for start in range(0, len(content), CHUNK_BYTES):
            await send(BackupChunk(data=content[start : start + CHUNK_BYTES]))


def _redacted(cluster: Cluster) -> Cluster:
    copy = Cluster()
    copy.CopyFrom(cluster)
    copy.ClearField("ca_key_pem")
    if copy.HasField("ca_rotation"):
        copy.ca_rotation.ClearField("new_key_pem")
    copy.ClearField("unlock_key")
    copy.ClearField("gossip_keys")
    copy.ClearField("recoveries")
    copy.ClearField("foreign_members")
    copy.ClearField("dashboard_tickets")
    copy.ClearField("sso")
    copy.ClearField("acme_key_pem")
    if copy.HasField("acme_external_account"):
        copy.acme_external_account.ClearField("hmac_key")
    if copy.HasField("acme_dns"):
        copy.acme_dns.ClearField("credentials")
    return copy
