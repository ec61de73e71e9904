"""Checks the file of `--python-archive` on the client, before any host is changed."""

import gzip
import re
import tarfile
import zlib
from dataclasses import dataclass
from pathlib import Path

from swarmpy.cli.machine.host import Host
from swarmpy.errors import InvalidInput

MINOR_MIN = 15
PROGRAM = re.compile(r"(?:\./)?python/bin/python3\.([0-9]+)")
ELF_MAGIC = b"\x7fELF"
ELF_MACHINE = slice(18, 20)
ARCHITECTURES = {62: "x86_64", 183: "aarch64"}
"""The names that `uname -m` prints, by the machine number in an ELF header."""
REMEDY = (
    f"use an install_only archive of Python 3.{MINOR_MIN} for the hosts from "
    "python-build-standalone; see docs/reference/installation.md"
)


@dataclass(frozen=True, slots=True)
class PythonArchive:
    """A portable Python for Linux, as a .tar.gz file with the directory `python`."""

    path: Path
    architecture: str

    @classmethod
    def read(cls, path: Path) -> PythonArchive:
        """Raises InvalidInput if the file is damaged, or has no Python that a node can run."""
        try:
            headers = _program_headers(path)
        except (gzip.BadGzipFile, tarfile.TarError, zlib.error, EOFError) as error:
            raise _unusable(path, f"it is damaged, or not a .tar.gz file: {error}") from error
        except OSError as error:
            raise InvalidInput(f"--python-archive {path}: {error.strerror}") from error
        if not headers:
            raise _unusable(path, f"it does not contain python/bin/python3.{MINOR_MIN}")
        minor = max(headers)
        if minor < MINOR_MIN:
            problem = f"it contains Python 3.{minor}, and SwarmPy needs 3.{MINOR_MIN} or newer"
            raise _unusable(path, problem)
        machine = int.from_bytes(headers[minor][ELF_MACHINE], "little")
        if not headers[minor].startswith(ELF_MAGIC) or machine not in ARCHITECTURES:
            raise _unusable(path, "its Python is not for Linux on x86_64 or aarch64")
        return cls(path, ARCHITECTURES[machine])

    def check_host(self, host: Host) -> None:
        """Raises InvalidInput if the host has another architecture."""
        architecture = host.run("uname -m").strip()
        if architecture != self.architecture:
            raise InvalidInput(
                f"--python-archive {self.path} is for {self.architecture}, "
                f"and {host.address.host} is {architecture}",
                remedy="run the command separately for the hosts of each architecture, "
                "with the archive for it",
            )


def _program_headers(path: Path) -> dict[int, bytes]:
    """Return the first bytes of each Python program in an archive, by minor version."""
    headers = {}
    with gzip.open(path) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
        for member in archive:
            name = PROGRAM.fullmatch(member.name)
            if name and member.isfile() and (program := archive.extractfile(member)):
                headers[int(name[1])] = program.read(ELF_MACHINE.stop)
        stream.read()  # gzip's checksum is at the end
    return headers


def _unusable(path: Path, problem: str) -> InvalidInput:
    return InvalidInput(f"--python-archive {path}: {problem}", remedy=REMEDY)
