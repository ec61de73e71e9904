"""Packages the running SwarmPy as a wheel, and sends it to a host with the installer.

The wheel is written from the package's own files, so it needs neither a build backend nor an index.
"""

import base64
import hashlib
import io
import re
import shlex
import tarfile
import tomllib
import zipfile
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import IO

import swarmpy
from swarmpy import __version__
from swarmpy.cli.machine.host import Host
from swarmpy.cli.machine.python_archive import MINOR_MIN, PythonArchive
from swarmpy.errors import InvalidInput, WrongState

PACKAGE_DIR = Path(swarmpy.__file__).parent
INSTALLER = PACKAGE_DIR / "daemon" / "install" / "install.sh"
WHEEL_NAME = f"swarmpy-{__version__}-py3-none-any.whl"
PYTHON_NAME = "python.tar.gz"
ENTRY_POINT = "swarmpy.cli.main:main"
BUILD_PRODUCTS = frozenset({".pyc", ".so", ".pyd"})
"""They depend on the client's platform. The installer makes the host's own."""
PYTHON_ABI = re.compile(r"-cp3[0-9]+-cp3([0-9]+)-")
"""Finds the minor version in the name of a wheel that works with only one version of Python."""
FILL_WHEELHOUSE = (
    f"fill it in a checkout, on a machine like the hosts and with Python 3.{MINOR_MIN}: "
    "scripts/with-constraints pip wheel --wheel-dir DIR ."
)


@dataclass(frozen=True, slots=True)
class Package:
    """What a host needs to install the client's version."""

    wheel: bytes
    dependencies: tuple[Path, ...]
    """The wheels of a wheelhouse. Without them, the host's pip uses its own configuration."""
    python: PythonArchive | None
    """Without it, the installer uses a Python of the host, or downloads one."""

    @classmethod
    def build(cls, wheelhouse: Path | None, python_archive: Path | None) -> Package:
        """Raises InvalidInput if the wheelhouse or the archive is unusable, and WrongState."""
        dependencies = () if wheelhouse is None else _wheels_in(wheelhouse)
        python = None if python_archive is None else PythonArchive.read(python_archive)
        return cls(build_wheel(), dependencies, python)

    @property
    def size_bytes(self) -> int:
        return len(self.wheel) + sum(path.stat().st_size for path in self._files().values())

    def check_host(self, host: Host) -> None:
        """Raises InvalidInput if the package cannot run on the host."""
        if self.python is not None:
            self.python.check_host(host)

    def unpack_script(self) -> str:
        """Return shell commands that unpack standard input, for `install_command`."""
        commands = [
            "dir=$(mktemp -d -p /var/tmp swarmpy.XXXXXX) || exit",
            'trap "rm -rf $dir" EXIT',
            'log=$(tar -x -f - -C "$dir" 2>&1) || { echo "error: cannot unpack the package in '
            '/var/tmp: $log" | head -n 1; echo "hint: check the free disk space"; exit 1; } >&2',
        ]
        if self.dependencies:
            commands.append('export PIP_NO_INDEX=1 PIP_FIND_LINKS="$dir/wheelhouse"')
        return "; ".join(commands)

    def install_command(self, *options: str) -> str:
        """Return the shell command that runs the unpacked installer with these options."""
        words = ['sh "$dir/install.sh"', *map(shlex.quote, options)]
        if self.python is not None:
            words.append(f'--python-archive "$dir/{PYTHON_NAME}"')
        return " ".join([*words, f'"$dir/"{shlex.quote(WHEEL_NAME)}'])

    def write_archive(self, pipe: IO[bytes]) -> None:
        """Write the input for `unpack_script`."""
        with tarfile.open(fileobj=pipe, mode="w|") as archive:
            _add(archive, "install.sh", INSTALLER.read_bytes())
            _add(archive, WHEEL_NAME, self.wheel)
            for name, path in self._files().items():
                _add(archive, name, path.read_bytes())

    def _files(self) -> dict[str, Path]:
        """Return the user's files, by their names on the host."""
        files = {f"wheelhouse/{path.name}": path for path in self.dependencies}
        if self.python is not None:
            files[PYTHON_NAME] = self.python.path
        return files


def build_wheel(package_dir: Path = PACKAGE_DIR) -> bytes:
    """Return a pure-Python wheel of an installed package or of a checkout. Raises WrongState."""
    info = f"swarmpy-{__version__}.dist-info"
    files = {
        path.relative_to(package_dir.parent).as_posix(): path.read_bytes()
        for path in sorted(package_dir.rglob("*"))
        if path.is_file() and _is_source(path.relative_to(package_dir))
    }
    files[f"{info}/METADATA"] = _metadata(package_dir.parent / "pyproject.toml").encode()
    files[f"{info}/entry_points.txt"] = f"[console_scripts]\nswarmpy = {ENTRY_POINT}\n".encode()
    files[f"{info}/WHEEL"] = (
        b"Wheel-Version: 1.0\nGenerator: swarmpy\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    )
    record = "".join(f"{name},{_hash(data)},{len(data)}\n" for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name.endswith(".sh") else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


def _is_source(path: Path) -> bool:
    is_generated = any(
        part.startswith(".") or part in {"__pycache__", "node_modules"} for part in path.parts
    )
    return not is_generated and path.suffix not in BUILD_PRODUCTS


def _metadata(project_file: Path) -> str:
    """A checkout's dependencies may have changed since it was installed, so its file wins."""
    project = {}
    if project_file.is_file():
        project = tomllib.loads(project_file.read_text(encoding="utf-8")).get("project", {})
    if project.get("name") == "swarmpy":
        python, requirements = project["requires-python"], project["dependencies"]
    else:
        try:
            installed = metadata.distribution("swarmpy")
        except metadata.PackageNotFoundError as error:
            raise WrongState(
                f"cannot package the SwarmPy in {PACKAGE_DIR}: its metadata is missing",
                remedy="install it with pip or install.sh",
            ) from error
        python = installed.metadata["Requires-Python"]
        requirements = [line for line in installed.requires or () if "extra ==" not in line]
    lines = [
        *("Metadata-Version: 2.1", "Name: swarmpy", f"Version: {__version__}"),
        f"Requires-Python: {python}",
        *(f"Requires-Dist: {requirement}" for requirement in requirements),
    ]
    return "".join(f"{line}\n" for line in lines)


def _hash(data: bytes) -> str:
    return "sha256=" + base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")


def _wheels_in(directory: Path) -> tuple[Path, ...]:
    try:
        wheels = tuple(sorted(path for path in directory.iterdir() if path.suffix == ".whl"))
        for path in wheels:
            path.open("rb").close()
    except OSError as error:
        raise InvalidInput(f"--wheelhouse {error.filename}: {error.strerror}") from error
    if not wheels:
        raise InvalidInput(f"--wheelhouse {directory} contains no wheels", remedy=FILL_WHEELHOUSE)
    minors = {int(found[1]) for path in wheels if (found := PYTHON_ABI.search(path.name))}
    if minors and max(minors) < MINOR_MIN:
        raise InvalidInput(
            f"--wheelhouse {directory} has wheels for Python 3.{max(minors)}, "
            f"and SwarmPy needs 3.{MINOR_MIN} or newer",
            remedy=FILL_WHEELHOUSE,
        )
    return wheels


def _add(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime = len(data), 1  # tar warns about a time of 0
    archive.addfile(entry, io.BytesIO(data))
