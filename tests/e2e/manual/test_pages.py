"""The commands of the README and of Getting started work in order, and print what is shown."""

import os

import pytest

from tests.e2e.manual.machines import machines
from tests.e2e.manual.pages import getting_started
from tests.e2e.paths import REPO_ROOT

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(3000)]


@pytest.mark.parametrize(
    ("pages", "host_count"),
    [([REPO_ROOT / "README.md"], 1), (getting_started(), 3)],
    ids=["readme", "getting-started"],
)
def test_the_pages_work_as_written(pages, host_count, tmp_path):
    real = ""
    with machines(tmp_path, host_count) as reader:
        for page in pages:
            real += (text := reader.follow(page.read_text()))
            if os.environ.get("SWARMPY_REWRITE_DOCS"):
                page.write_text(text)
    shown = "".join(page.read_text() for page in pages)
    assert real == shown, "to update the pages, set SWARMPY_REWRITE_DOCS=1"
