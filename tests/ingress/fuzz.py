"""Coverage-guided fuzzing of the request parser:

    .venv/bin/pip install atheris
    .venv/bin/python -m tests.ingress.fuzz -runs=1000000

A failing input is written to a file `crash-...`. To replay it, pass that file instead of `-runs`.
"""

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["swarmpy.core.routes", "swarmpy.ingress.http1"]):
    from tests.ingress.support.parser_invariants import check

from tests.ingress.test_framing import ACCEPTED, NEXT, REFUSED


def fuzz_one(data: bytes) -> None:
    """Use the first two bytes as the split position and the rest as client input."""
    check(data[2:], [int.from_bytes(data[:2], "big")])


def main() -> None:
    known = [*REFUSED.values(), *(request for request, _ in ACCEPTED.values())]
    with tempfile.TemporaryDirectory() as corpus:
        folder = [corpus] if any("runs" in word for word in sys.argv) else []
        for number, request in enumerate(known):
            (Path(corpus) / str(number)).write_bytes(b"\0\x40" + request + NEXT)
        atheris.Setup([*sys.argv, "-max_len=2048", *folder], fuzz_one)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
