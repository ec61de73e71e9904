"""Fails any Raft test that unpickles data."""

from typing import NoReturn

import swarmpy.raft.pysyncobj_shims  # noqa: F401  first: it undoes what pysyncobj does to `socket`

# isort: split
import pysyncobj.pickle
import pytest


@pytest.fixture(autouse=True)
def _pickle_is_forbidden(monkeypatch: pytest.MonkeyPatch) -> None:
    def forbidden(*_args: object, **_options: object) -> NoReturn:
        raise AssertionError("Raft must not use pickle")

    for name in ("dumps", "loads", "dump", "load"):
        monkeypatch.setattr(pysyncobj.pickle, name, forbidden, raising=False)
