"""Client methods for swarm-wide settings, the unlock key, CA rotation, backups and health."""

from __future__ import annotations

from swarmpy.client.calls import Calls
from swarmpy.pb.control_pb2 import (
    GetBackupRequest,
    GetUnlockKeyRequest,
    RotateCaRequest,
    RotateUnlockKeyRequest,
    UpdateClusterRequest,
)
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.monitoring_pb2 import GetHealthRequest, Health
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, ClusterSpec


class ClusterCalls(Calls):
    async def health(self) -> Health:
        """Return the problems of the objects that the caller may read, and totals.

        Raises:
            NoLeader: the managers have lost quorum.
        """
        return await self._connection.read(lambda c: c.GetHealth, GetHealthRequest())

    async def update_cluster(
        self,
        settings: ClusterSpec | None = None,
        *,
        autolock: bool | None = None,
        unlock_key: str = "",
        acme_external_account: AcmeExternalAccount | None = None,
    ) -> Cluster:
        """Update only the settings that are set, and return the updated cluster.

        `unlock_key` is the initial key when autolock is enabled. A caller that generates the key
        still has it if the response is lost. By default the managers generate it.
        `acme_external_account` needs `settings.acme`; its key is never returned.

        Raises:
            InvalidInput: a setting is invalid.
        """
        request = UpdateClusterRequest(
            settings=settings,
            autolock=autolock,
            unlock_key=unlock_key,
            acme_external_account=acme_external_account,
        )
        return await self._connection.write(lambda c: c.UpdateCluster, request)

    async def unlock_key(self) -> str:
        """Return the key that unlocks managers; "" while autolock is off."""
        response = await self._connection.read(lambda c: c.GetUnlockKey, GetUnlockKeyRequest())
        return response.key

    async def rotate_unlock_key(self, key: str = "") -> str:
        """Replace the unlock key with `key`, or with a generated one, and return the new key.

        Raises:
            WrongState: autolock is off.
        """
        request = RotateUnlockKeyRequest(key=key)
        return (await self._connection.write(lambda c: c.RotateUnlockKey, request)).key

    async def rotate_ca(self, *, pause: bool = False) -> Cluster:
        """Start a CA rotation, or resume a paused one, and return without waiting for it.

        It has finished when `cluster()` has no `ca_rotation`. With `pause` it stops once all
        nodes trust both roots, so that account credentials can be replaced first.

        Raises:
            WrongState: a node runs an older version, or it is too late to pause.
        """
        return await self._connection.write(lambda c: c.RotateCa, RotateCaRequest(pause=pause))

    async def backup(self) -> BackupContent:
        """Return the swarm's complete state. It includes secrets, so encrypt it before
        storing it.
        """
        chunks = self._connection.stream(lambda c: c.GetBackup, GetBackupRequest())
        return BackupContent.FromString(b"".join([chunk.data async for chunk in chunks]))
