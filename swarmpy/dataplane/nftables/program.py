"""Runs nft commands with the program, where a libnftables context would cost too much."""

import os
import shutil
import subprocess
from typing import Final

TIMEOUT_S: Final = 10.0


def nft_program() -> str | None:
    return shutil.which("nft", path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")


def run_nft(commands: str) -> None:
    """Run the commands as one transaction, in the thread's network namespace. Raises OSError."""
    argv = [nft_program() or "nft", "-f", "-"]
    try:
        result = subprocess.run(
            argv, input=commands, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"nft did not finish within {TIMEOUT_S:g} s") from None
    if result.returncode:
        first_line = result.stderr.strip().partition("\n")[0]
        raise OSError(f"nft failed: {first_line}")
