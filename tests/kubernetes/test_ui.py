from __future__ import annotations

import json
import re

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.request import place_of
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.ui.files import FILES, ROOT, file_of


def test_every_kind_is_listed_once_with_a_valid_api_path() -> None:
    kinds = json.loads(bytes(file_of(f"{ROOT}kinds").body))
    assert len(kinds) == len(KINDS)
    for one in kinds:
        place = place_of(f"/{one['root']}/{one['plural']}")
        assert (place.kind.plural, place.kind.has_namespace) == (one["plural"], one["namespaced"])


def test_the_page_has_no_external_resources_or_inline_code() -> None:
    for name in FILES:
        answer = file_of(ROOT + name)
        assert "default-src 'none'" in answer.headers["content-security-policy"]
        text = bytes(answer.body).decode()
        assert not re.search(r"https?://|innerHTML|eval\(| on\w+=| style=", text), name


def test_other_files_are_not_served() -> None:
    for name in ("files.py", "../kinds.py", "nothing"):
        with pytest.raises(NotFound):
            file_of(ROOT + name)
