"""String values reach the spec unchanged, whatever their characters and notation."""

import json
import random

import pytest
import yaml

from swarmpy.core.container.templates.template import render
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manifest.dotenv import read_raw
from swarmpy.manifest.load import load_stack
from tests.manifest.random_strings import random_strings
from tests.manifest.test_dotenv import read_dotenv

SEEDS = range(12)
STYLES = {"plain": None, "single": "'", "double": '"', "literal": "|", "folded": ">"}
NOTATIONS = [*STYLES, "json", "json-ascii", "json-indented"]


def dump(document, notation, values):
    """Serialize a document; YAML uses the style for `values` wherever it can represent them."""
    if notation not in STYLES:
        indent = 2 if notation == "json-indented" else None
        return json.dumps(document, ensure_ascii=notation == "json-ascii", indent=indent) + "\n"

    class Dumper(yaml.SafeDumper):
        def ignore_aliases(self, data):
            return True

    def represent(dumper, text):
        style = STYLES[notation] if text in values else None
        return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)

    Dumper.add_representer(str, represent)
    return yaml.dump(document, Dumper=Dumper, width=10_000)


def kubernetes_objects(values):
    named = {f"K{number}": value for number, value in enumerate(values)}
    container = {
        "name": "main",
        "image": "demo",
        "command": values,
        "args": values,
        "env": [{"name": name, "value": value} for name, value in named.items()],
    }
    metadata = {"name": "demo", "annotations": named}
    header = {"apiVersion": "v1", "metadata": {"name": "demo"}}
    return named, [
        {**header, "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}},
        {**header, "kind": "ConfigMap", "data": named},
        {**header, "kind": "Secret", "stringData": named},
    ]


@pytest.mark.slow
@pytest.mark.parametrize("header", ["", "// This comment makes the file invalid YAML.\n"])
@pytest.mark.parametrize("notation", NOTATIONS)
@pytest.mark.sample(4)
def test_kubernetes_strings_round_trip(notation, header):
    for seed in SEEDS:
        values = random_strings(random.Random(seed), 25)
        named, objects = kubernetes_objects(values)
        if notation in STYLES:
            text = header + "---\n".join(dump(one, notation, values) for one in objects)
        else:
            text = "".join(dump(one, notation, values) for one in objects)
        [stack] = load_objects([("it", text)]).builder.stacks.values()
        [container] = stack.services[0].task.containers
        environment = {name: render(text, {}, {}) for name, text in container.environment.items()}
        assert environment == named, seed
        assert list(container.command) == list(container.args) == values, seed
        assert named.items() <= dict(stack.services[0].annotations).items(), seed
        for row in (*stack.configs, *stack.secrets):
            assert {key: data.decode() for key, data in row.entries.items()} == named, seed


@pytest.mark.parametrize("notation", NOTATIONS)
def test_compose_strings_round_trip(notation, tmp_path):
    for seed in SEEDS:
        # Compose treats {{ in the environment as a template.
        values = [one for one in random_strings(random.Random(seed), 25) if "{{" not in one]
        escaped = [one.replace("$", "$$") for one in values]
        named = {f"K{number}": value for number, value in enumerate(escaped)}
        service = {"image": "demo", "command": escaped, "environment": named, "labels": named}
        path = tmp_path / "compose.yaml"
        path.write_text(dump({"services": {"web": service}}, notation, escaped))
        [container] = load_stack([path], name="s", environment={}).spec.services[0].task.containers
        assert list(container.args) == values, seed
        assert [container.environment[name] for name in named] == values, seed
        assert [container.labels[name] for name in named] == values, seed


@pytest.mark.parametrize("value", ["null", "~", "", "a //b", "a #b"])
def test_a_compose_variable_is_substituted_as_text(value, tmp_path):
    path = tmp_path / "compose.yaml"
    path.write_text("services:\n  web:\n    image: demo\n    environment:\n      A: ${B}\n")
    spec = load_stack([path], name="s", environment={"B": value}).spec
    assert dict(spec.services[0].task.containers[0].environment) == {"A": value}


@pytest.mark.parametrize("seed", SEEDS)
def test_env_file_strings_round_trip(seed):
    for value in random_strings(random.Random(seed), 50):
        escaped = value.replace("\\", "\\\\").replace('"', '\\"')
        escaped = escaped.replace("\n", "\\n").replace("\r", "\\r").replace("$", "$$")
        assert read_dotenv(f'A="{escaped}" # comment\n', "env") == {"A": value}
        if not {"\n", "\r"} & set(value):
            assert read_raw(f"A={value}\n", "env") == {"A": value}


@pytest.mark.parametrize("line", ["A='it''s'", 'A="a" b', 'A="{"a": 1}"'])
def test_an_env_file_value_is_not_cut_at_a_quote(line):
    with pytest.raises(InvalidManifest, match="env:1:1: unexpected text after the closing"):
        read_dotenv(line, "env")
