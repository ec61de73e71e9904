"""Measures one node through its CLI, beside Docker on the same engine.

    scripts/bench node [--quick] [--only cli|init|idle|stacks|logs|edit|sizes|waits|update]
                       [--baseline DIR]
    python -m bench.node --only quickstart

All parts need the private network and engine that scripts/bench sets up. quickstart sets up its own
after it has downloaded the dependencies.
"""

import argparse
import os
from pathlib import Path

from bench.node.edit_loop import edit, sizes
from bench.node.logs import logs
from bench.node.stacks import stacks
from bench.node.startup import cli, idle, init, quickstart
from bench.node.update import update
from bench.node.waits import waits

PARTS = {
    "cli": cli,
    "init": init,
    "idle": idle,
    "stacks": stacks,
    "logs": logs,
    "edit": edit,
    "sizes": sizes,
    "waits": waits,
    "update": update,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="few rounds, small numbers")
    parser.add_argument("--only", nargs="+", choices=[*PARTS, "quickstart"], default=list(PARTS))
    parser.add_argument("--baseline", type=Path, help="a source tree to compare with")
    args = parser.parse_args()
    for name in args.only:
        if name == "quickstart":
            quickstart()
        elif "SWARMPY_TEST_DOCKER_HOST" in os.environ:
            options = {"baseline": args.baseline} if name in {"cli", "idle", "waits"} else {}
            PARTS[name](quick=args.quick, **options)
        else:
            parser.error(f"{name} needs a private engine; run scripts/bench node --only {name}")


if __name__ == "__main__":
    main()
