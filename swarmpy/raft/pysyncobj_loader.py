"""Loads a private copy of pysyncobj's core for each member, after verifying its checksum.

pysyncobj gets time and randomness from module globals. To let several managers share a process,
each with its own clock and seed, every member executes the module again and sets the globals of its
copy. `sys.modules` is not modified, so other importers are unaffected.
"""

import hashlib
import importlib.util
from collections.abc import Callable
from functools import lru_cache
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Final, NoReturn

from swarmpy.errors import WrongState

MODULE: Final = "pysyncobj.syncobj"
AUDITED_SHA256: Final = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"
"""SHA-256 of syncobj.py in pysyncobj 0.3.17, whose internals pysyncobj_adapter.py relies on."""


def private_copy(now: Callable[[], float]) -> ModuleType:
    """Return a new copy of the module that uses `now` and cannot use random, sleep or pickle.

    Raises:
        WrongState: the installed pysyncobj is not the audited version.
    """
    spec = _audited_spec()
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    replacements = {
        "monotonicTime": now,
        "random": SimpleNamespace(random=_forbidden),
        "time": SimpleNamespace(sleep=_forbidden),
        "pickle": SimpleNamespace(dumps=_forbidden, loads=_forbidden),
        "createPoller": lambda _kind: SimpleNamespace(poll=lambda _timeout: None),
    }
    for name, value in replacements.items():
        assert hasattr(module, name), name
        setattr(module, name, value)
    return module


def check_sha256(source: bytes) -> None:
    """Raise WrongState unless `source` is the audited source."""
    found = hashlib.sha256(source).hexdigest()
    if found != AUDITED_SHA256:
        raise WrongState(
            f"{MODULE} is not the source that was audited (sha256 {found[:12]}...)",
            remedy="install pysyncobj==0.3.17 from its wheel",
        )


@lru_cache(maxsize=1)
def _audited_spec() -> ModuleSpec:
    spec = importlib.util.find_spec(MODULE)
    assert spec is not None
    assert spec.origin is not None
    check_sha256(Path(spec.origin).read_bytes())
    return spec


def _forbidden(*_args: object, **_options: object) -> NoReturn:
    raise AssertionError("pysyncobj must not use random, sleep or pickle")
