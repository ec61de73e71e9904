from __future__ import annotations

import json
import re

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.ui.files import FILES, ROOT, serve_file


def test_every_kind_is_listed_once_with_a_valid_api_path() -> None:
    kinds = json.loads(bytes(serve_file(f"{ROOT}kinds").body))
    assert len(kinds) == len(KINDS)
    for entry in kinds:
        resource = parse_resource_path(f"/{entry['root']}/{entry['plural']}")
        assert (resource.kind.plural, resource.kind.has_namespace) == (
            entry["plural"],
            entry["namespaced"],
        )


def test_the_page_has_no_external_resources_or_inline_code() -> None:
    for name in FILES:
        response = serve_file(ROOT + name)
        assert "default-src 'none'" in response.headers["content-security-policy"]
        text = bytes(response.body).decode()
        assert not re.search(r"https?://|innerHTML|eval\(| on\w+=| style=", text), name


def test_other_files_are_not_served() -> None:
    for name in ("files.py", "../kinds.py", "nothing"):
        with pytest.raises(NotFound):
            serve_file(ROOT + name)
