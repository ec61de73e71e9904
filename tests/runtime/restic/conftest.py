import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.storage.restic.engine import Restic
from tests.runtime.restic.versions import VERSIONS, use_restic


@pytest.fixture(params=VERSIONS)
def engine(request, monkeypatch, tmp_path):
    use_restic(request.param, monkeypatch)
    return Restic(tmp_path / "cache", SystemClock())


@pytest.fixture
async def access(engine, tmp_path):
    access = RepositoryAccess(location=str(tmp_path / "repository"), password="correct horse")
    access.restic_id = await engine.init(access)
    return access
