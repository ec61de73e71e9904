"""Parsing of engine responses. These tests need no engine."""

import struct
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.container.state import Exit
from swarmpy.interfaces import Usage
from swarmpy.pb.health_pb2 import CheckObstacle
from swarmpy.runtime.docker.logs import FrameParser, LineAssembler, TtyParser, parse_timestamp_ms
from swarmpy.runtime.docker.mounts import PROJECT_LABEL, compose_volumes
from swarmpy.runtime.docker.state import container_of, unbound_ipv6_ports, usage_of

AT = b"2026-11-24T04:15:03.123456789Z "
NEVER = "0001-01-01T00:00:00Z"
STARTED = "2026-11-24T04:15:03.1Z"


def frame(stream: int, payload: bytes) -> bytes:
    return struct.pack(">BxxxL", stream, len(payload)) + payload


def health(status: str, streak: int = 0) -> dict[str, Any]:
    return {"Status": status, "FailingStreak": streak}


def inspected(check: dict[str, Any] | None = None, ports: str = "", **state: Any) -> dict[str, Any]:
    return {
        "Id": "c1",
        "State": {
            "Running": False, "Pid": 0, "StartedAt": STARTED, "ExitCode": 0, "OOMKilled": False,
            "Error": "",
            **state,
        },
        "Config": {
            "Labels": {"swarmpy.task": "t1", "swarmpy.ports": ports},
            "Healthcheck": check,
        },
        "HostConfig": {"NetworkMode": "bridge"},
        "NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "32768"}],
                                      "443/tcp": None}},
    }  # fmt: skip


@given(
    payloads=st.lists(st.tuples(st.sampled_from([1, 2]), st.binary(min_size=1)), max_size=8),
    cuts=st.lists(st.integers(1, 20), min_size=1),
)
def test_frames_may_arrive_in_any_pieces(
    payloads: list[tuple[int, bytes]], cuts: list[int]
) -> None:
    data = b"".join(frame(stream, payload) for stream, payload in payloads)
    frames = FrameParser()
    got = []
    turn = 0
    while data:
        size = cuts[turn % len(cuts)]
        got += list(frames.feed(data[:size]))
        data = data[size:]
        turn += 1
    assert got == [(stream == 2, payload) for stream, payload in payloads]


def test_pieces_of_a_long_line_are_joined() -> None:
    lines = LineAssembler()
    assert list(lines.feed(False, AT + b"one ")) == []
    (error,) = lines.feed(True, AT + b"between\n")
    assert (error.stderr, error.data) == (True, b"between")
    (line,) = lines.feed(False, AT + b"two\n")
    assert (line.data, line.at_ms % 1000) == (b"one two", 123)


def test_a_line_without_a_newline_is_flushed_last() -> None:
    lines = LineAssembler()
    assert list(lines.feed(False, AT + b"no newline")) == []
    assert [line.data for line in lines.flush()] == [b"no newline"]


def test_a_terminal_s_output_has_no_frames() -> None:
    plain = TtyParser()
    assert list(plain.feed(b"a\r\nb")) == [(False, b"a\n")]
    assert list(plain.feed(b"c\n")) == [(False, b"bc\n")]


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("1970-01-01T00:00:01.5Z", 1500),
        ("1970-01-01T00:00:01.123456789Z", 1123),
        ("1970-01-01T00:00:02Z", 2000),
        ("what?", 0),
    ],
)
def test_times(written: str, expected: int) -> None:
    assert parse_timestamp_ms(written) == expected


def test_an_unstarted_container_has_no_exit() -> None:
    assert container_of(inspected(StartedAt=NEVER, ExitCode=127)).exit is None


def test_exit_code_and_oom_flag() -> None:
    ended = container_of(inspected(ExitCode=137, OOMKilled=True))
    assert ended.exit == Exit(137, oom_killed=True)


def test_only_the_ports_of_the_task_are_reported() -> None:
    (port,) = container_of(inspected(Running=True, ports="80/tcp,443/tcp")).ports
    assert (port.target, port.host_port) == (80, 32768)
    assert container_of(inspected(Running=True)).ports == ()


@pytest.mark.parametrize(
    ("check", "state", "expected"),
    [
        (None, {"Running": True}, (None, False)),
        ({"Test": ["NONE"]}, {"Running": True}, (None, False)),
        ({"Test": ["CMD", "x"]}, {"Running": False, "StartedAt": NEVER}, (False, False)),
        ({"Test": ["CMD", "x"]}, {"Running": True, "Health": health("starting")}, (False, False)),
        ({"Test": ["CMD", "x"]}, {"Running": True, "Health": health("healthy")}, (True, False)),
        (
            {"Test": ["CMD", "x"], "Retries": 2},
            {"Running": True, "Health": health("unhealthy", 2)},
            (False, True),
        ),
        (
            {"Test": ["CMD", "x"]},
            {"Running": False, "Health": health("unhealthy")},
            (False, False),
        ),
    ],
    ids=["no check", "disabled", "not started", "starting", "healthy", "unhealthy", "only stopped"],
)  # fmt: skip
def test_health(
    check: dict[str, Any] | None, state: dict[str, Any], expected: tuple[bool | None, bool]
) -> None:
    container = container_of(inspected(check, **state))
    assert (container.healthy, container.unhealthy) == expected


def test_the_last_line_of_a_failed_health_check_is_reported() -> None:
    log = [{"Output": "fine"}, {"Output": "Connecting to web:80\nwget: 404 Not Found\n"}]
    unhealthy = health("unhealthy", 3) | {"Log": log}
    container = container_of(inspected({"Test": ["CMD", "x"]}, Running=True, Health=unhealthy))
    assert container.unhealthy_reason == "health check failed: wget: 404 Not Found"


@pytest.mark.parametrize("printed", ["", ":   % Total  % Received\n  0  0 --:--:-- 0:00:01\r"])
def test_a_check_that_timed_out_says_so_whatever_it_printed(printed: str) -> None:
    log = [{"ExitCode": -1, "Output": f"Health check exceeded timeout (2s){printed}"}]
    check = {"Test": ["CMD", "x"], "Timeout": 2_000_000_000}
    unhealthy = health("unhealthy", 3) | {"Log": log}
    container = container_of(inspected(check, Running=True, Health=unhealthy))
    assert container.unhealthy_reason == "health check failed: timed out after 2 s"


EXEC_FAILED = "OCI runtime exec failed: exec failed: "


@pytest.mark.parametrize(
    ("code", "output", "obstacle"),
    [
        (1, "wget: 404 Not Found", "UNSPECIFIED"),
        (-1, "ttrpc: closed: unknown", "UNSPECIFIED"),
        (-1, "Health check exceeded timeout (5s)", "TIMED_OUT"),
        (127, "/bin/sh: 1: curl: not found", "CANNOT_START"),
        (-1, EXEC_FAILED + 'exec: "curl": executable file not found in $PATH', "CANNOT_START"),
        (128, EXEC_FAILED + "current working directory is outside of container", "CANNOT_START"),
    ],
)
def test_the_obstacle_of_a_check_is_that_of_its_latest_run(code, output, obstacle) -> None:
    log = [{"ExitCode": 126}, {"ExitCode": code, "Output": output}]
    unhealthy = health("unhealthy", 3) | {"Log": log}
    container = container_of(inspected({"Test": ["CMD", "x"]}, Running=True, Health=unhealthy))
    assert CheckObstacle.Name(container.check_obstacle) == f"CHECK_OBSTACLE_{obstacle}"


@pytest.mark.parametrize(
    ("code", "output", "is_failure"),
    [
        (1, "write error: no space left on device", True),
        (-1, "Health check exceeded timeout (5s)", True),
        (-1, EXEC_FAILED + 'exec: "curl": executable file not found in $PATH', True),
        (127, EXEC_FAILED + 'exec: "/bin/sh": stat /bin/sh: no such file or directory', True),
        (-1, EXEC_FAILED + "write /tmp/runc-process1: no space left on device", False),
        (-1, EXEC_FAILED + 'chdir to cwd ("/tmp/work") failed: no such file or directory', True),
        (128, EXEC_FAILED + "current working directory is outside of container mount", True),
        (128, EXEC_FAILED + "error executing setns process: exit status 1", True),
        (-1, "unable to find user app: no matching entries in passwd file", True),
        (-1, "Health check exceeded timeout (5s): rpc error: no space left on device", True),
        (128, EXEC_FAILED + "open /run/runc/1f/state.json: Read-only file system", False),
        (-1, "ttrpc: closed: unknown", False),
        (-1, "timed out starting health check for container 1f", False),
    ],
)
def test_only_a_disk_or_engine_fault_is_no_failed_check(code, output, is_failure) -> None:
    log = [{"ExitCode": code, "Output": output}] * 2 + [{"ExitCode": 1}]
    unhealthy = health("unhealthy", 3) | {"Log": log}
    container = container_of(inspected({"Test": ["CMD", "x"]}, Running=True, Health=unhealthy))
    assert (container.unhealthy, container.has_check_error) == (is_failure, not is_failure)


@pytest.mark.parametrize("cache", ["total_inactive_file", "inactive_file"])
def test_usage_excludes_reclaimable_cache(cache: str) -> None:
    sample = {
        "cpu_stats": {"cpu_usage": {"total_usage": 1_500_000_000}},
        "memory_stats": {"usage": 1000, "stats": {cache: 400}},
        "pids_stats": {"current": 3},
    }
    assert usage_of(sample) == Usage(cpu_seconds=1.5, memory_bytes=600, pids=3)


def test_an_exited_container_has_zero_usage() -> None:
    assert usage_of({"cpu_stats": {}, "memory_stats": {}, "pids_stats": {}}) == Usage(0.0, 0, 0)


def test_ipv6_ports_that_the_engine_skipped_are_found() -> None:
    addresses = {"80/tcp": "fd00::1", "81/tcp": "fd00::1", "82/tcp": "10.0.0.1"}
    wanted = {key: [{"HostIp": address, "HostPort": ""}] for key, address in addresses.items()}
    found = {
        "State": {"Running": True},
        "HostConfig": {"NetworkMode": "bridge", "PortBindings": wanted},
        "NetworkSettings": {"Ports": {"80/tcp": None, "81/tcp": [{"HostPort": "32768"}]}},
    }
    assert unbound_ipv6_ports(found) == ["80/tcp"]
    assert unbound_ipv6_ports(found | {"State": {"Running": False}}) == []


def test_the_anonymous_volumes_of_a_compose_project() -> None:
    mounts = [
        {"Type": "volume", "Name": "3f" * 32, "Destination": "/uploads"},
        {"Type": "volume", "Name": "shop_data", "Destination": "/data"},
        {"Type": "bind", "Source": "/srv", "Destination": "/srv"},
    ]
    listed = [
        {"Names": ["/shop-web-1"], "Labels": labels, "Mounts": mounts}
        for labels in ({PROJECT_LABEL: "shop"}, {PROJECT_LABEL: "blog"}, None)
    ]
    [found] = compose_volumes(listed, {"shop"})
    assert (found.container, found.target, found.name) == ("shop-web-1", "/uploads", "3f" * 32)
