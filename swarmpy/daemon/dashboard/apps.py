"""Combines the dashboard with the Kubernetes package, which it may not import itself."""

from starlette.applications import Starlette
from starlette.routing import Mount, Router
from starlette.types import ASGIApp, Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.daemon.clock import SystemClock
from swarmpy.dashboard.app import create_app
from swarmpy.dashboard.auth import Authenticator, LocalAuthenticator
from swarmpy.dashboard.auth.guard import Guard
from swarmpy.dashboard.pages.kinds import Kind, kind_views
from swarmpy.interfaces import Clock

WEBSOCKET_MAX_BYTES = 1 << 20


def dashboard_app(authenticator: Authenticator, clock: Clock) -> ASGIApp:
    """Return the app with all its views. Wrap it in a `Guard`."""
    return create_app(authenticator, clock, views=kind_views(_kinds))


async def _kinds(client: Client) -> list[Kind]:
    from swarmpy.kubernetes.browse import browsable_kinds  # noqa: PLC0415  slow to load

    return [*await browsable_kinds(client)]


def with_dashboard(api: ASGIApp, client: Client, *, behind_proxy: bool = False) -> ASGIApp:
    """Return a Kubernetes API that also serves the dashboard below /ui/, with the same rights.

    Behind `kubectl proxy` it is read-only, because its actions and terminals would get past the
    proxy's filters for paths and methods. The proxy checks the Host header.
    """
    app = dashboard_app(LocalAuthenticator(client, read_only=behind_proxy), SystemClock())
    guard = Guard(app, lambda _host: True, behind_proxy=True) if behind_proxy else Guard(app)
    mounted = Router([Mount("/ui", guard)])

    async def dispatch(scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["path"].removeprefix(scope.get("root_path", ""))
        is_dashboard = f"{path}/".startswith("/ui/") and path != "/ui/kinds"
        await (mounted if is_dashboard else api)(scope, receive, send)

    return dispatch


def local_app(client: Client, secret: str) -> ASGIApp:
    """Return the app of `swarmpy ui`: /SECRET/ui/, and the Kubernetes API beside it."""
    loaded: list[ASGIApp] = []

    async def api(scope: Scope, receive: Receive, send: Send) -> None:
        from swarmpy.kubernetes.apiserver.server import ApiServer  # noqa: PLC0415  slow to load

        if not loaded:
            loaded.append(ApiServer(client, SystemClock().now).app())
        await loaded[0](scope, receive, send)

    return Starlette(routes=[Mount(f"/{secret}", with_dashboard(api, client))])
