import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.browse import ui_document
from swarmpy.kubernetes.encode.kinds import KINDS


def test_every_kind_is_listed_once_with_a_valid_api_path() -> None:
    kinds = ui_document("/ui/kinds")
    assert len(kinds) == len(KINDS)
    for entry in kinds:
        resource = parse_resource_path(f"/{entry['root']}/{entry['plural']}")
        assert (resource.kind.plural, resource.kind.has_namespace) == (
            entry["plural"],
            entry["namespaced"],
        )


def test_other_paths_are_not_served() -> None:
    for name in ("browse.py", "../kinds.py", "nothing"):
        with pytest.raises(NotFound):
            ui_document(f"/ui/{name}")
