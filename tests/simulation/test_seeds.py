import os
import subprocess
import sys

import pytest

from tests.support.simulator.swarm.seed import run_seed

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("SWARMPY_SIM_SEEDS", "5"))
SHORT_S = 15.0


@pytest.mark.long  # the default tier runs seeds with scripts/sim
@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_swarm_survives_this_seed(seed: int) -> None:
    outcome = run_seed(seed)
    assert not outcome.fault, "\n".join([*outcome.story[-60:], outcome.fault])


@pytest.mark.long
@pytest.mark.parametrize("seed", [10, 11], ids=["with a host path", "with a volume move"])
def test_a_seed_has_the_same_trace_in_every_process(seed: int) -> None:
    script = (
        "from tests.support.simulator.swarm.seed import run_seed;"
        f"print(run_seed({seed}, trouble_s={SHORT_S}, quiet_s=5).digest)"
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
    here = run_seed(seed, trouble_s=SHORT_S, quiet_s=5).digest
    assert digests == {here}


@pytest.mark.long
def test_different_seeds_have_different_traces() -> None:
    one, other = (run_seed(seed, trouble_s=5, quiet_s=1).digest for seed in (1, 2))
    assert one != other


@pytest.mark.long
@pytest.mark.parametrize("seed", [163, 270])
def test_a_task_with_times_from_a_fast_clock_still_becomes_a_problem(seed: int) -> None:
    assert not run_seed(seed).fault


@pytest.mark.long
def test_a_removal_that_a_fault_has_interrupted_ends_with_the_next_deployment() -> None:
    assert not run_seed(576602161).fault
