"""The examples from Kubernetes' "JSONPath Support", and other common templates."""

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.jsonpath import render

VALUE = {
    "kind": "List",
    "items": [
        {"metadata": {"name": "a", "labels": {"x.y/z": "dotted"}}, "ready": True, "n": 1},
        {"metadata": {"name": "b"}, "ready": False, "n": 2, "ports": [{"port": 80}, {"port": 81}]},
    ],
}


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{.kind}", "List"),
        (".kind", "List"),
        ("{$.kind}", "List"),
        ("{['kind']}", "List"),
        ("{.items[*].metadata.name}", "a b"),
        ("{.items[0].metadata.name}", "a"),
        ("{.items[-1].metadata.name}", "b"),
        ("{.items[0:1].metadata.name}", "a"),
        ("{.items[5].metadata.name}", ""),
        ("{.items[0].metadata.labels.x\\.y/z}", "dotted"),
        ("{..port}", "80 81"),
        ("{.items[*]..name}", "a b"),
        ('{.items[?(@.metadata.name=="b")].n}', "2"),
        ("{.items[?(@.n>=1)].n}", "1 2"),
        ("{.items[?(@.ports)].metadata.name}", "b"),
        ("{.items[1].ports}", '[{"port": 80}, {"port": 81}]'),
        ("{.items[0].ready}", "true"),
        ('{range .items[*]}{.metadata.name}={.n}{"\\n"}{end}{.kind}', "a=1\nb=2\nList"),
        ('{range .items[*]}[{range .ports[*]}{.port}{","}{end}]{end}', "[][80,81,]"),
        ("{range .none[*]}{.x}{end}!", "!"),
        ("name: {.items[0].metadata.name}", "name: a"),
    ],
)
def test_a_template_is_rendered(template: str, text: str) -> None:
    assert render(template, VALUE) == text


@pytest.mark.parametrize("template", ["{.items[}", "{.items[?(x)]}", "{.a b}"])
def test_an_invalid_template_is_rejected(template: str) -> None:
    with pytest.raises(InvalidInput):
        render(template, VALUE)
