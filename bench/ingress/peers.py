"""Runs the proxies under comparison, each with one core and the same backends and headers."""

import contextlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.ingress.tunnel import TUNNEL_PORT
from bench.process_usage import children

CORE = "1"
"""The core for proxies. The load generator and backends use the other one."""
TASKS = (18080, 18081, 18082, 18083)
BIG = {"64k": 64 << 10, "10m": 10 << 20}

TASKS_CONFIG = """
user root; worker_processes 1; pid {work}/tasks.pid; error_log {work}/tasks.log; daemon off;
events {{ worker_connections 4096; }}
http {{ access_log off; keepalive_requests 10000000; sendfile on; tcp_nopush on;
  server {{ {listens}
    location /128 {{ return 200 "{small}"; }}
    location / {{ root {work}/files; }} }} }}
"""
NGINX_CONFIG = """
worker_processes 1; pid {work}/nginx.pid; error_log {work}/nginx.log; daemon off;
events {{ worker_connections 4096; }}
http {{ access_log off; keepalive_requests 10000000;
  ssl_protocols TLSv1.2 TLSv1.3;
  ssl_certificate {work}/both.pem; ssl_certificate_key {work}/both.pem;
  upstream tasks {{ {servers} keepalive 256; keepalive_requests 10000000; }}
  server {{ listen 127.0.0.1:{port}; listen 127.0.0.1:{tls} ssl {h2};
    location / {{ proxy_pass http://tasks; proxy_http_version 1.1; proxy_set_header Connection "";
      proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr;
      proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Request-Id $request_id; }}
    location /tunnel {{ proxy_pass http://127.0.0.1:{tunnel}; proxy_http_version 1.1;
      proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }} }} }}
"""
HAPROXY_CONFIG = """
global
  nbthread 1
  maxconn 8000
  tune.ssl.default-dh-param 2048
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  http-reuse always
frontend f
  bind 127.0.0.1:{port}
  bind 127.0.0.1:{tls} ssl crt {work}/both.pem alpn h2,http/1.1
  option forwardfor
  http-request set-header X-Forwarded-Proto http
  http-request set-header X-Forwarded-Host %[req.hdr(host)]
  http-request set-header X-Real-IP %[src]
  http-request set-header X-Request-Id %[rand,hex]
  use_backend t if {{ path /tunnel }}
  default_backend b
backend t
  server t 127.0.0.1:{tunnel}
backend b
  balance leastconn
{servers}
"""


@dataclass(frozen=True)
class Peer:
    """A router that runs."""

    name: str
    port: int
    tls_port: int
    pids: tuple[int, ...]


def listens(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 0.2):
        return True
    return False


@contextlib.contextmanager
def program(port: int, *argv: str) -> Iterator[int]:
    """Run a program for the duration of the block, which starts once `port` is open."""
    process = subprocess.Popen(argv, stderr=subprocess.DEVNULL)
    try:
        for _ in range(600):
            if listens(port):
                break
            time.sleep(0.05)
        else:
            raise RuntimeError(f"{argv} does not listen on port {port}")
        yield process.pid
    finally:
        process.terminate()
        process.wait()


@contextlib.contextmanager
def tasks(work: Path) -> Iterator[None]:
    """Run the backends: nginx on four ports, on the load generator's core."""
    (work / "files").mkdir()
    for name, size in BIG.items():
        (work / "files" / name).write_bytes(b"x" * size)
    config = TASKS_CONFIG.format(
        work=work, small="x" * 128,
        listens=" ".join(f"listen 127.0.0.1:{port};" for port in TASKS),
    )  # fmt: skip
    (work / "tasks.conf").write_text(config)
    tunnel = [sys.executable, "-m", "bench.ingress.tunnel"]
    with (
        program(TASKS[0], "taskset", "-c", "0", "nginx", "-c", str(work / "tasks.conf")),
        program(TUNNEL_PORT, "taskset", "-c", "0", *tunnel),
    ):
        yield


@contextlib.contextmanager
def nginx(work: Path) -> Iterator[Peer]:
    port, tls = 19001, 19002
    servers = " ".join(f"server 127.0.0.1:{one};" for one in TASKS)
    config = NGINX_CONFIG.format(
        work=work, servers=servers, port=port, tls=tls, h2="http2", tunnel=TUNNEL_PORT
    )
    (work / "nginx.conf").write_text(config)
    with program(port, "taskset", "-c", CORE, "nginx", "-c", str(work / "nginx.conf")) as pid:
        yield Peer("nginx", port, tls, (pid, *children(pid)))


@contextlib.contextmanager
def haproxy(work: Path, config: str = HAPROXY_CONFIG) -> Iterator[Peer]:
    port, tls = 19011, 19012
    servers = "\n".join(f"  server s{one} 127.0.0.1:{one}" for one in TASKS)
    written = config.format(work=work, servers=servers, port=port, tls=tls, tunnel=TUNNEL_PORT)
    (work / "haproxy.cfg").write_text(written)
    argv = ["taskset", "-c", CORE, "haproxy", "-db", "-f", str(work / "haproxy.cfg")]
    with program(port, *argv) as pid:
        yield Peer("haproxy", port, tls, (pid,))
