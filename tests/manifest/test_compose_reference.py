"""Whatever `docker-compose config` accepts, the loader accepts with the same values.

SWARMPY_TEST_COMPOSE_SEEDS=N runs N batches of each kind instead of one.
"""

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from random import Random
from typing import Any

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from tests.manifest import compose_generators as generators
from tests.manifest.compose_generators import ENVIRONMENT, Case
from tests.manifest.compose_reference import (
    PROGRAM,
    STACK,
    ReferenceRefusedError,
    differences,
    loaded_values,
    reference_values,
    run_reference,
)

pytestmark = [
    pytest.mark.skipif(not PROGRAM, reason="SWARMPY_TEST_DOCKER_COMPOSE is not set"),
    pytest.mark.system,
]

SEEDS = range(int(os.environ.get("SWARMPY_TEST_COMPOSE_SEEDS", "1")))
BATCH_SIZE = 120
TOP_LEVEL = """
networks: {front: {}, back: {}}
volumes: {data: {}}
configs: {one: {content: a}, two: {content: b}}
secrets: {one: {environment: A}, two: {environment: A}}
services:
  db: {image: x}
"""
GENERATORS = [
    generators.interpolation,
    generators.env_files,
    generators.raw_env_files,
    generators.commands,
    generators.scalars,
    generators.ports,
    generators.mounts,
    generators.spellings,
    generators.overrides,
    generators.extensions,
]


def write_project(directory: Path, cases: Mapping[str, Case]) -> list[Path]:
    """Write one project with a service for each case, and return its Compose files."""
    base, override = [TOP_LEVEL], ["services:", "  db: {}"]
    for name, case in cases.items():
        keys = case.keys
        for index, text in enumerate(case.env_files):
            (directory / f"{name}.{index}.env").write_bytes(text.encode())
            keys = keys.replace(f"@{index}", f"{name}.{index}.env")
        if case.extends:
            base.append(f"  {name}-base: {{image: x, profiles: [base], {keys}}}")
            own = f"extends: {name}-base, profiles: !reset null, {case.override}"
            base.append(f"  {name}: {{{own}}}")
        else:
            base.append(f"  {name}: {{image: x, {keys}}}")
            override.append(f"  {name}: {{{case.override}}}")
    files = [directory / "compose.yaml", directory / "override.yaml"]
    for file, lines in zip(files, (base, override), strict=True):
        file.write_bytes("\n".join(lines).encode())
    return files


def resolve_batch(directory: Path, cases: Mapping[str, Case]) -> dict[str, dict[str, Any]]:
    """Return the reference's values for each case that it accepts."""
    try:
        project = run_reference(write_project(directory, cases), ENVIRONMENT)
    except ReferenceRefusedError as error:
        if len(cases) <= 1:
            return {}
        named = set(re.findall(r"case\d+", str(error))) & cases.keys()
        names = [name for name in cases if name not in named]
        parts = [names] if named else [names[::2], names[1::2]]
        return {
            name: values
            for part in parts
            for name, values in resolve_batch(directory, {key: cases[key] for key in part}).items()
        }
    return {name: reference_values(name, project) for name in cases}


def compare(files: list[Path], name: str, expected: Mapping[str, Any]) -> object:
    """Return how our result for one service differs from `expected`; falsy if it does not."""
    try:
        loaded = load_stack(files, name=STACK, environment=ENVIRONMENT)
    except InvalidManifest as error:
        return error.message
    [spec] = [service for service in loaded.spec.services if service.name == f"{STACK}_{name}"]
    return differences(expected, loaded_values(spec, loaded.warnings))


@pytest.mark.sample(3)
@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("generate", GENERATORS, ids=lambda generate: generate.__name__)
def test_generated_services_have_the_reference_values(
    generate: Callable[[Random], Case], seed: int, tmp_path: Path
) -> None:
    rng = Random(f"{generate.__name__} {seed}")
    cases = {f"case{index}": generate(rng) for index in range(BATCH_SIZE)}
    accepted = resolve_batch(tmp_path, cases)
    assert len(accepted) > BATCH_SIZE * 0.6, "the generator produces too many invalid cases"
    failures = [
        f"{cases[name]}\n    {difference}"
        for name, expected in accepted.items()
        if (difference := compare(write_project(tmp_path, {name: cases[name]}), name, expected))
    ]
    assert not failures, "\n".join(failures)


PROJECTS: dict[str, dict[str, str | bytes]] = {
    "dotenv references": {
        ".env": "DB=db\nA=mine\nURL=http://${DB}:${PORT:-5432}/$A\nPW=pa$$word\n",
        "compose.yaml": "services: {a: {image: x, env_file: .env, labels: {url: $URL}}}",
    },
    "service named build": {"compose.yaml": "services: {build: {image: x}, a: {image: x}}"},
    "several documents": {
        "compose.yaml": "x-u: &u me\nservices: {a: {image: x}}\n---\nservices: {a: {user: *u}}"
    },
    "anchors with punctuation": {
        "compose.yaml": "x-a: &php8.3 a\nx-b: &php8_3 b\n"
        "services: {a: {image: x, command: [*php8.3 , *php8_3 , rm *php8.3]}}"
    },
    "tags": {
        "compose.yaml": "x-r: &r !reset null\nx-t: &t {tty: true}\nservices:\n  a:\n"
        "    !!merge <<: *t\n    image: x\n    user: *r\n    ports: [!reset 80, 81]\n"
        "    labels: !!map {a: !!binary aGk=, b: !other 010, c: !!str 010, d: !!float 1.0}"
    },
    "utf-16": {"compose.yaml": "services: {a: {image: x, user: é}}".encode("utf-16")},
    "override of an included service": {
        "compose.yaml": "include: [sub/a.yaml, sub/b.yaml]\nservices: {a: {ports: [81]}}",
        "sub/a.yaml": "services: {a: {image: x, user: a, ports: [80], volumes: ['./d:/d']}}",
        "sub/b.yaml": "services: {a: {image: x, user: b}}",
    },
    "variables of an included file": {
        "compose.yaml": "include: [sub/a.yaml]\nservices: {a: {extends: b}}",
        "sub/a.yaml": "services: {b: {image: x, environment: [Q], env_file: e}}",
        "sub/.env": "Q=q\n",
        "sub/e": "R=$Q\n",
    },
    "extends across files": {
        "compose.yaml": "services: {a: {extends: {file: sub/b.yaml, service: b}, env_file: e}}",
        "e": "R=outer\n",
        "sub/b.yaml": "services: {b: {extends: c, env_file: e}, c: {image: x, volumes: ['.:/d']}}",
        "sub/e": "R=inner\nS=inner\n",
    },
    "override tag with extends": {
        "compose.yaml": "services: {a: {image: x, ports: [80]}}",
        "override.yaml": "services: {b: {image: x, ports: [82]}, "
        "a: {extends: b, ports: !override [81]}}",
    },
    "empty override": {
        "compose.yaml": "services: {a: {image: x, user: me}}",
        "override.yaml": "services:\n  a:\n    # user: other\n",
    },
    "missing files that nothing needs": {
        "compose.yaml": "secrets: {s: {file: missing}, t: {environment: UNSET}}\nservices:\n"
        "  a: {image: x}\n  b: {image: x, profiles: [debug], env_file: missing, networks: [no]}"
    },
}


@pytest.mark.parametrize("project", PROJECTS)
def test_whole_projects_have_the_reference_values(project: str, tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    for name, content in PROJECTS[project].items():
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    files = sorted(tmp_path.glob("*.yaml"))
    assert not compare(files, "a", reference_values("a", run_reference(files, ENVIRONMENT)))
