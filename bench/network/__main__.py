"""`python -m bench.network`, as root: about a minute."""

from collections.abc import Iterable

from bench.network import encrypted, path, programming


def main() -> None:
    _print("direct", "virtual", path.measure())
    _print("open", "encrypted", encrypted.measure())
    print(f"\n{'':45} {'ms':>9}")
    for one in programming.measure():
        print(f"{one.what:45} {one.milliseconds:9.1f}", flush=True)


def _print(direct: str, other: str, figures: Iterable[path.Figure]) -> None:
    print(f"\n{'':45} {direct:>9} {other:>9} {'ratio':>6}")
    for one in figures:
        print(f"{one.what:45} {one.direct:9.3f} {one.other:9.3f} {one.ratio:6.3f}", flush=True)


if __name__ == "__main__":
    main()
