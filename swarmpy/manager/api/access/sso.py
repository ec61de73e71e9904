"""Handlers for the settings of single sign-on."""

from swarmpy.core.auth import sso
from swarmpy.errors import WrongState
from swarmpy.manager.auth.oidc.sign_in import check_provider
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.sso_pb2 import (
    GetSsoRequest,
    RemoveSsoRequest,
    RemoveSsoResponse,
    SetSsoRequest,
    SsoSettings,
    SsoStatus,
)
from swarmpy.store.transaction import Transaction


class SingleSignOn:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def set_sso(self, request: SetSsoRequest) -> SsoStatus:
        """Replace the settings. If names change their meaning, all credentials from it end."""
        settings = sso.with_defaults(request.settings)
        sso.validate_settings(settings)
        await check_provider(settings)

        def decide(tx: Transaction) -> None:
            if not sso.has_same_names(tx.view.cluster.sso, settings):
                _delete_accounts(tx)
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                cluster.sso.CopyFrom(settings)

        await self._ctx.write(decide)
        return _status(settings)

    async def get_sso(self, _request: GetSsoRequest) -> SsoStatus:
        """Return the settings, and whether the provider can be used now."""
        settings = (await self._ctx.read()).cluster.sso
        if not settings.issuer:
            return SsoStatus()
        status = _status(settings)
        try:
            await check_provider(settings)
        except WrongState as error:
            status.provider_error = error.message
        return status

    async def remove_sso(self, _request: RemoveSsoRequest) -> RemoveSsoResponse:
        def decide(tx: Transaction) -> None:
            _delete_accounts(tx)
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                cluster.ClearField("sso")

        await self._ctx.write(decide)
        return RemoveSsoResponse()


def _delete_accounts(tx: Transaction) -> None:
    for account in [row for row in tx.view.accounts if row.HasField("sso")]:
        tx.accounts.delete(account.id)


def _status(settings: SsoSettings) -> SsoStatus:
    status = SsoStatus(settings=settings)
    status.settings.ClearField("client_secret")
    return status
