"""Data plane selection, and the cleanup of kernel rules."""

import asyncio
import dataclasses
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.new_node import check_preconditions
from swarmpy.daemon.roles import data_plane
from swarmpy.daemon.roles.data_plane import (
    DataPlaneChoice,
    claim_kernel,
    installed_data_plane,
    open_data_plane,
    remove_rules,
    select_data_plane,
)
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.mesh import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.errors import InvalidInput, Unavailable, WrongState
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.traffic.servers import create_proxy
from tests.dataplane.namespaces import NetnsHost, require_namespaces


def settings(tmp_path: Path, **more: str) -> Settings:
    base = Settings(state_dir=tmp_path, advertise_address="192.0.2.1")
    return dataclasses.replace(base, **more)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ({"data_plane": "mesh"}, "set by --data-plane"),
        ({"published_address": "192.0.2.7"}, "ports are published only on 192.0.2.7"),
        ({"advertise_address": "127.0.0.11"}, "127.0.0.11 is a loopback address"),
    ],
    ids=["requested", "one address", "loopback"],
)
def test_settings_that_select_the_mesh_router(
    tmp_path: Path, more: dict[str, str], why: str
) -> None:
    choice = select_data_plane(settings(tmp_path, **more))
    assert (choice.name, choice.reason) == ("mesh", why)


def test_an_unknown_data_plane_is_refused(tmp_path: Path) -> None:
    with pytest.raises(InvalidInput, match="auto, nftables, ipvs, mesh"):
        settings(tmp_path, data_plane="magic").checked()


def unable() -> None:
    raise Unavailable("no module")


@pytest.mark.parametrize(
    ("requested", "name", "why"),
    [
        ("auto", "ipvs", "nftables is unavailable: no module"),
        ("ipvs", "ipvs", "set by --data-plane"),
        ("nftables", "", "cannot use nftables: no module"),
    ],
)
def test_a_kernel_without_nftables_balances_by_ipvs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, requested: str, name: str, why: str
) -> None:
    monkeypatch.setattr(data_plane, "SUPPORT_CHECKS", {"nftables": unable, "ipvs": lambda: None})
    if name:
        assert select_data_plane(settings(tmp_path, data_plane=requested)) == DataPlaneChoice(
            name, why
        )
        return
    with pytest.raises(WrongState, match=why):
        select_data_plane(settings(tmp_path, data_plane=requested))


@pytest.mark.system
def test_a_daemon_without_cap_net_admin_selects_the_mesh_router(tmp_path: Path) -> None:
    require_namespaces()  # the test needs the capability in order to drop it
    script = (
        "from pathlib import Path; from swarmpy.daemon.roles.data_plane import select_data_plane\n"
        "from swarmpy.daemon.settings import Settings\n"
        f"print(select_data_plane(Settings(state_dir=Path({str(tmp_path)!r}), "
        "advertise_address='192.0.2.1')))"
    )
    without = ("setpriv", "--bounding-set", "-net_admin", "--inh-caps", "-net_admin")
    done = subprocess.run(
        [*without, sys.executable, "-c", script], capture_output=True, text=True, check=True
    )
    assert "name='mesh'" in done.stdout
    assert "requires root or the CAP_NET_ADMIN capability" in done.stdout


def test_a_node_is_not_created_if_its_data_plane_is_unavailable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(data_plane, "SUPPORT_CHECKS", {"nftables": unable})
    here = {"listen_address": "127.0.0.37", "runtime": "process", "data_plane": "nftables"}
    with pytest.raises(WrongState, match="cannot use nftables: no module"):
        check_preconditions(settings(tmp_path / "new", **here), LocalDisk())


@pytest.mark.system
async def test_only_one_node_per_host_uses_the_kernel_tables(tmp_path: Path) -> None:
    require_namespaces()
    machine = NetnsHost("claim")
    disk, clock = LocalDisk(), SystemClock()
    proxy = partial(create_proxy, address="", clock=clock, sockets=ListeningSockets())
    first, second = settings(tmp_path / "1"), settings(tmp_path / "2")
    for one in (first, second):
        one.state_dir.mkdir()
    try:
        with machine.entered():
            plane, choice = await asyncio.to_thread(open_data_plane, first, disk, clock, proxy)
            assert isinstance(plane, NftablesRouter)
            assert choice.name == installed_data_plane(first.state_dir) == "nftables"
            other, choice = await asyncio.to_thread(open_data_plane, second, disk, clock, proxy)
            assert isinstance(other, MeshRouter)
            assert "another node on this host" in choice.reason
            with pytest.raises(WrongState, match="another node"):
                claim_kernel()
            await plane.start()
            await plane.close()
            await other.close()
            machine.run("nft", "add table ip swarmpy")
            await asyncio.to_thread(remove_rules, first.state_dir, disk)
            assert not installed_data_plane(first.state_dir)
            assert machine.run("nft", "list", "tables") == ""
    finally:
        machine.remove()
