"""Builds an image from a program that is installed on this machine."""

import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path

import pytest

from tests.e2e.local_swarm import docker


def open_layer(archive: Path, *, dereference: bool = True) -> tarfile.TarFile:
    """Create a tar file for `docker import`.

    The engine would compress a plain one, which takes most of an import's time. It keeps a gzip
    file as it is, even one without compression.
    """
    return tarfile.open(archive, "w:gz", compresslevel=0, dereference=dereference)


def libraries_of(binaries: Iterable[str | Path]) -> list[str]:
    """Return the paths of the shared libraries that these files need."""
    # A Go program may need the dynamic loader although ldd lists nothing for it.
    argv = ["ldd", "/bin/true", *map(str, binaries)]
    linked = subprocess.run(argv, capture_output=True, text=True, check=False).stdout
    return sorted(set(map(os.path.normpath, re.findall(r"(/\S+) \(", linked))))


def build_image(
    name: str,
    program: str | None,
    directory: Path,
    files: Mapping[str, str | Path] | None = None,
    binaries: Iterable[Path] = (),
) -> None:
    """Import an image that has one program of this machine, its libraries, and a shell.

    `files` maps further paths in the image to their sources. `binaries` are those of them whose
    libraries are needed too.
    """
    if program is None:
        pytest.skip(f"{name} is not installed: run scripts/test --ci as root")
    libraries = libraries_of([program, *binaries])
    archive = directory / f"{name}.tar"
    with open_layer(archive) as tar:
        tar.add(program, f"bin/{name}")
        for library in libraries:
            tar.add(library)
        for applet in ("sh", "cat", "sleep"):
            tar.add(shutil.which("busybox"), f"bin/{applet}")
        for path, source in (files or {}).items():
            tar.add(source, path)
    entrypoint = f'ENTRYPOINT ["/bin/{name}"]'
    directories = ":".join(sorted({str(Path(library).parent) for library in libraries}))
    environment = f"ENV PATH=/bin LD_LIBRARY_PATH={directories}"
    docker("import", "-c", entrypoint, "-c", environment, str(archive), f"test/{name}:1")
    archive.unlink()
