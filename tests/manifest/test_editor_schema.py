"""The schema that `stack schema` prints agrees with the loader, in both directions."""

import json
import re
from collections import defaultdict
from dataclasses import dataclass, field

import pytest
import yaml
from jsonschema import Draft7Validator
from typer.testing import CliRunner

from swarmpy.cli.commands.stack import app
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.schema import compose_schema
from tests.manifest import test_compose_schema as official

SCHEMA = compose_schema()
VALIDATOR = Draft7Validator(SCHEMA)
NAME = "a"
"""The key in every mapping whose keys the user chooses, except for `data`."""
SAMPLES = {
    "text": [NAME],
    "pairs": [{}, ["a=b"]],
    "boolean": [True, "false"],
    "integer": [1, "2"],
    "number": [0.5],
    "ratio": [0.7, "70%"],
    "budget": [1, "25%"],
    "size": [1 << 30, "1.5GiB"],
    "duration": ["1m30s"],
}
TEXTS = {"http": ":80/", "constraint": "node.role==worker"}
TEXTS |= dict.fromkeys(("cron", "x-cron", "schedule"), "@daily")
"""Keys whose text has a syntax of its own."""
CONTEXT = {
    r"": {"services": {NAME: {"image": "a"}}, "configs": {NAME: {"content": "a"}}},
    r"(services|jobs|.*containers)\.a": {"image": "a"},
    r"jobs\.a": {"triggers": {"manual": True}},
    r".*\.ports\.0": {"target": 80},
    r".*\.volumes\.0": {"type": "volume", "target": "/a"},
    r".*\.(configs|secrets)\.0": {"source": NAME},
    r".*\.environment_from\.0": {"config": NAME},
    r".*\.prefer\.0": {"constraint": TEXTS["constraint"]},
    r".*\.autoscale": {"max": 2},
    r".*\.(http|grpc)": {"port": 80},
}
"""Path -> the keys that this mapping needs besides the one under test."""
REFUSAL = re.compile(r"unknown key|found |not supported|too small|too large")
"""Errors about one key. Others are about combinations of keys, which the schema leaves open."""


def leaves(node, path=()):
    """Yield a path and a value for each alternative and each enum value of each key."""
    for one in (*node.get("allOf", ()), *node.get("anyOf", ())):
        yield from leaves(one, path)
    if name := node.get("$ref", "").rpartition("/")[2]:
        if name == "text" and path[-1] in TEXTS:
            yield path, TEXTS[path[-1]]
        else:
            yield from ((path, value) for value in SAMPLES[name])
    yield from ((path, value) for value in node.get("enum", ()))
    for key, one in node.get("properties", {}).items():
        yield from leaves(one, (*path, key))
    if "items" in node:
        yield from leaves(node["items"], (*path, 0))
    if one := node.get("additionalProperties"):
        yield from leaves(one, (*path, "/a" if path[-1] == "data" else NAME))


def dotted(path):
    return ".".join(map(str, path))


def file_with(path, value):
    """Return a Compose file that has `value` at `path`."""
    for depth in reversed(range(len(path))):
        context = {}
        for pattern, keys in CONTEXT.items():
            context |= keys if re.fullmatch(pattern, dotted(path[:depth])) else {}
        value = [value] if path[depth] == 0 else context | {path[depth]: value}
    return value


LEAVES = list(leaves(SCHEMA))
PATHS = {dotted(path[:end]) for path, _ in LEAVES for end in range(1, len(path) + 1)}


def refusals(directory, document):
    path = directory / "compose.yaml"
    path.write_text(json.dumps(document))
    try:
        load_stack([path], name="shop", environment={})
    except InvalidManifest as error:
        return [line for line in error.message.splitlines() if REFUSAL.search(line)]
    return []


@dataclass
class Recording:
    asked: set[str] = field(default_factory=set)
    choices: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    refused: list[str] = field(default_factory=list)


def record(directory, documents):
    """Load the documents, and return what `Reader` was asked."""
    found, value, choice = Recording(), Reader.value, Reader.choice

    def path_of(reader, key):
        return re.sub(r"\[\d+\]", ".0", reader.path_of(key))

    def recorded_value(reader, key):
        found.asked.add(path_of(reader, key))
        return value(reader, key)

    def recorded_choice(reader, key, choices, *args, **kwargs):
        found.choices[path_of(reader, key)].update(choices)
        return choice(reader, key, choices, *args, **kwargs)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Reader, "value", recorded_value)
        patch.setattr(Reader, "choice", recorded_choice)
        for document in documents:
            found.refused += refusals(directory, document)
    return found


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    """A job has the same definition as a service, so it gets only its direct keys."""
    cases = (leaf for leaf in LEAVES if leaf[0][0] != "jobs" or len(leaf[0]) <= 4)
    return record(tmp_path_factory.mktemp("schema"), (file_with(*leaf) for leaf in cases))


def is_own(path):
    """Return whether a key is SwarmPy's. A pod's containers have standard keys again."""
    path = re.sub(
        r".*containers\.a\.(?=(container_restart|probes|hooks|resources)\b)", "x-swarmpy.", path
    )
    return bool(re.search(r"(^|\.)x-|deploy\.schedule", re.sub(r".*containers\.a\.", "", path)))


def test_every_key_that_the_loader_asks_for_is_in_the_schema(recording):
    asked = set(filter(is_own, recording.asked))
    assert "services.a.x-swarmpy.ingress.0.tls.hsts" in asked
    assert asked - PATHS == set()


def test_every_choice_of_the_loader_is_in_the_schema(recording):
    choices = {(path, one) for path, names in recording.choices.items() for one in names}
    own = {(path, one) for path, one in choices if is_own(path)}
    assert ("volumes.a.x-swarmpy.scope", "slot") in own
    assert own - {(dotted(path), str(value)) for path, value in LEAVES} == set()


def test_the_loader_accepts_every_key_and_value_of_the_schema(recording):
    assert not recording.refused, "\n".join(recording.refused)
    keys = {path for path in PATHS if not re.search(r"^jobs\.|\.(0|a)$", path)}
    assert keys - recording.asked == set()


def official_paths(value, path):
    yield path
    if isinstance(value, dict | list):
        for key, one in value.items() if isinstance(value, dict) else enumerate(value):
            yield from official_paths(one, f"{path}.{key}")


def test_the_schema_has_every_place_in_a_standard_file_that_takes_a_key_of_ours(tmp_path):
    keys = official.keys_of("service", "container_spec", "workload_spec")
    values = {("services", NAME, key): official.sample(one) for key, one in keys.items()}
    for kind in ("network", "volume", "config", "secret"):
        values[f"{kind}s", NAME] = official.sample(official.schema()["$defs"][kind])
    asked = record(tmp_path, (file_with(*item) for item in values.items())).asked
    standard = set(official_paths(values["services", NAME, "deploy"], "services.a.deploy"))
    own = {path for path in asked - standard if is_own(path) or ".a.deploy." in path}
    assert {"services.a.deploy.schedule", "services.a.ports.0.x-swarmpy"} <= own
    assert own - PATHS == set()


def test_an_unknown_key_is_invalid_exactly_where_the_loader_refuses_it(tmp_path):
    sections = {
        path[:-1]
        for path, _ in LEAVES
        if path[0] != "jobs" and path[-1] not in {0, NAME, "/a"} and is_own(dotted(path[:-1]))
    }
    for section in sections:
        if section[-2:] in {("containers", NAME), ("init_containers", NAME)}:
            continue  # it also has the standard keys of a service
        document = file_with((*section, "misspelled"), 1)
        is_refused = any("misspelled" in line for line in refusals(tmp_path, document))
        assert VALIDATOR.is_valid(document) != is_refused, section


def test_every_value_may_be_a_variable():
    for path, value in LEAVES:
        if path[0] != "jobs" and "init_containers" not in path:  # these repeat other definitions
            assert VALIDATOR.is_valid(file_with(path, value)), path
            if not isinstance(value, dict | list):
                assert VALIDATOR.is_valid(file_with(path, "${VALUE:-1}")), path


@pytest.mark.parametrize(
    ("settings", "is_valid"),
    [
        ({"drain": 0, "hold": None, "x-note": 1, "bare": "no", "priority": "${P:-1}"}, True),
        ({"drain": 30}, False),
        ({"drain": "soon"}, False),
        ({"priority": "high"}, False),
        ({"bare": "maybe"}, False),
        ({"docker_socket": "host"}, False),
        ({"autoscale": [1]}, False),
        ({"ingress": ["shop.example"]}, False),
    ],
)
def test_the_schema_and_the_loader_agree_on_values(tmp_path, settings, is_valid):
    document = file_with(("services", NAME, "x-swarmpy"), settings)
    assert VALIDATOR.is_valid(document) == is_valid
    assert (not refusals(tmp_path, document)) == is_valid


def test_the_examples_are_valid():
    documents = {
        path: document
        for path in official.EXAMPLES.rglob("*.yaml")
        for document in yaml.safe_load_all(path.read_text())
        if "services" in document
    }
    assert len(documents) > 10
    for path, document in documents.items():
        assert [error.message for error in VALIDATOR.iter_errors(document)] == [], path


def test_the_command_prints_a_valid_schema_without_a_swarm():
    result = CliRunner().invoke(app, ["schema"])
    assert (result.exit_code, json.loads(result.stdout)) == (0, SCHEMA)
    Draft7Validator.check_schema(SCHEMA)
    assert all(target.startswith("#/") for target in re.findall(r'"\$ref": "(.*)"', result.stdout))
