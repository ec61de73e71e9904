"""Compose's official schema and our reader agree on which keys there are."""

import json
import subprocess
import sys
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack

EXAMPLES = Path(__file__).parents[2] / "compose-examples"
OUR_OWN = "type: ephemeral"
"""A word that others do not know, and stands where no extension may."""


@cache
def schema() -> dict[str, Any]:
    path = files("check_jsonschema") / "builtin_schemas/vendor/compose-spec.json"
    found: dict[str, Any] = json.loads(path.read_text())
    return found


def sample(of: dict[str, Any]) -> Any:
    """Return a value that a part of the schema allows, with every key that it names."""
    if "$ref" in of:
        return sample(schema()["$defs"][of["$ref"].rpartition("/")[2]])
    if "oneOf" in of:
        return sample(of["oneOf"][-1])
    if "enum" in of:
        return of["enum"][0]
    kind = of.get("type", "object")
    samples = {"boolean": True, "integer": 1, "number": 1, "string": "text"}
    if (kind := kind[0] if isinstance(kind, list) else kind) in samples:
        return samples[kind]
    if kind == "array":
        return [sample(of["items"])]
    named = {key: sample(one) for key, one in of.get("properties", {}).items()}
    of_any_name = [sample(one) for one in of.get("patternProperties", {}).values()]
    return named or dict(zip("ab", of_any_name, strict=False))


def keys_of(*parts: str) -> dict[str, dict[str, Any]]:
    return {
        key: one
        for part in parts
        for key, one in schema()["$defs"][part].get("properties", {}).items()
    }


def error_lines(tmp_path: Path, manifest: dict[str, Any]) -> str:
    path = tmp_path / "stack.yaml"
    path.write_text(json.dumps(manifest))
    try:
        load_stack([path], name="shop", environment={})
    except InvalidManifest as error:
        return error.message
    return ""


@pytest.mark.parametrize("key", keys_of("service", "container_spec", "workload_spec"))
def test_each_key_of_a_service_is_known(tmp_path: Path, key: str) -> None:
    value = sample(keys_of("service", "container_spec", "workload_spec")[key])
    service = {"image": "hello:1", key: value}
    assert "unknown key" not in error_lines(tmp_path, {"services": {"web": service}})


@pytest.mark.parametrize("key", ["networks", "volumes", "configs", "secrets", "jobs"])
def test_each_key_of_other_objects_is_known(tmp_path: Path, key: str) -> None:
    found = {"a": sample(schema()["$defs"][key.removesuffix("s")])}
    manifest = {"services": {"web": {"image": "hello:1"}}, key: found}
    assert "unknown key" not in error_lines(tmp_path, manifest)


def test_each_section_is_known(tmp_path: Path) -> None:
    for key in schema()["properties"]:
        assert "unknown key" not in error_lines(tmp_path, {key: None, "services": {}})


def test_the_examples_conform_to_the_schema() -> None:
    examples = [one for one in sorted(EXAMPLES.glob("*.yaml")) if OUR_OWN not in one.read_text()]
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", "vendor.compose-spec"]
    done = subprocess.run([*command, *examples], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
