"""Confines loading to the checkout of a Git commit, whose author may not read this host's files.

While `CHECKOUT` is set, `text_file.read_bytes` and the readers of bind sources ask it about every
path. A context variable is used so that no reader can forget to pass it on.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.errors import InvalidInput, SwarmPyError

_LFS_POINTER = b"version https://git-lfs."


@dataclass(frozen=True, slots=True)
class Checkout:
    root: Path
    """Absolute, and without links."""
    nominal_root: Path
    """Stands for `root` in bind sources. It is the same for every commit, and no node has it."""
    missing_submodules: Mapping[Path, SwarmPyError] = field(default_factory=dict)
    """Why each was not fetched. That matters only to a stack that reads it."""
    sops_key: str = field(default="", repr=False)
    remedy = "commit it, or store it with the stack: add --file PATH=FILE to stack follow"

    def refusal(self, path: Path) -> str:
        """Return why a path may not be read, as the end of the sentence "it ...", or "".

        Raises:
            WrongState: it is in a submodule that a later attempt may be able to fetch.
        """
        try:
            real = _resolved(path)
        except ValueError:
            return ""  # it cannot be opened either
        except OSError, RecursionError:
            return "is too long, or has too many links"
        if not real.is_relative_to(self.root):
            return "is outside the repository"
        for directory in self.missing_submodules.keys() & {real, *real.parents}:
            error = self.missing_submodules[directory]
            if not isinstance(error, InvalidInput):
                raise error
            return f"is in {error.message} ({error.remedy})"
        with suppress(OSError), real.open("rb") as file:
            if file.read(len(_LFS_POINTER)) == _LFS_POINTER:
                return "is stored with Git LFS, which is not supported"
        return ""

    def relative(self, path: Path) -> Path:
        """Return a path in the checkout from the repository's root, and any other as it is."""
        return path.relative_to(self.root) if path.is_relative_to(self.root) else path

    def actual(self, nominal: Path) -> Path:
        return self.root / nominal.relative_to(self.nominal_root)


def _resolved(path: Path) -> Path:
    """Without `strict`, `realpath` would skip a link whose own path is too long."""
    try:
        return Path(os.path.realpath(path, strict=True))
    except FileNotFoundError, NotADirectoryError:
        return Path(os.path.realpath(path))


CHECKOUT: ContextVar[Checkout | None] = ContextVar("checkout", default=None)


def is_refused(path: Path) -> bool:
    checkout = CHECKOUT.get()
    return checkout is not None and bool(checkout.refusal(path))
