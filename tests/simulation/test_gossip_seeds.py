import os
import subprocess
import sys

import pytest

from tests.support.simulator.gossip.seed import run_gossip_seed

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("SWARMPY_GOSSIP_SIM_SEEDS", "20"))


@pytest.mark.long  # the default tier runs seeds with scripts/sim
@pytest.mark.parametrize("seed", range(SEEDS))
def test_gossip_survives_this_seed(seed: int) -> None:
    outcome = run_gossip_seed(seed)
    assert not outcome.fault, "\n".join([*outcome.story[-60:], outcome.fault])


@pytest.mark.long
def test_a_seed_has_the_same_trace_in_every_process() -> None:
    script = (
        "from tests.support.simulator.gossip.seed import run_gossip_seed;"
        "print(run_gossip_seed(4).digest)"
    )
    digests = {
        subprocess.run(
            [sys.executable, "-c", script],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            check=True,
            capture_output=True,
            text=True,
        ).stdout.strip()
        for hash_seed in ("1", "2")
    }
    assert digests == {run_gossip_seed(4).digest}
