"""Local substitutes for the internet services that the manual names.

One nginx on the test hosts' bridge serves all their names, with certificates from a test CA.
"""

import http.server
import json
import os
import shutil
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from swarmpy.security.certificates import Authority
from tests.e2e import postgres_image, s3_server
from tests.e2e.hosts import NET, Host
from tests.gitops.servers import Repository, http_server
from tests.journeys.images import write_python
from tests.operator_sim.real import on_bridge
from tests.support.servers import pebble
from tests.support.servers.docker_registry import docker_registry

SERVER = """server {{
    listen 443 ssl;
    server_name {name};
    ssl_certificate {name}.pem;
    ssl_certificate_key {name}.pem;
    rewrite ^/directory$ /dir;
    rewrite ^/shop.git/(.*) /shop/$1;
    location / {{ proxy_pass {upstream}; }}
}}"""
NGINX = """daemon off; user root; pid nginx.pid; events {{}}
http {{
    access_log off;
    client_max_body_size 0;
    client_body_temp_path body;
    proxy_buffering off;
    proxy_http_version 1.1;
    proxy_set_header Host $host;
    proxy_set_header X-Forwarded-Proto https;
    server_names_hash_bucket_size 128;
    {servers}
}}"""
PGDATA = "/var/lib/postgresql/data"
POSTGRES = f"""FROM base
RUN busybox mkdir -p {PGDATA} && busybox chown {postgres_image.UID} {PGDATA} \
    && busybox sed -i s,/data/,{PGDATA}/,g /entrypoint && busybox ln -s busybox /bin/false
ENV PGHOST=127.0.0.1
""" + "\n".join(postgres_image.IMAGE_SETTINGS)
PYTHON = """FROM base
RUN echo '#!/bin/sh' >/bin/pip && busybox chmod +x /bin/pip
ENV PYTHONPATH=/packages
"""
"""It already has psycopg, so its pip does nothing."""
BASE_IMAGES = {"python:3-alpine": PYTHON, "postgres:17": POSTGRES}


@dataclass(frozen=True)
class Internet:
    hosts_file: str
    roots_pem: str
    s3_env: str
    notifications: Path
    """Every message that ntfy has received."""


@contextmanager
def internet(directory: Path, site_address: str):
    if not (pebble.is_installed() and shutil.which("nginx")):
        pytest.skip("Pebble or nginx is not installed: run scripts/test --ci as root")
    repository = Repository(directory)
    repository.git("config", "http.receivepack", "true")
    repository.git("config", "receive.denyCurrentBranch", "ignore")
    authority, messages = Authority.create("internet", time.time()), directory / "notifications"
    with ExitStack() as running:
        start = running.enter_context
        with on_bridge():
            s3 = start(s3_server.s3_server(directory))
            acme = start(pebble.pebble(directory, 443, site_address, http_port=80))
            receiver = start(_receiver(messages))
            upstreams = {
                "acme-v02.api.letsencrypt.org": acme.directory.removesuffix("/dir"),
                "registry-1.docker.io": f"http://{start(docker_registry(directory))[0]}",
                "s3.example.com": f"http://{s3.address}:{s3_server.PORT}",
                "git.example.com": start(http_server(repository))[0].removesuffix("/shop"),
                "ntfy.sh": receiver,
                "hc-ping.com": receiver,
            }
            start(_proxy(directory, authority, upstreams))
            roots = authority.ca_certificate_pem.decode() + pebble.issuing_root(directory, acme)
        names = f"{NET}.1 {' '.join(upstreams)}\n{site_address} shop.example.com\n"
        yield Internet(names, roots, s3.env_file.read_text(), messages)


def publish_images(host: Host, directory: Path) -> None:
    """Build the example's base images, and push them to the local registry."""
    assert host.exec("getent", "hosts", "registry-1.docker.io").split()[0] == f"{NET}.1"
    build_base_images(host.docker, directory)
    for image in BASE_IMAGES:
        host.docker("push", image)


def build_base_images(docker, directory: Path) -> None:
    """Build the example's base images from local packages. `docker` runs a command of that CLI."""
    packages = os.environ.get("SWARMPY_TEST_JOURNEY_PACKAGES") or pytest.skip(
        "psycopg is not installed: run scripts/test --ci as root"
    )
    write_python(directory / "python", Path(packages))
    postgres_image.write_root_filesystem(directory / "postgres.tar")
    (context := directory / "context").mkdir()
    for image, dockerfile in BASE_IMAGES.items():
        docker("import", f"{directory}/{image.partition(':')[0]}.tar", "base")
        (context / "Dockerfile").write_text(dockerfile)
        docker("build", "--network=none", "-t", image, str(context))


@contextmanager
def _proxy(directory, authority, upstreams):
    for name in upstreams:
        pair = authority.sign_host(name, ttl_s=86400, now_s=time.time())
        (directory / f"{name}.pem").write_bytes(b"".join(pair))
    servers = "\n".join(SERVER.format(name=name, upstream=url) for name, url in upstreams.items())
    (directory / "nginx.conf").write_text(NGINX.format(servers=servers))
    with subprocess.Popen(["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            pebble.wait_for_port(443)
            yield
        finally:
            nginx.terminate()


@contextmanager
def _receiver(messages: Path):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")

        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            with messages.open("a") as file:
                file.write(f"\f{body['title']}\n\n{body['message']}\n")
            self.do_GET()

    messages.touch()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
