"""A volume's driver and options are compared with those that the engine has created it with."""

import pytest

from swarmpy.core.storage.volumes.options import ignored_options
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.storage_pb2 import EngineOptions

SHARE = {"type": "cifs", "device": "//nas/app", "o": "password=new"}


@pytest.mark.parametrize(
    ("declared", "found", "difference"),
    [
        ({"options": SHARE}, {"options": SHARE}, ""),
        ({"options": SHARE}, {}, "no driver_opts"),
        ({"options": SHARE}, {"options": SHARE | {"device": "//nas/old"}}, "device=//nas/old"),
        ({"options": SHARE}, {"options": SHARE | {"o": "password=old"}}, ""),
        ({"options": SHARE}, {"options": SHARE | {"o": "ip=10.0.0.9"}}, "another option o"),
        ({"driver": "rclone"}, {}, "the driver local instead of rclone"),
        ({"driver": "rclone"}, {"driver": "rclone:latest"}, ""),
        ({}, {"options": SHARE}, ""),
    ],
)
def test_the_difference_is_named_without_a_password(declared, found, difference):
    options = EngineOptions(**{"driver": "local", **found})
    assert ignored_options(VolumeSpec(**declared), options) == difference
