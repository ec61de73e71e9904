"""Runs a long kill campaign: python -m tests.e2e.kill_campaign --faults 100 --members 3 --seed 1

Prints the result. On failure, keeps the log directory and exits with code 1.
"""

import argparse
import asyncio
import shutil
import sys
import tempfile
from pathlib import Path

from tests.e2e.campaign import Campaign


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=100)
    parser.add_argument("--members", type=int, choices=(3, 5), default=3)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="swarmpy-kill-campaign-"))
    print(f"in {directory}", flush=True)
    result = asyncio.run(Campaign(directory, options.members, options.seed).run(options.faults))
    print(result)
    if not result.passed:
        sys.exit(1)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
