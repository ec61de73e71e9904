"""Records what a project reads from the deploying machine, and refuses what a stored value selects.

Any member may store a variable, and the next deployment may run on an administrator's machine.
Interpolation notes the stored variables in the position of each value (`SourcePosition.variables`).
Every reader of a local file or variable passes that position here.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property, partial
from pathlib import Path

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.file_kinds import tracked_files
from swarmpy.manifest.problems import printable
from swarmpy.manifest.text_file import name_of
from swarmpy.manifest.tree import SourcePosition

_ENV_FILE_NAME = re.compile(r"\.envrc|(.*\.)?env|.*\.env[._-].*", re.IGNORECASE)


class Purpose(Enum):
    """What an input is for. Except for CONTENT, a stored value may repeat a fixed use."""

    CONTENT = auto()
    """A config, a secret, a key, or any other input that has no purpose below."""
    COMPOSE_FILE = auto()
    INTERPOLATION = auto()
    ENV_FILE = auto()
    MOUNT = auto()
    BUILD_CONTEXT = auto()
    ENVIRONMENT = auto()
    BUILD_ARGUMENT = auto()
    BUILD_OPTION = auto()


@dataclass(frozen=True, slots=True)
class _Use:
    purpose: Purpose
    subject: str
    place: SourcePosition
    describe_private: Callable[[], str]
    """Returns the private input that it reads, or "" if there is none."""


class LocalUses:
    """The local inputs of one project. Until `protect` is called, nothing is recorded."""

    def __init__(self) -> None:
        self._stack = ""
        self._directory = Path()
        self._stored: Mapping[str, str] = {}
        self._untrusted: frozenset[str] = frozenset()
        self._env_files: set[Path] = set()
        self._uses: list[_Use] = []
        self.delivered: dict[Path, list[Path]] = {}
        """Bind source -> the files that are sent with it. A path without any is only a node's."""

    def protect(
        self,
        stack: str,
        directory: Path,
        stored: Mapping[str, str],
        own_values: Mapping[str, str],
        env_files: Iterable[Path],
    ) -> None:
        """Start recording. A stored value is trusted if the deployer's `own_values` have it too."""
        self._stack, self._directory, self._stored = stack, _real(directory), stored
        self._untrusted = frozenset(name for name in stored if own_values.get(name) != stored[name])
        self._env_files.update(map(_real, env_files))
        self.add_file(directory / ".env", SourcePosition("", 0, 0), Purpose.INTERPOLATION)

    @property
    def is_recording(self) -> bool:
        return bool(self._untrusted)

    def stored_values(self, place: SourcePosition) -> list[str]:
        """Return the untrusted values on which the text at a position depends."""
        return [self._stored[name] for name in place.variables & self._untrusted]

    def add_file(self, path: Path, place: SourcePosition, purpose: Purpose) -> None:
        """Record a file before it is opened.

        Raises:
            InvalidManifest: a stored value selects a pipe or a device, whose reading may block.
        """
        if not self.is_recording:
            return
        if purpose in {Purpose.ENV_FILE, Purpose.INTERPOLATION}:
            self._env_files.add(_real(path))
        if not os.path.exists(path) or os.path.isdir(path):  # noqa: PTH110, PTH112  they never raise
            return
        self.add_files(path, place, purpose, lambda: [_real(path)])
        if self.stored_values(place) and not path.is_file():
            self._raise_if_refused()

    def add_files(
        self,
        path: Path,
        place: SourcePosition,
        purpose: Purpose,
        files: Callable[[], Iterable[Path]],
    ) -> None:
        """Record a path. `files` returns what is sent of it, with the followed links resolved."""
        self._add(_Use(purpose, os.path.normpath(path), place, partial(self._first_private, files)))

    def add_mount(self, source: Path, place: SourcePosition) -> None:
        self.add_files(source, place, Purpose.MOUNT, lambda: self.delivered.get(source, ()))

    def add_variable(self, name: str, value: str, place: SourcePosition, purpose: Purpose) -> None:
        """Record that the name at a position was looked up, and had this value."""
        if self._stored.get(name) != value:
            what = f"the variable {name} of your shell or env file"
            self._add(_Use(purpose, name, place, lambda: what))

    def add_build_option(self, option: str, place: SourcePosition, access: str) -> None:
        """Record an option that gives the builder the `access` to something on this machine."""
        self._add(_Use(Purpose.BUILD_OPTION, option, place, lambda: access))

    def _add(self, use: _Use) -> None:
        if self.is_recording:
            self._uses.append(use)

    @contextmanager
    def unless_inactive(self, *, is_active: bool) -> Iterator[None]:
        """Forget the uses of a service that is read only to be validated.

        The mounts that a stored value selects remain, because `volumes_from` can inherit them.
        """
        count = len(self._uses)
        yield
        if not is_active:
            mounts = [use for use in self._uses[count:] if use.purpose == Purpose.MOUNT]
            self._uses[count:] = [use for use in mounts if self.stored_values(use.place)]

    @contextmanager
    def checked(self) -> Iterator[None]:
        """Raise the refusals after a block. They replace its errors, which may quote a file."""
        try:
            yield
        except InvalidManifest:
            self._raise_if_refused()
            raise
        self._raise_if_refused()

    def _raise_if_refused(self) -> None:
        # What the files use in the same way regardless of stored values is not selected by one.
        fixed = {
            (use.purpose, use.subject)
            for use in self._uses
            if use.purpose != Purpose.CONTENT and not self.stored_values(use.place)
        }
        lines: dict[str, None] = {}
        refused: set[str] = set()
        for use in self._uses:
            names = sorted(use.place.variables & self._untrusted)
            if not names or (use.purpose, use.subject) in fixed:
                continue
            if private := use.describe_private():
                line = f"{use.place}: the stored value of {' or '.join(names)} selects {private}"
                lines[printable(line)] = None
                refused.update(names)
        if refused:
            raise InvalidManifest("\n".join(lines), remedy=self._remedy(refused)) from None

    def _remedy(self, names: Collection[str]) -> str:
        return (
            "nothing was deployed, because any member can store a value; check it with swarmpy "
            f"stack env ls {self._stack} --show-values; if it is intended, also set "
            f"{' and '.join(sorted(names))} in your shell or env file"
        )

    def _first_private(self, files: Callable[[], Iterable[Path]]) -> str:
        for file in files():
            if reason := self._why_private(file):
                return f"{name_of(file)}, which {reason}"
        return ""

    def _why_private(self, file: Path) -> str:
        if self._tracked is not None:
            return "" if file in self._tracked else "Git does not track in this project"
        if not file.is_relative_to(self._directory):
            return "is outside the project"
        if file in self._env_files or _ENV_FILE_NAME.fullmatch(file.name):
            return "is an env file"
        return ""

    @cached_property
    def _tracked(self) -> Collection[Path] | None:
        return tracked_files(self._directory)


def _real(path: Path) -> Path:
    try:
        return Path(os.path.realpath(path))
    except ValueError:  # it has a NUL character, so it cannot be opened
        return path
