import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from swarmpy.cli.output.yaml_text import as_yaml


def test_multiline_text_is_written_as_a_literal_block() -> None:
    assert as_yaml({"ca": "BEGIN\nabc\nEND\n"}) == "ca: |\n  BEGIN\n  abc\n  END\n"


@given(text=st.text())
@example("\x85")
def test_every_string_survives_a_round_trip(text: str) -> None:
    assert yaml.safe_load(as_yaml([text])) == [text]
