"""`kubectl cp` writes only below its destination."""

import io
import tarfile

import pytest

from swarmpy.cli.kubectl.debug import cp
from swarmpy.errors import InvalidInput


def extract(destination, name, **attributes):
    member, data = tarfile.TarInfo(name), io.BytesIO()
    for key, value in attributes.items():
        setattr(member, key, value)
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.addfile(member, io.BytesIO(b"text"))
    with tarfile.open(fileobj=io.BytesIO(data.getvalue())) as archive:
        cp.extract(archive, archive.next(), destination)


def test_a_file_loses_its_setuid_bit(tmp_path):
    extract(tmp_path / "out", "out/run", size=4, mode=0o4777)
    assert (tmp_path / "out/run").read_bytes() == b"text"
    assert (tmp_path / "out/run").stat().st_mode & 0o7777 == 0o755


def test_links_and_paths_that_lead_outside_are_refused(tmp_path):
    with pytest.raises(InvalidInput, match="out/link"):
        extract(tmp_path / "out", "out/link", type=tarfile.SYMTYPE, linkname="/elsewhere")
    with pytest.raises(InvalidInput, match="outside"):
        extract(tmp_path / "out", "out/../other", size=4)
    assert list(tmp_path.iterdir()) == []
