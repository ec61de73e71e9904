"""Finds out whether this host can fence containers, without starting a process."""

import os
from pathlib import Path
from typing import Final

from swarmpy.dataplane.nftables.program import nft_program

ROOT: Final = Path("/run/swarmpy-fence")


def fence_error() -> str:
    """Return why the daemon cannot fence the containers of a local engine, or ""."""
    if os.geteuid() != 0:
        return "its daemon does not run as root"
    return "" if nft_program() else "the program nft is missing (install the package nftables)"
