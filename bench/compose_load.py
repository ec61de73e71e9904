"""Measures how loading a Compose file scales, and how fast input past a limit is rejected.

    python -m bench.compose_load

Each case runs in its own process, and prints its CPU seconds and the process's peak memory.
"""

import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack

MIB = 1 << 20
SERVICE = "services: {a: {image: x}}\n"


def services(count: int, keys: Callable[[int], str], top: str = "") -> str:
    return top + "services:\n" + "".join(f"  s{n}: {{{keys(n)}}}\n" for n in range(count))


def typical(n: int) -> str:
    waits = f"[s{n - 1}]" if n else "[]"
    return f"image: web:3, ports: ['80'], environment: {{A: '${{A:-b}}'}}, depends_on: {waits}"


def doubling(first: str, line: Callable[[int], str]) -> str:
    return "\n".join([first, *(line(n) for n in range(1, 40))]) + "\n"


def cases() -> Iterator[tuple[str, str, str]]:
    """Yield the title, the Compose file and the env file of each case."""
    for count in (1000, 10_000):
        yield f"{count} services", services(count, typical), ""
        chain = services(count, lambda n: f"extends: s{n - 1}" if n else "image: x")
        yield f"{count} services, each extending the last", chain, ""
    variables = ", ".join(f"V{n}: a" for n in range(300))
    anchor = f"x-a: &a {{image: x, environment: {{{variables}}}}}\n"
    yield "1000 services sharing 300 variables", services(1000, lambda _: "<<: *a", anchor), ""
    yield "31 MiB of text", f"{SERVICE}x-a: |\n" + f"  {'x' * 61}\n" * (31 * MIB // 64), ""
    yield "33 MiB", "#" * 33 * MIB, ""
    yield "16 million values", f"x-a: [{'a,' * 15 * MIB}]", ""
    yield "deep nesting", "[" * 30 * MIB, ""
    aliases = doubling("x-0: &a0 [a]", lambda n: f"x-{n}: &a{n} [*a{n - 1}, *a{n - 1}]")
    yield "doubling aliases", aliases, ""
    env_file = doubling("A0=aaaaaaaa", lambda n: f"A{n}=$A{n - 1}$A{n - 1}")
    yield "doubling variables", "services: {a: {image: $A39}}", env_file


def measure(path: Path) -> None:
    started = time.process_time()
    try:
        load_stack([path], name="shop", environment={})
        outcome = "accepted"
    except InvalidManifest as error:
        outcome = error.message.splitlines()[0].removeprefix(f"{path.parent}/")
    seconds = time.process_time() - started
    peak_kib = int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0])
    print(f"{seconds:6.2f} s {peak_kib // 1024:5} MiB  {outcome}")


def main(all_cases: Iterable[tuple[str, str, str]]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "compose.yaml")
        for title, text, env_file in all_cases:
            path.write_text(text)
            path.with_name(".env").write_text(env_file)
            print(f"{title:42}", end="", flush=True)
            subprocess.run([sys.executable, __file__, str(path)], check=True)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        measure(Path(sys.argv[1]))
    else:
        main(cases())
