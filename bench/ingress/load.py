"""Load cases and the measurement of a proxy's CPU time per request."""

import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from bench.ingress.peers import Peer

HEADERS = """
local n = 0
request = function()
  n = n + 1
  return wrk.format("GET", "/128?n=" .. n, {
    ["User-Agent"] = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
    ["Accept"] = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
    ["Accept-Language"] = "en-US,en;q=0.5", ["Accept-Encoding"] = "gzip, deflate, br",
    ["Referer"] = "http://127.0.0.1/catalogue", ["Upgrade-Insecure-Requests"] = "1",
    ["Sec-Fetch-Dest"] = "document", ["Sec-Fetch-Mode"] = "navigate",
    ["Sec-Fetch-Site"] = "same-origin", ["Sec-Fetch-User"] = "?1", ["Priority"] = "u=1",
    ["Cookie"] = "session=0123456789abcdef0123456789abcdef; theme=dark",
    ["X-Trace"] = "trace-" .. n })
end
"""
ERRORS = (
    r"(?:connect|read|write|timeout|3xx responses:) (\d+)",  # wrk's output
    r"(\d+) (?:failed|errored)",  # and h2load
)


@dataclass(frozen=True)
class Case:
    """One kind of load."""

    name: str
    path: str = "/128"
    connections: int = 64
    is_tls: bool = False
    closes: bool = False
    has_headers: bool = False
    streams: int = 0
    """Requests at the same time on each connection, by HTTP/2."""
    is_tunnel: bool = False


CASES = (
    Case("128 B, keep-alive"),
    Case("128 B, 14 headers, each request new", has_headers=True),
    Case("64 KiB", path="/64k"),
    Case("10 MiB", path="/10m", connections=8),
    Case("a connection for each request", closes=True),
    Case("128 B, TLS, keep-alive", is_tls=True),
    Case("128 B, TLS, 8 connections", connections=8, is_tls=True),
    Case("128 B, HTTP/2", connections=16, is_tls=True, streams=10),
    Case("a round trip in a tunnel", is_tunnel=True),
)


@dataclass(frozen=True)
class Measurement:
    cpu_us: float
    """The proxy's CPU time per request."""
    errors: int
    requests: int


def cpu_ns(pids: tuple[int, ...]) -> int:
    """Return the processes' CPU time from schedstat; clock ticks are too coarse."""
    return sum(
        int(thread.read_text().split()[0])
        for pid in pids
        for thread in Path(f"/proc/{pid}/task").glob("*/schedstat")
    )


def command(peer: Peer, case: Case, seconds: int, work: Path) -> list[str]:
    """Return the load generator's command line."""
    if case.is_tunnel:
        return [sys.executable, "-m", "bench.ingress.tunnel", str(peer.port), str(seconds)]
    scheme, port = ("https", peer.tls_port) if case.is_tls else ("http", peer.port)
    url = f"{scheme}://127.0.0.1:{port}{case.path}"
    if case.streams:
        return ["h2load", f"-c{case.connections}", f"-m{case.streams}", f"-D{seconds}", url]
    argv = ["wrk", "-t1", f"-c{case.connections}", f"-d{seconds}s", url]
    if case.closes:
        argv += ["-H", "Connection: close"]
    if case.has_headers:
        script = work / "headers.lua"
        script.write_text(HEADERS)
        argv += ["-s", str(script)]
    return argv


def measure(peer: Peer, case: Case, seconds: int, work: Path) -> Measurement:
    """Send requests as fast as possible for `seconds`."""
    argv = ["taskset", "-c", "0", *command(peer, case, seconds, work)]
    before = cpu_ns(peer.pids)
    output = subprocess.run(argv, check=True, capture_output=True, text=True).stdout
    used = cpu_ns(peer.pids) - before
    requests = int(re.search(r"(\d+) (?:requests in|done)", output)[1])  # type: ignore[index]
    errors = sum(int(one) for pattern in ERRORS for one in re.findall(pattern, output))
    return Measurement(used / max(requests, 1) / 1000, errors, requests)
