"""Which changes of a volume's options keep it on the same directory of a share."""

import pytest

from swarmpy.core.stack.volumes import reject_immutable_change
from swarmpy.core.storage.volumes.options import option_difference
from swarmpy.errors import StateConflict
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import EngineOptions

CIFS = {"type": "cifs", "device": "//nas/docs", "o": "username=ann,password=first"}
NFS = {"type": "nfs", "device": ":/docs", "o": "addr=10.0.0.5"}
BIND = {"type": "none", "device": "/srv/docs", "o": "bind"}


@pytest.mark.parametrize(
    ("old", "changes"),
    [(CIFS, {"o": "username=bob,password=second,vers=3.0"}), (NFS, {"o": "addr=10.0.0.5,soft"})],
)
def test_the_mount_options_of_a_share_can_change(old, changes):
    new = VolumeSpec(options=old | changes)
    reject_immutable_change(VolumeSpec(options=old), new)
    assert option_difference(new, EngineOptions(driver="local", options=old)) == ""


@pytest.mark.parametrize(
    ("old", "changes", "driver"),
    [
        (CIFS, {"device": "//nas/other"}, ""),
        (CIFS, {"device": "//other/docs"}, ""),
        (CIFS, {"type": "smb3"}, ""),
        (CIFS, {"o": "username=ann,prefixpath=old"}, ""),
        (CIFS, {"o": "username=ann,ip=10.0.0.6"}, ""),
        (CIFS, {"o": "username=bob"}, "plugin"),
        (NFS, {"o": "addr=10.0.0.6"}, ""),
        (BIND, {"o": "bind,ro"}, ""),
        ({}, CIFS, ""),
    ],
)
def test_any_other_change_is_refused_with_a_remedy_that_works(old, changes, driver):
    new = VolumeSpec(driver=driver, options=old | changes)
    with pytest.raises(StateConflict, match="cannot change its options") as refusal:
        reject_immutable_change(VolumeSpec(driver=driver, options=old), new)
    assert "volume backup" not in refusal.value.remedy
    assert option_difference(new, EngineOptions(driver=driver, options=old))
