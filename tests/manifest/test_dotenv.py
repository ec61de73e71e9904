import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.dotenv import load_dotenv
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.problems import Problems


def read_dotenv(text, file):
    values = {}
    load_dotenv(text, file, values, {}, problems=Problems(), budget=ExpansionBudget())
    return values


def test_lines_quotes_comments_and_bare_names() -> None:
    text = """
# comment
A=1
export B = two words  # not this
C='single $X # kept'
D="line\\nbreak \\"quoted\\""
E
F=
"""
    assert read_dotenv(text, ".env") == {
        "A": "1",
        "B": "two words",
        "C": "single $X # kept",
        "D": 'line\nbreak "quoted"',
        "F": "",
    }


@pytest.mark.parametrize("line", ["A/B=2", "=x", "no spaces allowed", 'A="open'])
def test_an_invalid_line_is_reported_with_its_number(line: str) -> None:
    with pytest.raises(InvalidManifest, match=r"\.env:2:1"):
        read_dotenv(f"OK=1\n{line}\n", ".env")


def test_a_name_may_begin_with_export() -> None:
    assert read_dotenv("export_dir=/x\nexport exported=1\n", ".env") == {
        "export_dir": "/x",
        "exported": "1",
    }
