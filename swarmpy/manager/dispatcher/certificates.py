"""Lists the TLS certificates for ingress routers: from secrets, the cluster CA and ACME."""

from collections.abc import Iterator

from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.routes.hosts.host_certificates import certificates_in_use, hosts_for_cluster_ca
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import Certificate, Route
from swarmpy.store.view import View

CHAIN_KEY, PRIVATE_KEY_KEY = "tls.crt", "tls.key"
"""The keys of a TLS secret, as in Kubernetes."""


def server_certificates(view: View) -> Iterator[ServerCertificate]:
    """Yield the certificates that routers serve. Only nodes with a router get the private keys."""
    requested = list(_requested(view))
    yield from requested
    # A temporary certificate must not hide a trusted one that another route has for its host.
    for_visitors = (one for one in requested if not (one.tls_alpn_token or one.http_proof))
    covered = {host.lower() for one in for_visitors for host in one.hosts}
    for host in hosts_for_cluster_ca(served_routes(view), view.certificates):
        if covered.isdisjoint({host, f"*.{host.partition('.')[2]}"}):
            yield from (_served(row) for row in view.certificates.by("host", host) if not row.acme)


def _served(row: Certificate) -> ServerCertificate:
    return ServerCertificate(
        id=row.id, hosts=[row.host], chain_pem=row.chain_pem, key_pem=row.key_pem
    )


def _requested(view: View) -> Iterator[ServerCertificate]:
    for route in served_routes(view):
        if route.spec.tls.secret and (certificate := _in_secret(view, route)) is not None:
            yield certificate
    for row in certificates_in_use(served_routes(view), view.certificates):
        if row.chain_pem:
            yield _served(row)
        if row.HasField("challenge"):
            yield row.challenge


def _in_secret(view: View, route: Route) -> ServerCertificate | None:
    secret = newest_of(view.secrets.by("family", route.spec.tls.secret))
    if secret is None or not {CHAIN_KEY, PRIVATE_KEY_KEY} <= secret.spec.entries.keys():
        return None
    return ServerCertificate(
        id=route.id,
        hosts=sorted({host for match in route.spec.matches for host in match.hosts}),
        chain_pem=secret.spec.entries[CHAIN_KEY],
        key_pem=secret.spec.entries[PRIVATE_KEY_KEY],
    )
