"""Builds the application's base images from the packages that are installed on this machine.

Their names have a loopback registry, so that no lookup leaves a test host. Nothing listens there.
"""

import os
import shutil
import sys
import sysconfig
import tarfile
from pathlib import Path

import pytest

from tests.e2e import hosts, postgres_image
from tests.e2e.program_image import libraries_of

UNUSED_MODULES = shutil.ignore_patterns(
    "*-packages", "config-*", "test", "_test*", "*.opt-?.pyc", "ensurepip", "idlelib", "lib2to3",
    "pydoc_data", "*tkinter*", "turtle*", "distutils", "*curses*", "*dbm*", "nis.*",
    "sitecustomize.*",
)  # fmt: skip
NGINX_CONF = """
daemon off;
error_log stderr;
pid /tmp/nginx.pid;
events {}
http {
    access_log off;
    include /etc/nginx/conf.d/*.conf;
}
"""


def build_engine_data(directory: Path, packages: Path) -> Path:
    """Return an engine's data directory with the images. Copying it is faster than loading them."""
    archives = {name: directory / f"{name}.tar" for name in ("postgres", "nginx", "python")}
    postgres_image.write_root_filesystem(archives["postgres"])
    _write_nginx(directory / "nginx")
    write_python(directory / "python", packages)
    settings = {
        "postgres:1": postgres_image.IMAGE_SETTINGS,
        "nginx:1": ("STOPSIGNAL SIGQUIT", "EXPOSE 80", 'CMD ["nginx"]'),
        "python:3": ("ENV PYTHONPATH=/packages",),
    }
    try:
        [host] = hosts.up(1)
        for (name, lines), archive in zip(settings.items(), archives.values(), strict=True):
            changes = [f"--change={line}" for line in lines]
            host.docker("import", *changes, str(archive), f"localhost:5000/{name}")
            archive.unlink()
        host.stop_engine()
        (host.root / "data/engine-id").unlink(missing_ok=True)
        hosts.run("mv", str(host.root / "data"), str(directory))
    finally:
        hosts.down()
    return directory / "data"


def copy_engine_data(source: Path, host: hosts.Host) -> None:
    """Give a host the images before its engine starts. Layers are immutable, so they are linked."""
    target = host.root / "data"
    hosts.run("cp", "--archive", "--link", str(source), str(target))
    for parent, directories, files in os.walk(source):
        directories[:] = set(directories) - {"blobs", "snapshots", "diff"}
        for path in filter(Path.is_file, (Path(parent, name) for name in files)):
            copy = target / path.relative_to(source)
            copy.unlink()
            shutil.copy(path, copy)


def _write_nginx(root: Path) -> None:
    nginx = shutil.which("nginx") or pytest.skip("nginx is not installed: run scripts/test --ci")
    for name in ("etc/nginx/conf.d", "var/lib/nginx", "var/log/nginx"):
        (root / name).mkdir(parents=True)
    (root / "etc/nginx/nginx.conf").write_text(NGINX_CONF)
    _pack(root, Path(nginx), [])


def write_python(root: Path, packages: Path) -> None:
    """Use the tests' own interpreter, for which `packages` was installed."""
    library = Path(sysconfig.get_path("stdlib")).resolve()
    shutil.copytree(library, root / library.relative_to("/"), ignore=UNUSED_MODULES)
    extensions = [Path("/", path.relative_to(root)) for path in root.rglob("*.so")]
    # glibc loads libgcc when a thread exits, so ldd does not list it.
    [libc] = (Path(path) for path in libraries_of([]) if "/libc." in path)
    (root / libc.parent.relative_to("/")).mkdir(parents=True, exist_ok=True)
    shutil.copy(libc.with_name("libgcc_s.so.1"), root / libc.parent.relative_to("/"))
    shutil.copytree(packages, root / "packages")
    _pack(root, Path(sys.executable).resolve(), [*extensions, *packages.rglob("*.so")], packages)


def _pack(root: Path, program: Path, extensions: list[Path], skip: Path | None = None) -> None:
    """Replace `root` with ROOT.tar. Add a shell, the program, and its libraries outside `skip`."""
    for name in ("bin", "etc", "tmp"):
        (root / name).mkdir(exist_ok=True)
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\nnogroup:x:65534:\n")
    shutil.copy(shutil.which("busybox"), root / "bin/busybox")
    for name, target in {"sh": "busybox", "wget": "busybox", root.name: program}.items():
        (root / "bin" / name).symlink_to(target)
    with tarfile.open(root.with_suffix(".tar"), "w") as tar:
        tar.add(root, ".")
        for path in (program, *map(Path, libraries_of([program, *extensions]))):
            if skip not in path.parents:
                tar.add(path.resolve(), path)
    shutil.rmtree(root)
