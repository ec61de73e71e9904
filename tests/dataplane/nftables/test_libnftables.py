"""A node has several libnftables contexts, and none of them may keep a cache of the ruleset."""

import psutil
import pytest

from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import Unavailable

pytestmark = pytest.mark.slow


def test_contexts_keep_no_cache_and_report_only_the_callers_errors(machine: str) -> None:
    with inside(machine):
        contexts = [Libnftables() for _ in range(30)]
    contexts[0].run("".join(f"add table ip t{number}\n" for number in range(10)))
    before = psutil.Process().memory_info().rss
    for nft in contexts:
        assert nft.run("list tables\n").count("table ip") == 10
    assert psutil.Process().memory_info().rss - before < 40 << 20  # the caches would take 150 MB
    with pytest.raises(Unavailable, match="No such file"):
        contexts[0].run("list table ip other\n")
