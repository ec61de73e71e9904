from __future__ import annotations

import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from swarmpy.cli.output.serialize import as_yaml


def test_text_of_several_lines_is_written_line_by_line() -> None:
    assert as_yaml({"ca": "BEGIN\nabc\nEND\n"}) == "ca: |\n  BEGIN\n  abc\n  END\n"


@given(text=st.text())
@example("\x85")
def test_every_text_is_read_back_as_it_was(text: str) -> None:
    assert yaml.safe_load(as_yaml([text])) == [text]
