"""The directory layout of an installation made by install.sh.

PREFIX/versions/NAME/    one virtual environment per build; `digest` marks it as complete,
                         and `repair.sh` creates it again from its wheel
PREFIX/current           a symlink to one of them
PREFIX/links             the paths of the symlinks into `current`: the command and completions
PREFIX/uv-python/NAME/   a portable Python: `cpython-*` from uv, or `archive-*` from an archive
"""

import contextlib
import fcntl
import os
import shutil
import sys
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from swarmpy.errors import StateConflict, WrongState

INSTALLER = Path(__file__).with_name("install.sh")
UNIT_DIRECTORY = Path("/etc/systemd/system")


@dataclass(frozen=True, slots=True)
class Prefix:
    """A directory that holds installed versions."""

    path: Path

    @property
    def versions(self) -> Path:
        return self.path / "versions"

    @property
    def current(self) -> Path:
        return self.path / "current"

    @property
    def pythons(self) -> Path:
        return self.path / "uv-python"

    def installed(self) -> list[Path]:
        """Return the directories of the complete installations."""
        return sorted(marker.parent for marker in self.versions.glob("*/digest"))

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other upgrades and uninstallations for the block.

        Raises:
            WrongState: this user cannot write the prefix.
            StateConflict: another process holds the lock.
        """
        if not os.access(self.path, os.W_OK):
            raise WrongState(f"cannot write {self.path}", remedy="run the command as root")
        with _try_lock(self.path) as is_locked:
            if not is_locked:
                raise StateConflict(
                    f"another command is changing the installation in {self.path}",
                    remedy="wait until it has finished",
                )
            yield

    def activate(self, environment: Path) -> None:
        """Make an installed version the current one, atomically."""
        _replace_symlink(self.current, environment.relative_to(self.path))

    def links(self) -> list[Path]:
        """Return the recorded symlinks that still point into this prefix."""
        try:
            recorded = map(Path, (self.path / "links").read_text().splitlines())
        except FileNotFoundError:
            return []
        return [
            link
            for link in recorded
            if link.is_symlink() and link.readlink().is_relative_to(self.current)
        ]

    def add_links(self, links: Mapping[Path, Path]) -> None:
        """Create and record symlinks. Each target is relative to the current version."""
        recorded = dict.fromkeys([*self.links(), *links])
        (self.path / "links").write_text("".join(f"{link}\n" for link in recorded))
        for link, target in links.items():
            link.parent.mkdir(parents=True, exist_ok=True)
            _replace_symlink(link, self.current / target)

    def prune(self, keep: Collection[Path]) -> list[Path]:
        """Remove the versions that are not current, in `keep` or in use, and return them.

        Task supervisors and the WireGuard process outlive the daemon that started them, and still
        need their version's files. A Python that no version or process uses is removed too.
        """
        kept = {*keep, self.current.resolve(), *running_environments().values()}
        kept.update(path for path in self.installed() if units_using(path))
        with _try_lock(self.versions) as is_locked:  # install.sh holds this lock
            if not is_locked:
                return []
            unused = [path for path in self.installed() if path not in kept]
            for path in unused:
                (path / "digest").unlink()
                shutil.rmtree(path)
            self._prune_pythons()
        return unused

    def _prune_pythons(self) -> None:
        in_use = {(path / "bin" / "python").resolve() for path in self.installed()}
        in_use.update(_running_programs())
        for path in list(self.pythons.glob("*")):
            if path.is_symlink() or not path.is_dir():  # uv's own links and files
                continue
            if not any(program.is_relative_to(path) for program in in_use):
                shutil.rmtree(path)

    def remove(self) -> None:
        """Remove all versions and links. Files that the installer did not create are kept."""
        links = self.links()
        for link in links:
            link.unlink()
        self.current.unlink(missing_ok=True)
        (self.path / "links").unlink(missing_ok=True)
        shutil.rmtree(self.versions)
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.pythons)
        parents = {parent for link in links for parent in link.parents} | {self.path}
        for directory in sorted(parents, reverse=True):
            if directory.is_relative_to(self.path):
                with contextlib.suppress(OSError):  # not empty
                    directory.rmdir()


def own_environment() -> Path:
    """Return the Python environment of this process."""
    return Path(sys.prefix).resolve()


def prefix_of(environment: Path) -> Prefix | None:
    """Return the prefix of an environment, or None if install.sh did not create it."""
    if environment.parent.name == "versions" and (environment / "digest").exists():
        return Prefix(environment.parents[1])
    return None


def python_of_process(pid: int) -> Path | None:
    """Return the path with which a process was started, if it is that of a Python."""
    try:
        command_line = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return None
    program = Path(os.fsdecode(command_line.partition(b"\0")[0]))
    if program.is_absolute() and program.name.startswith("python"):
        return program
    return None


def environment_of_process(pid: int) -> Path | None:
    """Return the Python environment that a process was started from, if it has one."""
    python = python_of_process(pid)
    return python.parent.parent.resolve() if python else None


def running_environments() -> dict[int, Path]:
    """Return the environment of each Python process on this host, by process ID."""
    pids = (int(path.name) for path in Path("/proc").iterdir() if path.name.isdecimal())
    return {pid: found for pid in pids if (found := environment_of_process(pid))}


def units_using(directory: Path) -> list[Path]:
    """Return SwarmPy's systemd units that run a program from this directory."""
    found = []
    for unit in sorted(UNIT_DIRECTORY.glob("swarmpy*.service")):
        with contextlib.suppress(OSError):
            if f"{directory}/" in unit.read_text(errors="replace"):
                found.append(unit)
    return found


def _running_programs() -> Iterator[Path]:
    for link in Path("/proc").glob("[0-9]*/exe"):
        with contextlib.suppress(OSError):  # it has exited, or belongs to another user
            yield link.readlink()


def _replace_symlink(link: Path, target: Path) -> None:
    new = link.with_name(f".{link.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)


@contextlib.contextmanager
def _try_lock(directory: Path) -> Iterator[bool]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            yield False
        else:
            yield True
    finally:
        os.close(descriptor)
