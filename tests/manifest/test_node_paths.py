"""A stack has POSIX paths on every client. tests/e2e/platforms runs the client for Windows."""

from pathlib import PureWindowsPath

import pytest

from swarmpy.manifest import node_paths


@pytest.mark.parametrize(
    ("local", "in_stack"),
    [(r"C:\My shop\data", "/c/My shop/data"), (r"\\nas\home\shop", "/UNC/nas/home/shop")],
)
def test_a_windows_path_becomes_a_posix_path_and_back(monkeypatch, local, in_stack):
    monkeypatch.setattr(node_paths, "IS_WINDOWS", True)
    assert node_paths.node_path(PureWindowsPath(local)) == in_stack
    assert PureWindowsPath(str(node_paths.client_path(in_stack))) == PureWindowsPath(local)
