"""Generates docs/reference/compatibility.md, a report on third-party manifests.

    python -m tests.simulation.compatibility DIRECTORY > docs/reference/compatibility.md

Each subdirectory of DIRECTORY is a collection. A file counts as running if all its workloads start
in a simulated swarm with fake containers. Objects that it references are provided, as are the files
and variables that a Compose file needs.
"""

from __future__ import annotations

import re
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.errors import InvalidManifest, SwarmPyError
from swarmpy.kubernetes.decode.load import ENDINGS, load_objects
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.rpc.errors_on_the_wire import errors_from_the_wire
from swarmpy.testing.simulation import Swarm
from tests.simulation.test_manifests import let_live, livable
from tests.simulation.test_scenarios import in_a_swarm

KEYS = [re.compile(rf"^\s*[\"']?{key}[\"']?\s*:", re.MULTILINE) for key in ("apiVersion", "kind")]
"""Keys that identify a Kubernetes manifest."""
COMPOSE = re.compile(r"^services:", re.MULTILINE)
"""The key that identifies a Compose file."""
ABSENT = re.compile(r": (\S+): No such file")
UNSET = re.compile(r"variable (\w+) is not set")
TRIES = 20
PLACE = re.compile(r"^\S+ ")
HEAD = """# Manifests that others wrote

Made by `python -m tests.simulation.compatibility`. A file **runs** when all that it asks for comes
to run in a simulated swarm that has what the file refers to. Files with nothing but objects of
other programs (kustomize, Istio, ...) are left out with a warning.

| collection | files | run | of these with warnings | left out | refused |
|---|---|---|---|---|---|"""


@dataclass(slots=True)
class Collection:
    """The results for the files of one directory."""

    runs: int = 0
    warned: int = 0
    left_out: int = 0
    refused: dict[str, str] = field(default_factory=dict)
    """File -> its first error."""
    warnings: Counter[str] = field(default_factory=Counter)

    def take(self, path: Path, name: str) -> None:
        text = path.read_text(errors="replace")
        try:
            warnings = run_stack(path) if COMPOSE.search(text) else run_objects(name, text)
        except SwarmPyError as error:
            first = error.message.splitlines()[0]
            if first == "no object to apply":
                self.left_out += 1
            else:
                self.refused[name] = PLACE.sub("", first)
            return
        self.runs += 1
        self.warned += bool(warnings)
        self.warnings.update({_without_place(warning) for warning in warnings})


def run_objects(name: str, text: str) -> Sequence[str]:
    """Run a Kubernetes manifest in a simulated swarm and return its warnings."""
    loaded = load_objects([(name, text)])

    async def scenario(swarm: Swarm) -> None:
        await swarm.client().ApplyObjects(livable(loaded.asked.request()), timeout=15)

    in_a_swarm(scenario)
    return loaded.warnings


def run_stack(path: Path) -> Sequence[str]:
    """Run a Compose file in a simulated swarm and return its warnings."""
    loaded = load_with_all_it_names(path)
    declared = {one.name for one in loaded.spec.networks}
    joined = {one.network for service in loaded.spec.services for one in service.task.networks}
    loaded.spec.networks.extend(NetworkSpec(name=name) for name in sorted(joined - declared))

    async def scenario(swarm: Swarm) -> None:
        request = DeployStackRequest(spec=let_live(loaded.spec))
        with errors_from_the_wire():
            await swarm.client().DeployStack(request, timeout=15)

    in_a_swarm(scenario)
    return loaded.warnings


def load_with_all_it_names(path: Path) -> LoadedStack:
    """Load a Compose file, creating placeholders for missing files and variables."""
    environment: dict[str, str] = {}
    with tempfile.TemporaryDirectory() as copied:
        directory = Path(copied, "here")
        shutil.copytree(path.parent, directory)
        for _ in range(TRIES):
            try:
                return load_stack([directory / path.name], name="s", environment=environment)
            except InvalidManifest as error:
                files, names = ABSENT.findall(error.message), UNSET.findall(error.message)
                if not files and not names:
                    raise
            environment.update(dict.fromkeys(names, "x"))
            for file in files:
                Path(directory, file).parent.mkdir(parents=True, exist_ok=True)
                Path(directory, file).touch()
    raise AssertionError(f"{path} references too many missing files")


def _without_place(warning: str) -> str:
    """Reduce a warning to its key and reason, without the source position."""
    path, _, message = PLACE.sub("", warning).partition(": ")
    return f"`{path.rpartition('.')[2]}`: {message.partition(' (')[0]}"


def manifests(directory: Path) -> Iterator[Path]:
    for path in sorted(directory.rglob("*")):
        if path.suffix in ENDINGS and path.is_file() and not path.name.startswith("."):
            text = path.read_text(errors="replace")
            if COMPOSE.search(text) or all(key.search(text) for key in KEYS):
                yield path


def main(root: Path) -> None:
    print(HEAD)
    refused: dict[str, str] = {}
    warnings: Counter[str] = Counter()
    for directory in sorted(path for path in root.iterdir() if path.is_dir()):
        files = list(manifests(directory))
        if not files:
            continue
        found = Collection()
        for path in files:
            found.take(path, str(path.relative_to(root)))
        refused |= found.refused
        warnings += found.warnings
        print(
            f"| {directory.name} | {len(files)} | {found.runs} | {found.warned} | "
            f"{found.left_out} | {len(found.refused)} |"
        )
    print("\n## What is warned of\n\n| files | |\n|---|---|")
    for warning, count in sorted(warnings.items(), key=lambda one: (-one[1], one[0])):
        print(f"| {count} | {warning} |")
    print("\n## What is refused\n\n| file | why |\n|---|---|")
    for name, why in refused.items():
        print(f"| {name} | {why} |")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
