"""The options of a tmpfs, data policies, and the ways in which services share mounts."""

from pathlib import Path

import pytest

from swarmpy.core.model.pod import all_containers
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import LoadedStack, load_stack, load_stack_text
from swarmpy.pb.specs_pb2 import DATA_POLICY_DISPOSABLE as DISPOSABLE
from swarmpy.pb.specs_pb2 import DATA_POLICY_LOCAL as LOCAL
from swarmpy.pb.specs_pb2 import DATA_POLICY_SHARED as SHARED
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS, Mount

CACHE = "shop_db-cache-2a877b5d"
PRE_START = "pre_start: [{command: x, per_replica: true}]"


def load(top: str = "", name: str = "shop", /, **services: str) -> LoadedStack:
    """Load a file, and require that its export loads as the same stack."""
    lines = "".join(f"  {key}: {{image: app, {keys}}}\n" for key, keys in services.items())
    loaded = load_stack_text(f"services:\n{lines}{top}", name=name, deployed={})
    text, missing = export_stack_file(loaded.spec)
    again = load_stack_text(text, name=name, deployed={}).spec
    again.source = loaded.spec.source
    again.inactive_names.extend(loaded.spec.inactive_names)
    for container in containers(loaded).values():
        for field in ("limits", "reservations"):  # joining a pod leaves empty messages
            container.ClearField(field)
    assert (again, missing) == (loaded.spec, [])
    return loaded


def containers(loaded: LoadedStack) -> dict[str, ContainerSpec]:
    specs = (*loaded.spec.services, *(cron_job.job for cron_job in loaded.spec.cron_jobs))
    return {one.name: one for spec in specs for one in all_containers(spec.task)}


def sources(loaded: LoadedStack) -> dict[str, list[str]]:
    return {name: [one.source for one in it.mounts] for name, it in containers(loaded).items()}


def on_mount(value: str, source: str = "/srv") -> str:
    return f"volumes: [{{type: bind, source: {source}, target: /d, x-swarmpy: {{data: {value}}}}}]"


def on_service(value: str, path: str = "/d") -> str:
    return f"x-swarmpy: {{data: {{{path}: {value}}}}}"


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ("exec", {"tmpfs_options": ["exec"]}),
        ("uid=1,gid=2,mode=0700", {"tmpfs_options": ["uid=1", "gid=2"], "tmpfs_mode": 0o700}),
        (
            "ro,size=1k,noexec,exec,uid=1,uid=2",
            {"tmpfs_options": ["exec", "uid=2"], "tmpfs_bytes": 1024, "read_only": True},
        ),
        ("rw,noexec,nosuid,nodev,size=1k", {"tmpfs_bytes": 1024}),
        ("exec,noexec,defaults,", {}),
    ],
)
def test_tmpfs_options_are_kept_unless_they_are_defaults(text: str, fields: dict) -> None:
    loaded = load(web=f"tmpfs: ['/run:{text}']")
    [mount] = containers(loaded)["web"].mounts
    assert mount == Mount(type=MOUNT_TYPE_TMPFS, target="/run", **fields)
    assert not loaded.warnings


def test_an_export_keeps_the_order_of_mounts() -> None:
    load(db="volumes: [/a:/a]", web="tmpfs: ['/x:exec', /y, '/z:suid'], volumes_from: [db]")


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        *(
            (f"tmpfs: '/run:{option}'", f"found '{option}', expected an option such as exec")
            for option in ("bind", "remount", "rshared", "exce", "uid=www", "uid=", "exec=1")
        ),
        (on_service("shared", "d"), "absolute path"),
        (on_service("shared", "/"), "absolute path"),
        (on_service("nfs"), "local, shared, disposable"),
        (on_mount("nfs"), "local, shared, disposable"),
        ("x-swarmpy: {data: shared}", "expected a mapping"),
        (f"tmpfs: /d/, {on_service('local')}", "cannot be set for a tmpfs"),
        ("volumes: [{type: tmpfs, target: /d, x-swarmpy: {data: local}}]", "for a tmpfs"),
        ("volumes: [{target: /d, x-swarmpy: {dat: local}}]", "did you mean 'data'"),
    ],
)
def test_a_bad_value_gives_one_error(keys: str, message: str) -> None:
    with pytest.raises(InvalidManifest) as error:
        load(web=keys)
    [line] = error.value.message.splitlines()
    assert message in line


def test_data_policies_apply_to_mounts_image_volumes_and_other_containers() -> None:
    proxy = f"containers: {{proxy: {{image: x, {on_service('disposable', '/tmp/x')}}}}}"
    policies = "data: {/anonymous: disposable, //named/: local, /image: local}"
    loaded = load(
        "volumes: {named: {}}",
        web=f"volumes: [/anonymous/, named:/named], x-swarmpy: {{{policies}, {proxy}}}",
        db=on_mount("shared"),
        reader="volumes_from: [db]",
        own="volumes_from: [db], volumes: [/other:/d]",
        differs=f"volumes_from: [db], {on_service('local')}",
    )
    assert {name: dict(one.data) for name, one in containers(loaded).items()} == {
        "web": {"/anonymous": DISPOSABLE, "/named": LOCAL, "/image": LOCAL},
        "proxy": {"/tmp/x": DISPOSABLE},
        "db": {"/d": SHARED},
        "reader": {"/d": SHARED},
        "own": {},
        "differs": {"/d": LOCAL},
    }
    assert set(loaded.warnings) == loaded.harmless


@pytest.mark.parametrize("extends", [False, True], ids=["override", "extends"])
@pytest.mark.parametrize(
    ("base", "override", "expected"),
    [
        (on_service("shared", "/a"), on_service("local"), {"/a": SHARED, "/d": LOCAL}),
        (on_service("shared", "/d/"), on_service("local"), {"/d": LOCAL}),
        (on_mount("shared"), on_service("local"), {"/d": LOCAL}),
        (on_service("shared", "/d/"), on_mount("local"), {"/d": LOCAL}),
        (on_mount("shared"), on_mount("local", "/other"), {"/d": LOCAL}),
        (on_mount("shared"), "volumes: [/other:/d]", {}),
        (on_service("shared"), "volumes: [/other:/d]", {"/d": SHARED}),
        (on_service("shared"), on_service("!reset null"), {}),
    ],
)
def test_the_later_data_policy_wins(
    tmp_path: Path, base: str, override: str, expected: dict[str, int], extends: bool
) -> None:
    first, second = tmp_path / "base.yaml", tmp_path / "override.yaml"
    first.write_text(f"services: {{web: {{image: app, {base}}}}}")
    link = "extends: {file: base.yaml, service: web}, " if extends else ""
    second.write_text(f"services: {{web: {{{link}{override}}}}}")
    loaded = load_stack([second] if extends else [first, second], name="shop", environment={})
    assert dict(containers(loaded)["web"].data) == expected


@pytest.mark.parametrize(
    ("path", "is_slip"),
    [
        ("/var/lib/mysq", True),
        ("/VAR/lib/MySQL", True),
        ("/mnt/nfs", True),
        ("/var/lib/mysql/inner/directory", True),
        ("/var/lib/mysql/", False),
        ("/var/cache", False),
    ],
)
def test_a_likely_slip_in_a_data_path_gives_a_warning(path: str, is_slip: bool) -> None:
    loaded = load(db=f"volumes: [/mnt/nfs:/var/lib/mysql], {on_service('shared', path)}")
    assert ["did you mean '/var/lib/mysql'" in text for text in loaded.warnings] == [True] * is_slip


@pytest.mark.parametrize(
    "setting", ["scope: pinned", "scope: slot", "standby: true", "backup: {schedule: '@daily'}"]
)
@pytest.mark.parametrize("mode", ["", ", x-cron: '@daily'"], ids=["service", "cron"])
def test_a_volume_that_is_on_one_node_can_only_be_local(setting: str, mode: str) -> None:
    top = f"volumes: {{v: {{x-swarmpy: {{{setting}}}}}}}"
    load(top, db=f"volumes: [v:/d], {on_service('local')}{mode}")
    for value in ("shared", "disposable"):
        with pytest.raises(InvalidManifest, match=r"services\.db.*/d cannot be shared or disp"):
            load(top, db=f"volumes: [v:/d], {on_service(value)}{mode}")


@pytest.mark.parametrize(
    "keys", ["", "network_mode: 'service:db'", "x-cron: '@daily'", "scale: 2", PRE_START]
)
def test_volumes_from_shares_an_anonymous_volume(keys: str) -> None:
    loaded = load(db="volumes: [/cache]", web=f"volumes_from: ['db:ro'], {keys}")
    assert [volume.name for volume in loaded.spec.volumes] == [CACHE]
    for name, container in containers(loaded).items():
        is_web = name != "db"
        expected = Mount(source=CACHE, target="/cache", read_only=is_web, no_copy=is_web)
        assert list(container.mounts) == [expected]


def test_an_anonymous_volume_is_shared_along_a_chain_and_with_jobs_and_pre_start() -> None:
    loaded = load(
        "jobs: {job: {image: app, volumes_from: [web], triggers: {manual: true}}}",
        web="volumes_from: [db]",
        db=f"volumes: [/cache/], {PRE_START}",
    )
    assert sources(loaded) == {name: [CACHE] for name in ("web", "db", "pre-start-1", "job")}


def test_an_inactive_profile_does_not_change_the_volume() -> None:
    tool = "volumes_from: [db], profiles: [tools]"
    assert sources(load(db="volumes: [/cache]", tool=tool)) == {"db": [CACHE]}
    assert not load(web="", db="volumes: [/cache], profiles: [tools]", tool=tool).spec.volumes


def test_derived_names_are_valid_and_distinct() -> None:
    paths = ["/a/b", "/a-b", "/é b", f"/{'x' * 80}/1", f"/{'x' * 80}/2"]
    loaded = load("", "s" * 55, db=f"volumes: {paths}", web="volumes_from: [db]")
    assert len(loaded.spec.volumes) == len(paths)


def test_anonymous_volumes_that_compose_does_not_share_stay_anonymous() -> None:
    loaded = load(
        db="volumes: [/cache]",
        own="volumes_from: [db], volumes: [/cache]",
        child="extends: db",
        joined="network_mode: 'service:db', volumes: [/cache]",
    )
    assert sources(loaded) == {name: [""] for name in ("db", "own", "child", "joined")}


def test_the_last_service_in_volumes_from_wins_and_its_subpath_is_kept() -> None:
    loaded = load(
        "volumes: {v: {}}",
        first="volumes: [/srv:/d]",
        last="volumes: [{source: v, target: /d, volume: {subpath: part}}]",
        web="volumes_from: [first, last]",
    )
    [mount] = containers(loaded)["web"].mounts
    assert mount == Mount(source="shop_v", target="/d", sub_path="part")


def test_volumes_with_the_same_name_are_one_volume() -> None:
    users = {"db": "volumes: [a:/d]", "web": "volumes: [b:/d]"}
    loaded = load("volumes: {a: {name: one}, b: {name: one}}", **users)
    assert sources(loaded) == {"db": ["one"], "web": ["one"]}
    with pytest.raises(InvalidManifest, match="also named 'one', and has other settings"):
        load("volumes: {a: {name: one}, b: {name: one, driver: nfs}}", **users)
