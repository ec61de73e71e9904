"""Serves the Kubernetes API, the Docker API and the dashboard on a manager's TLS ports.

An API server is imported on its first connection, because many managers never get one. It runs on
its own event loop, so that large list requests do not block the manager.
"""

import random
import socket
import ssl
from collections.abc import Callable, Coroutine, Sequence
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any, NamedTuple

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.dashboard import port_of
from swarmpy.core.network.kubernetes_service import HOST_NAMES, pod_network, service_address
from swarmpy.core.network.reserved_ports import DASHBOARD, DOCKER_API, KUBERNETES_API
from swarmpy.daemon.roles.docker_socket import DockerApi
from swarmpy.daemon.roles.listeners import listen, reserve_for_dashboard, wait_for_connection
from swarmpy.daemon.roles.threads import LoopThread
from swarmpy.daemon.settings import Settings
from swarmpy.interfaces import Clock
from swarmpy.kubernetes.lazy import load_backend
from swarmpy.manager.auth.credential_check import FOR_CREDENTIAL, authenticate_token
from swarmpy.manager.auth.oidc.gateway import SignInGateway
from swarmpy.manager.forwarding import FOR_ACCOUNT
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.certificates import Authority
from swarmpy.security.names import NODES_DOMAIN
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tls_context import TlsCredentials, server_context
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

    from swarmpy.client.client import Client
    from swarmpy.httpapi.accounts import Accounts

PROTOCOL = "http/1.1"
DAY_S = 86400
PURPOSES = {"kubernetes": KUBERNETES_API, "docker": DOCKER_API, "dashboard": DASHBOARD}


class ApiPorts:
    """Each method serves until cancelled, or returns at once if its port is disabled."""

    def __init__(
        self,
        settings: Settings,
        identity: Callable[[], NodeIdentity],
        store: Store,
        clock: Clock,
        audit: Callable[[AuditEntry], None],
        listeners: NodeListeners,
    ) -> None:
        self._listeners = listeners
        self._settings = settings
        self._identity = identity
        self._store = store
        self._clock = clock
        self._audit = audit

    async def serve_kubernetes(self) -> None:
        async def start(listener: socket.socket, tls: ssl.SSLContext, thread: LoopThread) -> None:
            load_backend()  # in this thread, so that the first write does not block the main loop
            from swarmpy.kubernetes.apiserver.tls_auth import serve  # noqa: PLC0415

            async with self._local_client() as client:
                await serve(listener, tls, self._accounts(thread), client, _with_dashboard)

        await self._serve("kubernetes", self._settings.kubernetes_port, start)

    async def serve_docker(self, api: DockerApi) -> None:
        async def start(listener: socket.socket, tls: ssl.SSLContext, thread: LoopThread) -> None:
            from swarmpy.dockerapi.remote import serve_remote  # noqa: PLC0415

            await serve_remote(listener, tls, api.local_node(thread), self._accounts(thread))

        if not self._settings.is_shadowed("docker_port"):
            await self._serve("docker", self._settings.docker_port, start)

    async def serve_dashboard(self, gateway: SignInGateway) -> None:
        """Serve the dashboard while the cluster settings enable it."""
        while True:
            await self._follow_dashboard(cluster_settings(self._store.view).dashboard, gateway)

    async def _follow_dashboard(self, wanted: DashboardSettings, gateway: SignInGateway) -> None:
        """Serve with these settings until they change."""
        hostname = self._settings.hostname or socket.gethostname()
        public = _public_hosts(self._store.view, self._identity())
        names = [name.lower() for name in ("localhost", hostname, *public, *wanted.allowed_hosts)]

        async def start(listener: socket.socket, tls: ssl.SSLContext, thread: LoopThread) -> None:
            from swarmpy.daemon.dashboard.hosted import serve  # noqa: PLC0415
            from swarmpy.dashboard.auth.sessions import LocalManager  # noqa: PLC0415

            ids = IdSource(random.SystemRandom())
            manager = LocalManager(
                self._store, thread, self._client_of, self._clock, ids, self._audit, gateway
            )
            await serve(listener, tls, wanted, names, manager)

        port = port_of(wanted) if wanted.enabled else 0
        reserve_for_dashboard(self._listeners, self._settings, port)
        hosts = [name for name in names if name.isascii()]
        async with TaskGroup() as group:
            serving = group.create_task(self._serve("dashboard", port, start, hosts))
            await self._store.until(
                lambda view: (
                    cluster_settings(view).dashboard != wanted
                    or _public_hosts(view, self._identity()) != public
                ),
                ("clusters", "nodes"),
            )
            serving.cancel()

    async def _serve(
        self,
        name: str,
        port: int,
        start: Callable[[socket.socket, ssl.SSLContext, LoopThread], Coroutine[Any, Any, None]],
        hosts: Sequence[str] = (),
    ) -> None:
        """`hosts` replace the names of the `kubernetes` service in the certificate."""
        if not port:
            return
        bind, event = (
            partial(listen, self._settings.listen_address, port),
            f"{name}_port_not_opened",
        )
        with await self._listeners.bind(PURPOSES[name], port, bind, self._clock, event) as listener:
            await wait_for_connection(listener)
            thread = LoopThread(name)
            certificates = _ServerCertificates(self._settings, self._identity, self._clock, hosts)
            certificates.update(self._store.view)
            async with thread.running(), TaskGroup() as group:
                group.create_task(certificates.follow(self._store))
                await thread.run(start(listener, certificates.context(), thread))

    def _accounts(self, thread: LoopThread) -> Accounts:
        from swarmpy.httpapi.accounts import Accounts  # noqa: PLC0415

        async def authenticate(token: str) -> PeerCertificate:
            return authenticate_token(self._store.view, token, self._clock.now())

        return Accounts(
            self._client_of,
            lambda token: thread.run_on_main(authenticate(token)),
            self._clock.now,
            self._audit,
        )

    def _client_of(self, certificate: PeerCertificate) -> Client:
        return self._local_client(
            (FOR_ACCOUNT, certificate.account_id), (FOR_CREDENTIAL, certificate.encode())
        )

    def _local_client(self, *metadata: tuple[str, str]) -> Client:
        from swarmpy.client.client import Client  # noqa: PLC0415
        from swarmpy.client.transport.connection import Connection  # noqa: PLC0415
        from swarmpy.client.transport.dialing import dial_local  # noqa: PLC0415

        address = f"unix:{self._settings.socket_path}"
        return Client(Connection([address], dial_local, metadata=metadata))


def _with_dashboard(api: ASGIApp, client: Client) -> ASGIApp:
    """Serve /ui/ on the Kubernetes API port, to clients that it has authenticated."""
    combined: list[ASGIApp] = []

    async def dispatch(scope: Scope, receive: Receive, send: Send) -> None:
        if not combined and scope["path"].startswith("/ui/"):
            from swarmpy.daemon.dashboard.apps import with_dashboard  # noqa: PLC0415

            combined.append(with_dashboard(api, client, behind_proxy=True))
        await (combined[0] if combined else api)(scope, receive, send)

    return dispatch


def _public_hosts(view: View, identity: NodeIdentity) -> list[str]:
    node = view.nodes.find(identity.node_id)
    return [node.spec.public_address] if node and node.spec.public_address else []


class _Credentials(NamedTuple):
    certificate_pem: bytes
    key_pem: bytes
    ca_certificate_pem: bytes


class _ServerCertificates:
    """Chooses the certificate for each connection.

    A client that requests a node's name, as a kubeconfig does, gets the node's certificate. Others,
    such as pods, get one for the `kubernetes` service and this manager's addresses, kept in memory.
    """

    def __init__(
        self,
        settings: Settings,
        identity: Callable[[], NodeIdentity],
        clock: Clock,
        hosts: Sequence[str] = (),
    ) -> None:
        self._identity = identity
        self._clock = clock
        service = (*HOST_NAMES, f"{HOST_NAMES[-1]}.{settings.cluster_domain.strip('.')}")
        self._hosts = (*(hosts or service), settings.advertise_address)
        self._source: tuple[bytes, bytes, tuple[str, ...]] | None = None
        """The CA's certificate and key, and the hosts. Replaced as a whole: a thread reads it."""
        self._sign = lru_cache(maxsize=1)(self._sign_for_day)

    def update(self, view: View) -> None:
        network = pod_network(view.networks)
        vips = [service_address(network.subnet)] if network is not None and network.subnet else []
        hosts = tuple(dict.fromkeys([*self._hosts, *vips, *_public_hosts(view, self._identity())]))
        for cluster in view.clusters:
            self._source = cluster.ca_certificate_pem, cluster.ca_key_pem, hosts

    async def follow(self, store: Store) -> None:
        with store.watching(("clusters", "networks", "nodes")) as watch:
            self.update(store.view)
            async for _ in watch:
                self.update(store.view)

    def context(self) -> ssl.SSLContext:
        """Return a TLS context that presents a current certificate on each connection."""
        context = server_context(self._identity(), [PROTOCOL])

        def choose(connection: ssl.SSLObject, name: str | None, _context: ssl.SSLContext) -> None:
            connection.context = server_context(self._credentials(name or ""), [PROTOCOL])

        context.sni_callback = choose
        return context

    def _credentials(self, server_name: str) -> TlsCredentials:
        identity, source = self._identity(), self._source
        if source is None or server_name.endswith(NODES_DOMAIN):
            return identity
        signed = self._sign(*source, int(self._clock.now() // DAY_S))
        return _Credentials(*signed, identity.ca_certificate_pem)

    def _sign_for_day(
        self, ca_certificate_pem: bytes, ca_key_pem: bytes, hosts: tuple[str, ...], _day: int
    ) -> tuple[bytes, bytes]:
        authority = Authority(ca_certificate_pem, ca_key_pem)
        return authority.sign_api_server(hosts, ttl_s=7 * DAY_S, now_s=self._clock.now())
