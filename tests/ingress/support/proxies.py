"""Third-party proxies to run between the router and an upstream, each with its own parser."""

import contextlib
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tests.ingress.support.tasks import free_port

TIMEOUT_S = 20.0
NGINX = """
daemon off;
master_process off;
pid {at}/pid;
error_log {at}/log;
events {{}}
http {{
    access_log off;
    client_body_temp_path {at}/body;
    proxy_temp_path {at}/proxy;
    fastcgi_temp_path {at}/fastcgi;
    uwsgi_temp_path {at}/uwsgi;
    scgi_temp_path {at}/scgi;
    server {{
        listen 127.0.0.1:{port};
        location / {{
            proxy_pass http://127.0.0.1:{task};
            proxy_http_version 1.1;
        }}
    }}
}}
"""
HAPROXY = """
defaults
    mode http
    timeout connect 5s
    timeout client 10s
    timeout server 10s
listen all
    bind 127.0.0.1:{port}
    server task 127.0.0.1:{task}
"""
CADDY = """
{{
    admin off
    auto_https off
    storage file_system {at}
}}
:{port} {{
    bind 127.0.0.1
    reverse_proxy 127.0.0.1:{task}
}}
"""
PROXIES: Mapping[str, tuple[str, tuple[str, ...]]] = {
    "nginx": (NGINX, ("-p", "{at}", "-e", "{at}/log", "-c", "{at}/config")),
    "haproxy": (HAPROXY, ("-db", "-f", "{at}/config")),
    "caddy": (CADDY, ("run", "--adapter", "caddyfile", "--config", "{at}/config")),
}
"""The configuration template and arguments of each program."""


def is_installed(program: str) -> bool:
    return shutil.which(program) is not None


@contextlib.contextmanager
def proxy(program: str, at: Path, task: int) -> Iterator[int]:
    """Run a proxy in a directory, in front of the upstream port `task`. Yield its port."""
    config, argv = PROXIES[program]
    port = free_port()
    (at / "config").write_text(config.format(at=at, port=port, task=task))
    with listening([program, *(word.format(at=at) for word in argv)], port, at / "log"):
        yield port


@contextlib.contextmanager
def listening(argv: Sequence[str], port: int, log: Path) -> Iterator[None]:
    """Run a server for the duration of the block, which starts once its port is open."""
    with log.open("wb") as output:
        process = subprocess.Popen(argv, stdout=output, stderr=output)
        try:
            _until_open(port, log)
            yield
        finally:
            # Without a master process, nginx misses a SIGTERM that arrives just before it polls.
            process.kill()
            process.wait(TIMEOUT_S)


def _until_open(port: int, log: Path) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            socket.create_connection(("127.0.0.1", port), 1).close()
        except OSError:
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.02)
        else:
            return
