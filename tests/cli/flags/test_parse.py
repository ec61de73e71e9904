"""Flag values are parsed, or rejected with an example of the expected syntax."""

import contextlib
from collections.abc import Callable
from typing import Any

import pytest
import typer
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.cli.flags import files, mounts, parse, ports
from swarmpy.pb.types_pb2 import (
    FILE_CHANGE_LIVE,
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_TMPFS,
    MOUNT_TYPE_VOLUME,
    PROTOCOL_SCTP,
    PROTOCOL_UDP,
    PUBLISH_MODE_HOST,
    Mount,
    PortConfig,
)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90.0),
        ("1.5", 1.5),
        ("90s", 90.0),
        ("1h30m", 5400.0),
        ("500ms", 0.5),
        ("2m500ms", 120.5),
        ("1d", 86400.0),
        ("0", 0.0),
    ],
)
def test_durations(text: str, seconds: float) -> None:
    assert parse.duration_s(text) == pytest.approx(seconds)


@pytest.mark.parametrize(
    ("text", "size"),
    [("512m", 512 << 20), ("512MiB", 512 << 20), ("1.5g", 3 << 29), ("100", 100), ("4kb", 4096)],
)
def test_sizes(text: str, size: int) -> None:
    assert parse.size_bytes(text) == size


@pytest.mark.parametrize(
    ("text", "port"),
    [
        ("80", PortConfig(target=80)),
        ("8080:80", PortConfig(published=8080, target=80)),
        ("8080:80/tcp", PortConfig(published=8080, target=80)),
        ("53:53/udp", PortConfig(published=53, target=53, protocol=PROTOCOL_UDP)),
        ("132:132/sctp", PortConfig(published=132, target=132, protocol=PROTOCOL_SCTP)),
        ("10.0.0.5:80:81", PortConfig(published=80, target=81, address="10.0.0.5")),
        ("[fd00::5]:80:81", PortConfig(published=80, target=81, address="fd00::5")),
        ("443:443@host", PortConfig(published=443, target=443, mode=PUBLISH_MODE_HOST)),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_ports(text: str, port: PortConfig) -> None:
    assert ports.ports(text) == [port]


def test_port_ranges() -> None:
    found = [(one.published, one.target) for one in ports.ports("8000-8001:90-91")]
    assert found == [(8000, 90), (8001, 91)]


@pytest.mark.parametrize(
    ("text", "mount"),
    [
        ("data:/var/data", Mount(type=MOUNT_TYPE_VOLUME, source="data", target="/var/data")),
        ("/etc:/etc:ro", Mount(type=MOUNT_TYPE_BIND, source="/etc", target="/etc", read_only=True)),
        (
            "type=tmpfs,target=/tmp,tmpfs-size=64m",
            Mount(type=MOUNT_TYPE_TMPFS, target="/tmp", tmpfs_bytes=64 << 20),
        ),
        (
            "type=volume,source=a,target=/b,readonly",
            Mount(type=MOUNT_TYPE_VOLUME, source="a", target="/b", read_only=True),
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_mounts(text: str, mount: Mount) -> None:
    assert mounts.mount(text) == mount


@pytest.mark.parametrize(
    ("read", "text", "hint"),
    [
        (parse.duration_s, "soon", "1h30m"),
        (parse.duration_s, "", "1h30m"),
        (parse.duration_s, "-5", "1h30m"),
        (parse.size_bytes, "big", "512m"),
        (parse.nano_cpus, "two", "0.5"),
        (ports.ports, "http", "8080:80"),
        (ports.ports, "0:80", "1 to 65535"),
        (ports.ports, "70000:80", "1 to 65535"),
        (ports.ports, "80-82:80-81", "same length"),
        (ports.ports, "80/dccp", "tcp, udp or sctp"),
        (ports.ports, "80@everywhere", "mesh, host, loopback or routed"),
        (parse.pair, "novalue", "KEY=VALUE"),
        (parse.pair, "=x", "KEY=VALUE"),
        (mounts.mount, "data", "absolute"),
        (mounts.mount, "data:relative", "absolute"),
        (mounts.mount, "type=bind,source=rel,target=/x", "absolute path on the node"),
        (mounts.mount, "type=tmpfs,source=x,target=/x", "tmpfs must not have one"),
        (mounts.mount, "kind=x", "type=volume|bind|tmpfs"),
        (parse.gpus, "many", "all"),
        (parse.gpus, "0", "all"),
        (files.config_reference, "a,uid=me", "uid=N"),
        (files.config_reference, "a,mode=9", "mode=0440"),
        (files.config_reference, "a,live=yes", "live"),
        (files.environment_source, "motd", "config|secret:NAME"),
        (files.environment_source, "config:motd,x=y", "prefix=TEXT"),
        (parse.attachment, ":alias", "NAME:ALIAS"),
    ],
    ids=lambda value: value if isinstance(value, str) else getattr(value, "__name__", ""),
)
def test_invalid_values_are_usage_errors_that_show_the_syntax(
    read: Callable[[str], Any], text: str, hint: str
) -> None:
    with pytest.raises(typer.BadParameter) as caught:
        read(text)
    assert hint in caught.value.message


@given(st.text(max_size=20))
def test_no_input_crashes_the_parsers(text: str) -> None:
    for read in (
        parse.duration_s,
        parse.size_bytes,
        parse.nano_cpus,
        ports.ports,
        parse.pair,
        mounts.mount,
        files.config_reference,
        files.environment_source,
        parse.attachment,
    ):
        with contextlib.suppress(typer.BadParameter):
            read(text)


def test_default_targets_of_configs_and_secrets() -> None:
    assert files.config_reference("motd").target == "/motd"
    assert files.secret_reference("key").target == "/run/secrets/key"
    assert files.secret_reference("key:/etc/key").target == "/etc/key"


def test_file_reference_options() -> None:
    read = files.config_reference
    one = read("motd:/etc/motd,key=text,live,uid=7,gid=8,mode=0440")
    assert (one.name, one.target, one.key) == ("motd", "/etc/motd", "text")
    assert (one.on_change, one.uid, one.gid, one.mode) == (FILE_CHANGE_LIVE, 7, 8, 0o440)
    assert read("motd,version=3").version == 3


def test_env_from_selects_one_key_or_all_keys() -> None:
    one = files.environment_source("secret:db,key=password,variable=DB_PASSWORD")
    assert (one.variable, one.secret.name, one.secret.key) == ("DB_PASSWORD", "db", "password")
    assert files.environment_source("config:db,key=HOST").variable == "HOST"
    many = files.environment_source("config:db,prefix=DB_,optional")
    assert (many.variable, many.prefix, many.optional) == ("", "DB_", True)
