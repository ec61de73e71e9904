from __future__ import annotations

import json
import re

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.request import place_of
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.ui.files import FILES, ROOT, file_of


def test_every_kind_is_on_the_page_once_and_where_the_page_looks() -> None:
    kinds = json.loads(bytes(file_of(f"{ROOT}kinds").body))
    assert len(kinds) == len(KINDS)
    for one in kinds:
        place = place_of(f"/{one['root']}/{one['plural']}")
        assert (place.kind.plural, place.kind.has_namespace) == (one["plural"], one["namespaced"])


def test_nothing_comes_from_elsewhere_and_nothing_is_run_that_is_no_file_of_ours() -> None:
    for name in FILES:
        answer = file_of(ROOT + name)
        assert "default-src 'none'" in answer.headers["content-security-policy"]
        text = bytes(answer.body).decode()
        assert not re.search(r"https?://|innerHTML|eval\(| on\w+=| style=", text), name


def test_other_files_are_not_given() -> None:
    for name in ("files.py", "../kinds.py", "nothing"):
        with pytest.raises(NotFound):
            file_of(ROOT + name)
