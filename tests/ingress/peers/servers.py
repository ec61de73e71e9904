"""Runs the ingress and its peers on loopback, with the same routes and their default limits."""

import contextlib
import json
import os
import resource
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.worker.listener import Listener
from swarmpy.pb.http_pb2 import (
    HTTP_VERSION_2,
    BackendPolicy,
    BackendTls,
    Compression,
    HttpFilter,
    HttpMatch,
    HttpRoute,
    IpAllowList,
    PoolShare,
    ServerCertificate,
    Upstream,
    UpstreamPool,
)
from tests.ingress.peers.backend import scripted_backend
from tests.ingress.peers.case import (
    GZIP_HOST,
    H2C_HOST,
    HOST,
    HTTPS_HOST,
    PRESERVED_HOST,
    RESTRICTED_PATH,
    Case,
    Endpoint,
    Transport,
)
from tests.ingress.support.harness import Harness, run_worker
from tests.ingress.support.proxies import listening
from tests.ingress.support.tasks import free_port
from tests.tiers.stage import ROOT

UNUSED_RANGE = "192.0.2.0/24"
"""The clients that may use the restricted path."""

NGINX = """
daemon off;
master_process off;
pid {folder}/nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}/body;
    proxy_temp_path {folder}/proxy;
    fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi;
    scgi_temp_path {folder}/scgi;
    ssl_certificate {site.certificate};
    ssl_certificate_key {site.key};
    ssl_protocols TLSv1.2 TLSv1.3;

    map $http_upgrade $connection_upgrade {{ default upgrade; '' close; }}
    map $http_host $forwarded_host {{ default $http_host; '' {host}; }}
    proxy_http_version 1.1;
    proxy_set_header Host $forwarded_host;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $connection_upgrade;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Proto $scheme;
    {servers}
}}
"""
NGINX_SERVER = """
    server {{
        listen 127.0.0.1:{proxy.port};
        listen 127.0.0.1:{proxy.tls_port} ssl http2;
        server_name {name};
        gzip {gzip};
        location {restricted} {{ deny all; }}
        location / {{ proxy_pass {url}; }}
    }}
"""
CADDY = """
{{
    admin off
    auto_https off
    ocsp_stapling off
    default_sni {host}
    storage file_system {folder}/caddy
    servers {{
        protocols h1 h2 h2c
    }}
}}
(routes) {{
    bind 127.0.0.1
    respond {restricted}* 403
    @gzip host {gzip_host}
    encode @gzip gzip
    @h2c host {h2c_host}
    reverse_proxy @h2c h2c://127.0.0.1:{site.h2c_port}
    @https host {https_host}
    reverse_proxy @https https://127.0.0.1:{site.https_port} {{
        transport http {{
            tls_insecure_skip_verify
        }}
    }}
    reverse_proxy 127.0.0.1:{site.http_port}
}}
:{proxy.port} {{
    import routes
}}
:{proxy.tls_port} {{
    tls {site.certificate} {site.key}
    import routes
}}
"""
H2C_BACKEND = """
{{
    admin off
    auto_https off
    storage file_system {folder}/caddy
    servers {{
        protocols h1 h2c
    }}
}}
:{site.h2c_port} {{
    bind 127.0.0.1
    reverse_proxy 127.0.0.1:{site.http_port}
}}
"""
"""Another Caddy makes the scripted backend a server that speaks both HTTP/1.1 and h2c."""


@dataclass(frozen=True)
class Proxy:
    name: str
    port: int
    tls_port: int

    def endpoint(self, transport: Transport) -> Endpoint:
        return Endpoint(self.port if transport is Transport.PLAIN else self.tls_port, transport)


@dataclass(frozen=True)
class Site:
    """The backend's ports, and the files that every server uses for TLS."""

    http_port: int
    https_port: int
    h2c_port: int
    certificate: Path
    key: Path


def traefik_program() -> str:
    return os.environ.get("SWARMPY_TEST_TRAEFIK") or str(ROOT / ".tools/traefik/bin/traefik")


def missing_programs() -> list[str]:
    programs = ("nginx", "caddy", traefik_program(), "openssl")
    return [program for program in programs if shutil.which(program) is None]


@contextlib.contextmanager
def run_proxies(folder: Path, cases: Sequence[Case]) -> Iterator[list[Proxy]]:
    """Yield the ingress, followed by its peers. Their ports are open, but routes may be missing."""
    with contextlib.ExitStack() as running:
        running.enter_context(_many_open_files())
        site = running.enter_context(_site(folder, cases))
        starters = (_ingress, _nginx, _caddy, _traefik)
        yield [running.enter_context(start(folder, site)) for start in starters]


@contextlib.contextmanager
def _many_open_files() -> Iterator[None]:
    """This process holds four sockets for each visitor of a crowd."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@contextlib.contextmanager
def _site(folder: Path, cases: Sequence[Case]) -> Iterator[Site]:
    # The key is RSA, because old clients have no cipher for any other.
    certificate, key = folder / "site.crt", folder / "site.key"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={HOST}"]
    command += ["-addext", f"subjectAltName=DNS:{HOST}", "-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with scripted_backend(cases) as http_port, scripted_backend(cases, context) as https_port:
        site = Site(http_port, https_port, free_port(), certificate, key)
        with _run_caddy(
            folder / "h2c", H2C_BACKEND.format(folder=folder, site=site), site.h2c_port
        ):
            yield site


@contextlib.contextmanager
def _ingress(_folder: Path, site: Site) -> Iterator[Proxy]:
    def route(name: str, pool: str, match: HttpMatch, **options: object) -> HttpRoute:
        shares = [PoolShare(pool_id=pool)]
        return HttpRoute(id=name, name=name, matches=[match], shares=shares, **options)

    def pool(name: str, port: int, policy=None, tls=None) -> UpstreamPool:
        upstream = Upstream(id=name, host="127.0.0.1", port=port, tls=tls)
        return UpstreamPool(id=name, name=name, policy=policy, upstreams=[upstream])

    denial = HttpFilter(ip_allow_list=IpAllowList(ranges=[UNUSED_RANGE]))
    routes = [
        route("restricted", "http", HttpMatch(path=RESTRICTED_PATH), filters=[denial]),
        route("h2c", "h2c", HttpMatch(hosts=[H2C_HOST])),
        route("https", "https", HttpMatch(hosts=[HTTPS_HOST])),
        route("gzip", "http", HttpMatch(hosts=[GZIP_HOST]), compress=Compression()),
        route("preserved", "http", HttpMatch(hosts=[PRESERVED_HOST]), preserve_path=True),
        route("other", "http", HttpMatch()),
    ]
    pools = [
        pool("http", site.http_port),
        pool("h2c", site.h2c_port, policy=BackendPolicy(version=HTTP_VERSION_2)),
        pool("https", site.https_port, tls=BackendTls()),
    ]
    table = IngressTable(version=1, routes=routes, pools={one.id: one for one in pools})
    certificate = ServerCertificate(
        hosts=[HOST], chain_pem=site.certificate.read_bytes(), key_pem=site.key.read_bytes()
    )
    with run_worker(table, [certificate]) as worker:
        _disable_nagle(worker)
        yield Proxy("ingress", worker.port, worker.tls_port)


def _disable_nagle(worker: Harness) -> None:
    """Configure the listeners as a node does. Otherwise, a response over TLS waits for 40 ms."""
    for handler in worker.loop.handlers():
        if isinstance(handler, Listener):
            with socket.fromfd(handler.fd, socket.AF_INET, socket.SOCK_STREAM) as sock:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


@contextlib.contextmanager
def _nginx(folder: Path, site: Site) -> Iterator[Proxy]:
    proxy = Proxy("nginx", *_two_free_ports())
    urls = {
        HOST: f"http://127.0.0.1:{site.http_port}",  # the first server is the default
        GZIP_HOST: f"http://127.0.0.1:{site.http_port}",
        H2C_HOST: f"http://127.0.0.1:{site.h2c_port}",  # `proxy_pass` has no HTTP/2
        HTTPS_HOST: f"https://127.0.0.1:{site.https_port}",
    }
    servers = ""
    for name, url in urls.items():
        gzip = "on" if name == GZIP_HOST else "off"
        servers += NGINX_SERVER.format(
            proxy=proxy, name=name, url=url, gzip=gzip, restricted=RESTRICTED_PATH
        )
    config = folder / "nginx.conf"
    config.write_text(NGINX.format(folder=folder, site=site, host=HOST, servers=servers))
    argv = ["nginx", "-p", str(folder), "-e", "stderr", "-c", str(config)]
    with listening(argv, proxy.tls_port, folder / "nginx.log"):
        yield proxy


@contextlib.contextmanager
def _caddy(folder: Path, site: Site) -> Iterator[Proxy]:
    proxy = Proxy("Caddy", *_two_free_ports())
    config = CADDY.format(
        folder=folder,
        site=site,
        proxy=proxy,
        restricted=RESTRICTED_PATH,
        host=HOST,
        gzip_host=GZIP_HOST,
        h2c_host=H2C_HOST,
        https_host=HTTPS_HOST,
    )
    with _run_caddy(folder / "caddy", config, proxy.tls_port):
        yield proxy


def _run_caddy(stem: Path, config: str, port: int) -> contextlib.AbstractContextManager[None]:
    file = stem.with_suffix(".conf")
    file.write_text(config)
    argv = ["env", f"XDG_CONFIG_HOME={stem}"]  # it saves a copy of its configuration there
    argv += ["caddy", "run", "--adapter", "caddyfile", "--config", str(file)]
    return listening(argv, port, stem.with_suffix(".log"))


@contextlib.contextmanager
def _traefik(folder: Path, site: Site) -> Iterator[Proxy]:
    proxy = Proxy("Traefik", *_two_free_ports())
    routers = {
        "restricted": {
            "rule": f"PathPrefix(`{RESTRICTED_PATH}`)",
            "service": "http",
            "middlewares": ["deny"],
        },
        "h2c": {"rule": f"Host(`{H2C_HOST}`)", "service": "h2c"},
        "https": {"rule": f"Host(`{HTTPS_HOST}`)", "service": "https"},
        "gzip": {"rule": f"Host(`{GZIP_HOST}`)", "service": "http", "middlewares": ["gzip"]},
        "other": {"rule": "PathPrefix(`/`)", "service": "http", "priority": 1},
    }
    routers |= {f"{name}-tls": {**router, "tls": {}} for name, router in routers.items()}
    ports = {"http": site.http_port, "https": site.https_port, "h2c": site.h2c_port}
    services = {
        scheme: {"loadBalancer": {"servers": [{"url": f"{scheme}://127.0.0.1:{port}"}]}}
        for scheme, port in ports.items()
    }
    middlewares = {
        "deny": {"ipAllowList": {"sourceRange": [UNUSED_RANGE]}},
        "gzip": {"compress": {}},
    }
    certificate = {"certFile": str(site.certificate), "keyFile": str(site.key)}
    config = {
        "http": {"routers": routers, "services": services, "middlewares": middlewares},
        "tls": {"stores": {"default": {"defaultCertificate": certificate}}},
    }
    file = folder / "traefik.yaml"
    file.write_text(json.dumps(config))
    argv = [
        traefik_program(),
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        "--serversTransport.insecureSkipVerify=true",
        f"--entryPoints.plain.address=127.0.0.1:{proxy.port}",
        f"--entryPoints.tls.address=127.0.0.1:{proxy.tls_port}",
        f"--providers.file.filename={file}",
    ]
    with listening(argv, proxy.tls_port, folder / "traefik.log"):
        yield proxy


def _two_free_ports() -> set[int]:
    ports: set[int] = set()
    while len(ports) < 2:
        ports.add(free_port())
    return ports
