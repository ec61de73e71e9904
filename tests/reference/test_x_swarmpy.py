"""The page of x-swarmpy keys matches the schema, and its examples load."""

from pathlib import Path

import pytest

from swarmpy.manifest.load import load_stack
from tests.reference.x_swarmpy import EXAMPLE, PAGE, TEMPLATE, page

EXAMPLES = EXAMPLE.findall(TEMPLATE)


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text() == page(), "run: python -m tests.reference.x_swarmpy"


@pytest.mark.parametrize("example", EXAMPLES, ids=range(len(EXAMPLES)))
def test_each_example_loads_without_a_warning(example: str, tmp_path: Path) -> None:
    (tmp_path / "app.ini").write_text("[app]\n")
    (path := tmp_path / "compose.yaml").write_text(example)
    assert load_stack([path], name="shop", environment={"REGION": "eu"}).important_warnings == []
