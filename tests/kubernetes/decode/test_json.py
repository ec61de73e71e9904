import json
import re
from pathlib import Path

import pytest
import yaml

from swarmpy.kubernetes.decode.load import load_objects

NAMES = ("configmap", "cronjob", "deployment-green", "secrets", "service")


@pytest.mark.parametrize("name", NAMES)
def test_json_and_yaml_decode_to_the_same_request(name: str) -> None:
    written = (Path(__file__).parent / "cases" / f"tutorial-{name}.yaml").read_text()
    text = re.sub(r"\s+//.*", "", written)
    [obj] = yaml.safe_load_all(text)
    as_json = json.dumps(obj, default=str)
    requests = [load_objects([("it", source)]).builder.request() for source in (text, as_json)]
    assert requests[0] == requests[1]


@pytest.mark.parametrize("indent", [None, 2])
def test_json_objects_may_be_concatenated(indent: int | None) -> None:
    written = [
        json.dumps(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}, indent=indent
        )
        for name in NAMES
    ]
    loaded = load_objects([("it", "\n".join(written))])
    assert [obj.name for obj in loaded.builder.objects] == list(NAMES)
