"""Follows the logs of a service that writes lines as fast as the engine takes them."""

import select
import subprocess
import time

from bench.node.systems import IMAGE, System, docker_swarm, swarmpy_node
from bench.process_usage import cpu_s, rss_mb
from bench.report import row, title

LINE = "x" * 80
STALL_S = 10


def _measure(system: System, count: int) -> None:
    script = f"sleep 2; yes {LINE} | head -n {count}; trap 'exit 0' TERM; sleep 3600 & wait"
    system.run(
        *("service", "create", "--detach", "--no-resolve-image", "--name", "noisy"),
        # The engine skips rotated files for a follower that is slower than the writer.
        *("--log-driver", "json-file", "--log-opt", "max-size=1g"),
        *(IMAGE, "sh", "-c", script),
    )
    while "running" not in system.output("service", "ps", "noisy").lower().rpartition("noisy")[2]:
        time.sleep(0.1)
    _read(system, count)
    _stall(system)
    system.run("service", "rm", "noisy")


def _follow(system: System) -> subprocess.Popen[bytes]:
    argv = [system.program, "service", "logs", "--follow", "noisy"]
    return subprocess.Popen(argv, env=system.environment, stdout=subprocess.PIPE)


def _read(system: System, count: int) -> None:
    with _follow(system) as process:
        assert process.stdout is not None
        process.stdout.readline()
        began_s, daemon_s, cli_s = time.monotonic(), system.cpu_s(), cpu_s(process.pid)
        left = count - 1
        while left > 0:
            is_readable = select.select([process.stdout], [], [], STALL_S)[0]
            data = process.stdout.read1(1 << 20) if is_readable else b""
            if not data:
                process.kill()
            assert data, f"the output ended {left} lines early"
            left -= data.count(b"\n")
        rate = count / (time.monotonic() - began_s)
        daemon_s, cli_s = system.cpu_s() - daemon_s, cpu_s(process.pid) - cli_s
        process.kill()
    row(f"{system.name}: rate", f"{rate:,.0f} lines/s", "50,000" * (system.name == "SwarmPy"))
    per_line = f"daemon {daemon_s / count * 1e6:.1f} us, CLI {cli_s / count * 1e6:.1f} us"
    row(f"{system.name}: CPU per line", per_line)


def _stall(system: System) -> None:
    """Print by how much memory grows while nothing reads the command's output."""
    before_mb = sum(map(rss_mb, system.pids()))
    with _follow(system) as process:
        assert process.stdout is not None
        process.stdout.readline()
        cli_mb = rss_mb(process.pid)
        time.sleep(STALL_S)
        daemon_mb, cli_mb = (
            sum(map(rss_mb, system.pids())) - before_mb,
            rss_mb(process.pid) - cli_mb,
        )
        process.kill()
    growth = f"daemon {daemon_mb:+.0f} MB, CLI {cli_mb:+.0f} MB"
    row(f"{system.name}: memory while the reader stalls", growth)


def logs(*, quick: bool) -> None:
    count = 200_000 if quick else 1_000_000
    title(f"service logs --follow, {count:,} lines of {len(LINE)} bytes")
    for start in (swarmpy_node, docker_swarm):
        with start() as system:
            _measure(system, count)
