"""Each member gets a private copy of the audited pysyncobj source, with unsafe features
disabled.
"""

import sys

import pysyncobj.syncobj
import pytest

from swarmpy.errors import WrongState
from swarmpy.raft import pysyncobj_loader


def test_unaudited_source_is_rejected() -> None:
    with pytest.raises(WrongState, match=r"pysyncobj\.syncobj is not the source"):
        pysyncobj_loader.check_sha256(b"import pickle\n")


def test_each_copy_has_its_own_clock() -> None:
    stock_time = pysyncobj.syncobj.monotonicTime
    first = pysyncobj_loader.private_copy(lambda: 1.0)
    second = pysyncobj_loader.private_copy(lambda: 2.0)
    assert (first.monotonicTime(), second.monotonicTime()) == (1.0, 2.0)
    assert first.SyncObj is not second.SyncObj
    assert pysyncobj.syncobj.monotonicTime is stock_time
    assert sys.modules["pysyncobj.syncobj"] is pysyncobj.syncobj


@pytest.mark.parametrize(
    "attribute",
    ["pickle.dumps", "pickle.loads", "random.random", "time.sleep"],
)
def test_a_copy_can_neither_pickle_nor_sleep_nor_use_random(attribute: str) -> None:
    module, name = attribute.split(".")
    copy = pysyncobj_loader.private_copy(lambda: 0.0)
    with pytest.raises(AssertionError):
        getattr(getattr(copy, module), name)(0)
