"""Tries very many requests, and those most that lead to code which was not reached before:

    .venv/bin/pip install atheris
    .venv/bin/python -m tests.ingress.fuzz -runs=1000000

Bytes that break a promise are written to a file `crash-...`; the same command with that file
instead of `-runs` tries them again.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["swarmpy.core.routes", "swarmpy.ingress.http1"]):
    from tests.ingress.meaning import check

from tests.ingress.test_framing import ACCEPTED, NEXT, REFUSED


def try_out(data: bytes) -> None:
    """Take where to cut from the first two bytes, and what a client says from the others."""
    check(data[2:], [int.from_bytes(data[:2], "big")])


def main() -> None:
    known = [*REFUSED.values(), *(request for request, _ in ACCEPTED.values())]
    with tempfile.TemporaryDirectory() as corpus:
        folder = [corpus] if any("runs" in word for word in sys.argv) else []
        for number, request in enumerate(known):
            (Path(corpus) / str(number)).write_bytes(b"\0\x40" + request + NEXT)
        atheris.Setup([*sys.argv, "-max_len=2048", *folder], try_out)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
