"""Builds a container image from the PostgreSQL that is installed on this machine."""

import io
import re
import shutil
import tarfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.e2e.hosts import Host, run
from tests.e2e.program_image import open_layer

UID = 999
IMAGE_SETTINGS = (f"USER {UID}", "STOPSIGNAL SIGINT", 'CMD ["/entrypoint"]')
ENTRYPOINT = """#!/bin/busybox sh
set -e
if [ ! -e /data/ready ]; then
    /bin/busybox rm -rf /data/pg
    {bin}/initdb --no-sync --locale=C --auth=trust -D /data/pg
    echo 'host all all all trust' >>/data/pg/pg_hba.conf
    echo >/data/ready
fi
exec {bin}/postgres -D /data/pg -c listen_addresses='*' -c unix_socket_directories= "$@"
"""


def postgres_bin() -> Path:
    """Return the directory of the newest installed server's programs."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not found:
        pytest.skip("PostgreSQL is not installed: run scripts/test --ci as root")
    return found[-1].parent


def write_root_filesystem(archive: Path) -> None:
    """Write a tar file for `docker import`. Its /entrypoint serves a database in /data."""
    programs = postgres_bin()
    version = programs.parent
    binaries = [programs / name for name in ("postgres", "initdb", "pg_isready", "psql")]
    binaries += [version / "lib" / name for name in ("plpgsql.so", "dict_snowball.so")]
    libraries = {
        path for one in binaries for path in re.findall(r"(/\S+) \(", run("ldd", str(one)))
    }
    files = {
        "entrypoint": ENTRYPOINT.format(bin=programs),
        "etc/passwd": f"postgres:x:{UID}:{UID}::/data:/bin/sh\n",
    }
    with open_layer(archive) as tar:
        for path in (*binaries, *sorted(libraries), f"/usr/share/postgresql/{version.name}"):
            tar.add(path)
        tar.add("/usr/share/zoneinfo/UTC")
        for name in ("pg_isready", "psql"):
            tar.add(programs / name, f"bin/{name}")
        for name in ("bin/busybox", "bin/sh"):
            tar.add(shutil.which("busybox"), name)
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(text), 0o755
            tar.addfile(entry, io.BytesIO(text.encode()))
        data = tarfile.TarInfo("data")
        data.type, data.mode, data.uid, data.gid = tarfile.DIRTYPE, 0o700, UID, UID
        tar.addfile(data)


def import_postgres(hosts: Sequence[Host], directory: Path) -> None:
    """Give each host the image postgres:test, which needs no settings in a Compose file."""
    archive = directory / "postgres.tar"
    write_root_filesystem(archive)
    changes = [f"--change={setting}" for setting in IMAGE_SETTINGS]
    for host in hosts:
        host.docker("import", *changes, str(archive), "postgres:test")
