"""Client methods for swarm-wide settings, the unlock key, CA rotation, backups and health."""

from typing import Any

from swarmpy.client.api.calls import Calls
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import (
    GetBackupRequest,
    GetUnlockKeyRequest,
    RotateCaRequest,
    RotateUnlockKeyRequest,
    UpdateClusterRequest,
)
from swarmpy.pb.dashboard_pb2 import (
    CreateDashboardLinkRequest,
    DashboardLink,
    RevokeDashboardTicketRequest,
)
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, MetricHistory
from swarmpy.pb.monitoring_pb2 import GetHealthRequest, Health
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import AcmeDnsSettings, AcmeExternalAccount, ClusterSpec
from swarmpy.pb.sso_pb2 import (
    GetSsoRequest,
    RemoveSsoRequest,
    SetSsoRequest,
    SsoSettings,
    SsoStatus,
)


class ClusterCalls(Calls):
    async def health(self) -> Health:
        """Return the problems of the objects that the caller may read, and totals.

        Raises:
            NoLeader: the managers have lost quorum.
        """
        return await self.connection.read(lambda c: c.GetHealth, GetHealthRequest())

    async def metric_history(  # noqa: PLR0913  one parameter per field of the request
        self,
        *,
        service: str = "",
        task: str = "",
        node: str = "",
        nodes: bool = False,
        latest_only: bool = False,
        hosts: bool = False,
        since_ms: int = 0,
        until_ms: int = 0,
    ) -> MetricHistory:
        """Return the samples of one service, task or node, or of all nodes.

        The leader takes a sample every 30 s. Without a time, the result has those of the last hour.
        With `hosts`, it also has the current usage of the nodes' whole hosts.

        With `since_ms` or `until_ms` (Unix time), `series` has the mean and `peaks` the highest
        sample of each step, and those of nodes include their whole hosts. `step_ms` is 30 s if the
        range starts within the last hour, 5 min within a day, 30 min within a week, and otherwise
        2 h. Services and nodes have a month of history. Tasks have an hour, or less after an
        election. `until_ms` defaults to now, and `since_ms` to an hour before it.

        Raises:
            InvalidInput: not exactly one subject is given, or `since_ms` is after `until_ms`.
            NotFound: the subject does not exist.
        """
        subjects = {"service": service, "task": task, "node": node, "nodes": nodes}
        given: dict[str, Any] = {name: value for name, value in subjects.items() if value}
        if len(given) != 1:
            raise InvalidInput("give exactly one of service, task, node and nodes")
        request = GetMetricHistoryRequest(
            latest_only=latest_only, hosts=hosts, since_ms=since_ms, until_ms=until_ms, **given
        )
        return await self.connection.read(lambda c: c.GetMetricHistory, request)

    async def create_dashboard_link(self, *, token: str = "") -> DashboardLink:
        """Return a link that logs a browser in once, as the caller or as the account of `token`.

        Raises:
            WrongState: the dashboard is not enabled.
        """
        request = CreateDashboardLinkRequest(token=token)
        return await self.connection.read(lambda c: c.CreateDashboardLink, request)

    async def revoke_dashboard_ticket(self, ticket: str) -> None:
        """Invalidate a login link's code or a session cookie on all managers.

        Raises:
            PermissionDenied: it is invalid, has expired or is already revoked.
        """
        request = RevokeDashboardTicketRequest(ticket=ticket)
        await self.connection.write(lambda c: c.RevokeDashboardTicket, request)

    async def update_cluster(
        self,
        settings: ClusterSpec | None = None,
        *,
        autolock: bool | None = None,
        unlock_key: str = "",
        acme_external_account: AcmeExternalAccount | None = None,
        acme_dns: AcmeDnsSettings | None = None,
        acme_dns_approve_routes: bool = False,
    ) -> Cluster:
        """Update only the settings that are set, and return the updated cluster.

        `unlock_key` is the initial key when autolock is enabled. A caller that generates the key
        still has it if the response is lost. By default the managers generate it.
        `acme_external_account` needs `settings.acme`; its key is never returned.
        `acme_dns` replaces the DNS provider's settings, and an empty one removes them. Without
        credentials, it keeps those of the same provider. `acme_dns_approve_routes` lets existing
        routes in a new domain get their first certificate.

        Raises:
            InvalidInput: a setting is invalid.
        """
        request = UpdateClusterRequest(
            settings=settings,
            autolock=autolock,
            unlock_key=unlock_key,
            acme_external_account=acme_external_account,
            acme_dns=acme_dns,
            acme_dns_approve_routes=acme_dns_approve_routes,
        )
        return await self.connection.write(lambda c: c.UpdateCluster, request)

    async def unlock_key(self) -> str:
        """Return the key that unlocks managers; "" while autolock is off."""
        response = await self.connection.read(lambda c: c.GetUnlockKey, GetUnlockKeyRequest())
        return response.key

    async def rotate_unlock_key(self, key: str = "") -> str:
        """Replace the unlock key with `key`, or with a generated one, and return the new key.

        Raises:
            WrongState: autolock is off.
        """
        request = RotateUnlockKeyRequest(key=key)
        return (await self.connection.write(lambda c: c.RotateUnlockKey, request)).key

    async def rotate_ca(self, *, pause: bool = False) -> Cluster:
        """Start a CA rotation, or resume a paused one, and return without waiting for it.

        It has finished when `cluster()` has no `ca_rotation`. With `pause` it stops once all
        nodes trust both roots, so that account credentials can be replaced first.

        Raises:
            WrongState: it is too late to pause.
        """
        return await self.connection.write(lambda c: c.RotateCa, RotateCaRequest(pause=pause))

    async def set_sso(self, settings: SsoSettings) -> SsoStatus:
        """Set up single sign-on, or replace its settings.

        Another issuer, client ID or claim ends all credentials from it.

        Raises:
            WrongState: the leader cannot use the provider.
        """
        return await self.connection.write(lambda c: c.SetSso, SetSsoRequest(settings=settings))

    async def sso(self) -> SsoStatus:
        """Return the settings of single sign-on without the secret, and check the provider."""
        return await self.connection.read(lambda c: c.GetSso, GetSsoRequest())

    async def remove_sso(self) -> None:
        """Turn single sign-on off, and end all credentials from it."""
        await self.connection.write(lambda c: c.RemoveSso, RemoveSsoRequest())

    async def backup(self) -> BackupContent:
        """Return the swarm's complete state. It includes secrets, so encrypt it before
        storing it.
        """
        chunks = self.connection.stream(lambda c: c.GetBackup, GetBackupRequest())
        return BackupContent.FromString(b"".join([chunk.data async for chunk in chunks]))
