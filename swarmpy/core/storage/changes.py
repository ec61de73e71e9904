"""Warns when a deployment makes a mount start empty, or on other data than before."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from swarmpy.core.container.images import images_of, repository_of
from swarmpy.core.findings.catalogue import storage
from swarmpy.core.model.events import node_name
from swarmpy.core.model.file_versions import secret_references
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.model.service import phase, rules_of
from swarmpy.core.model.volumes import VolumeLookup, data_kind, is_derived, is_dispensable, path_key
from swarmpy.core.storage.anonymous import has_files, is_disposable, may_mount, path_of
from swarmpy.core.storage.directories import changed_paths, names_data
from swarmpy.core.storage.model import Data, Location, data_of, overlaps
from swarmpy.core.storage.volumes.binding import concurrency
from swarmpy.core.update.strategies import starts_first
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Node, Service, Volume


@dataclass(frozen=True, slots=True)
class DataChange:
    """The workloads of one stack, or one service, before and after a change. Both are by name."""

    before: Mapping[str, Service]
    after: Mapping[str, Service]
    find_before: VolumeLookup
    find_after: VolumeLookup
    kept: Sequence[Volume]
    """The anonymous volumes of these workloads and of earlier ones, and the stack's unused data."""
    nodes: Mapping[str, Node]
    updated: Collection[str]
    """The services whose tasks are replaced. Specs cannot tell: a file's names are unresolved."""
    overlapping: Collection[str] = ()
    """The cron jobs whose runs may overlap after the change."""
    has_other_users: Callable[[Volume], bool] = lambda _: False
    """Whether a workload that is not a part of the change mounts a volume or host path."""

    def where(self, volume: Volume) -> str:
        names = [node_name(self.nodes.get(key), key) for key in volume.node_ids[:5]]
        return f" on {', '.join(names)}" if names else ""


class _Mounted(NamedTuple):
    data: Data
    row: Volume | None
    identity: tuple[str, ...]
    """Equal for two mounts only if they show the same files."""


type _MountsByName = Mapping[str, Mapping[str, _Mounted]]


def _mounts(service: Service, find: VolumeLookup) -> dict[str, _Mounted]:
    """Return a workload's named volumes and host paths by mount path."""
    name, found = service.spec.name, {}
    for data in data_of(service.spec.task, find):
        if data.key:
            row = find(path_key(name, data.mount.source) if data.path else data.key)
            owner = name if row is not None and data_kind(row).is_per_slot else ""
            node_ids = row.node_ids if row is not None and data.path else ()
            identity = (data.key, data.mount.sub_path, owner, *node_ids)
            found[mount_path(data.mount.target)] = _Mounted(data, row, identity)
    return found


def data_warnings(change: DataChange) -> Iterator[Finding]:
    """Yield each warning with the path, where the old data is, and how to keep it."""
    after = {name: _mounts(service, change.find_after) for name, service in change.after.items()}
    new = [name for name in after if name not in change.before]
    before = {name: _mounts(service, change.find_before) for name, service in change.before.items()}
    written = {
        x.data.key for mounts in before.values() for x in mounts.values() if x.data.is_written
    }
    reported: set[str] = set()
    for name, mounts in before.items():
        for target, old in mounts.items():
            heirs = [name] if name in after else _heirs(change, name, target, before, after)
            is_needed = old.data.is_written or target in after.get(name, ())
            is_needed |= old.data.key in written and _travels(change, name, target)
            for heir in heirs if is_needed and _has_data(old) else ():
                if not any(_is_same(old, one) for one in after[heir].values()):
                    reported.add(old.data.key)
                    yield _source_changed(change, heir, target, old, after[heir])
        yield from _hidden(change, name, mounts, after.get(name, {}))
        renamed = (
            x for x in new if programs_of(change.after[x]) == programs_of(change.before[name])
        )
        for heir in [name] if name in after else renamed:
            yield from _moved(change, name, heir, mounts, after[heir])
    yield from _left_behind(change, before, after, reported)
    for row in change.kept:
        if data_kind(row).is_anonymous:
            found = _anonymous_left(change, row, new, after)
            yield from found if has_files(row) else _without_recommendation(row, found)
        elif (row.host_path.path or row.spec.name) not in reported:
            yield from _unused(change, row, after)
    for service in change.after.values():
        yield from _anonymous_limits(change, service)


def kept_data_paths(change: DataChange, name: str) -> Iterator[str]:
    """Yield the mount paths at which a workload has written data, and finds it again."""
    after = _mounts(change.after[name], change.find_after)
    for target, old in _mounts(change.before[name], change.find_before).items():
        is_kept = target in after and _is_same(old, after[target])
        if is_kept and old.data.is_written and _has_data(old):
            yield target
    for row in change.kept:
        is_own = row.anonymous.workload == name and _is_needed(row)
        if is_own and may_mount(change.after[name].spec.task, row.anonymous.target):
            yield path_of(row.anonymous.target)


def _without_recommendation(row: Volume, findings: Iterable[Finding]) -> Iterator[Finding]:
    """A volume without files is a risk only because a running task can still write to it."""
    if not row.anonymous.mounted:
        return
    for finding in findings:
        finding.remedy = "it had no files when its node last reported"
        yield finding


def programs_of(service: Service) -> set[str]:
    """Return a service's images without their tags. They show which service was renamed."""
    return set(map(repository_of, images_of(service.spec.task)))


def _locate(path: str, sources: Mapping[str, str]) -> tuple[str, str]:
    """Return the mount path that contains a container's path, and the place of its files."""
    target = max((x for x in sources if f"{path}/".startswith(f"{x}/")), key=len, default="")
    return target, sources.get(target, "") + path.removeprefix(target)


def _moved(
    change: DataChange,
    name: str,
    heir: str,
    before: Mapping[str, _Mounted],
    after: Mapping[str, _Mounted],
) -> Iterator[Finding]:
    """Yield a risk if data stays mounted, but no longer where the program looks for it."""
    rows = (row for row in change.kept if row.anonymous.workload == name and _is_needed(row))
    anonymous = {path_of(row.anonymous.target): row.spec.name for row in rows}
    old, new = (anonymous | {k: _source(x) for k, x in one.items()} for one in (before, after))
    written = {*anonymous, *(k for k, x in before.items() if x.data.is_written and _has_data(x))}
    tasks, followed = (change.before[name].spec.task, change.after[heir].spec.task), set()
    for setting, first, second in changed_paths(*tasks) if written else ():
        target, place = _locate(first, old)
        if place == _locate(second, new)[1]:
            followed.add(target)
        elif target in written and old[target] in new.values() and names_data(setting, first):
            yield storage.DATA_DIRECTORY_CHANGED(
                heir, setting=setting, path=first, previous=old[target]
            )
    for target in sorted(written - followed):
        targets = [path for path in after if new[path] == old[target]]
        if targets and _locate(target, new)[1] != old[target]:
            yield storage.MOUNT_MOVED(heir, path=target, previous=old[target], target=targets[0])


def _travels(change: DataChange, name: str, target: str) -> bool:
    files = secret_references(change.after.get(name, Service()).spec.task)
    return any(one.target and mount_path(one.target) == target for one in files)


def _earlier_successors(change: DataChange, old: Service) -> Iterator[str]:
    """Yield the workloads with which a failed deployment may have begun to replace a service."""
    for name, other in change.before.items() if phase(old).is_retiring else ():
        is_candidate = other.id in old.retirement.successors or not other.proven_version
        if is_candidate and name in change.after:
            yield name


def _heirs(
    change: DataChange, owner: str, target: str, before: _MountsByName, after: _MountsByName
) -> list[str]:
    """Return the new workloads that may replace a removed one, with other data at its path."""
    service, old = change.before[owner], before[owner][target]
    earlier = {
        name
        for name in _earlier_successors(change, service)
        if change.before[name].created_at_ms != service.created_at_ms  # not created together
    }
    new = {name: mounts for name, mounts in after.items() if name not in before or name in earlier}
    if any(_is_same(old, one) for mounts in new.values() for one in mounts.values()):
        return []
    removed = {name: mounts for name, mounts in before.items() if name not in after}

    def replaces_another(mount: _Mounted) -> bool:
        """Each new workload with this data can be a removed one that had it too."""
        return _count_users(mount, new) <= _count_users(mount, removed)

    found = (name for name, mounts in new.items() if target in mounts)
    heirs = [name for name in found if not replaces_another(new[name][target])]
    return heirs + [name for name in new if target in _declared(change.after[name])]


def _count_users(mount: _Mounted, workloads: _MountsByName) -> int:
    return sum(
        any(_is_same(mount, one) for one in mounts.values()) for mounts in workloads.values()
    )


def _left_behind(
    change: DataChange, before: _MountsByName, after: _MountsByName, reported: Collection[str]
) -> Iterator[Finding]:
    """Yield a risk for each volume or directory of a removed workload that nothing uses."""
    remaining = [one for found in after.values() for one in found.values()]
    for name in sorted(before.keys() - after.keys()):
        for target, old in before[name].items():
            if old.data.key in reported or not (old.data.is_written and _has_data(old)):
                continue
            if any(_shares_data(old, one) for one in remaining):
                continue
            if old.row is not None and change.has_other_users(old.row):
                continue
            place = _name(old) + (change.where(old.row) if old.row else "")
            yield storage.REMOVED_WITH_DATA(
                name, path=target, volume=old.data.key, place_text=place
            )


def _shares_data(old: _Mounted, other: _Mounted) -> bool:
    """A monitoring agent's mount of a system directory, such as /, does not use the data in it."""
    if other.data.location is Location.NOWHERE:
        return other.data.key == old.data.key
    is_same_owner = old.identity[2] == other.identity[2]  # slot volumes belong to one workload
    return is_same_owner and overlaps(old.data.key, other.data.key)


def _parent(target: str, mounts: Mapping[str, _Mounted]) -> _Mounted | None:
    """Return the innermost mount that contains a mount path."""
    above = [path for path in mounts if target.startswith(f"{path.rstrip('/')}/")]
    return mounts[max(above, key=len)] if above else None


def _hidden(
    change: DataChange, name: str, before: Mapping[str, _Mounted], after: Mapping[str, _Mounted]
) -> Iterator[Finding]:
    """Yield a warning for each new mount that covers a part of the data in another one."""
    for target, new in after.items():
        old = _parent(target, before) if target not in before and new.data.is_written else None
        if old is not None and old.data.is_written and _has_data(old):
            place = _name(old) + (change.where(old.row) if old.row else "")
            yield storage.DATA_HIDDEN(
                name,
                previous=_source(old),
                source=_source(new),
                path=target,
                source_text=_name(new),
                place_text=place,
            )


def _has_data(old: _Mounted) -> bool:
    row = old.row
    if old.data.location is Location.NOWHERE:
        return False
    return row is None or bool(row.node_ids or old.data.path) or data_kind(row).is_per_slot


def _is_same(old: _Mounted, new: _Mounted) -> bool:
    """A host path may get its first row, and so its node, only with this change."""
    size = min(len(old.identity), len(new.identity))
    return old.identity[:size] == new.identity[:size]


def _source(one: _Mounted) -> str:
    return "/".join(filter(None, one.identity[:2]))


def _name(one: _Mounted) -> str:
    if one.data.path:
        return one.data.path
    key, sub_path, owner = one.identity[:3]
    name = f"the slot volumes {key}-{owner}-N" if owner else f"volume {key}"
    return f"{sub_path} in {name}" if sub_path else name


def _source_changed(
    change: DataChange, name: str, target: str, old: _Mounted, mounts: Mapping[str, _Mounted]
) -> Finding:
    new = mounts.get(target) or _parent(target, mounts)
    has_data = new is not None and new.row is not None and new.row.node_ids and not new.data.path
    if _travels(change, name, target):
        effect = "gets the project's files, without what tasks have written"
    elif new is None:
        effect = "starts empty, because it is no longer mounted"
    elif has_data or new.data.path:
        place = change.where(new.row) if new.row else ""
        effect = f"starts on other data, or empty: {_name(new)}{place}"
    else:
        effect = f"starts empty, in {_name(new)}"
    if old.data.path:
        remedy = (
            "mount that path again, or stop the service, copy the files, and then accept this risk"
        )
    elif old.identity[2]:
        remedy = f"keep the service's name {old.identity[2]}, and the volume's name"
    elif old.data.mount.sub_path or (new is not None and new.data.key == old.data.key):
        remedy = "mount it as before"
    else:
        remedy = f"mount a volume with `name: {old.data.key}`"
    place = change.where(old.row) if old.row else ""
    return storage.STARTS_EMPTY(
        name, path=target, previous=_source(old), source=_source(new) if new else "",
        effect_text=effect, place_text=_name(old) + place, remedy_text=remedy,
    )  # fmt: skip


def _is_needed(row: Volume) -> bool:
    return not (row.anonymous.superseded or is_dispensable(row))


def _anonymous_left(
    change: DataChange, row: Volume, new: Iterable[str], after: _MountsByName
) -> Iterator[Finding]:
    """Yield a warning if an anonymous volume loses its user, or may have a renamed one."""
    one, path = row.anonymous, path_of(row.anonymous.target)
    is_mounted = any(
        x.data.key == row.spec.name for found in after.values() for x in found.values()
    )
    if not _is_needed(row) or is_mounted or one.slot > 1:
        return
    old, service = change.before.get(one.workload), change.after.get(one.workload)
    where = change.where(row)
    if service is not None:
        was_used = old is None or may_mount(old.spec.task, one.target)
        is_dropped = old is not None and path in _declared(old) - _declared(service)
        is_other_mode = (concurrency(service) is None) == bool(one.slot)
        is_other_mode &= old is None or (concurrency(old) is None) != bool(one.slot)
        is_certain = is_other_mode or not may_mount(service.spec.task, one.target)
        if was_used and (is_dropped or is_certain):
            yield storage.ANONYMOUS_DATA_LEFT(
                one.workload,
                path=path,
                condition_text="" if is_certain else ", unless its image has that VOLUME",
                volume=row.spec.name,
                nodes_text=where,
            )
        return
    heirs = [name for name in new if old is not None or path in _targets(change.after[name])]
    own = (x.anonymous for x in change.kept if _is_needed(x))
    returning = {x.workload for x in own if path_of(x.target) == path}
    heirs = [name for name in heirs if name not in returning]
    if old is not None:
        earlier = _earlier_successors(change, old)
        heirs += (name for name in earlier if path in _targets(change.after[name]))
    if heirs:
        yield storage.SUCCESSOR_STARTS_EMPTY(
            *heirs,
            successors_text=" or ".join(heirs[:3]),
            predecessor=one.workload,
            path=path,
            volume=row.spec.name,
            nodes_text=where,
        )
    elif old is not None:
        yield storage.REMOVED_WITH_DATA(
            one.workload,
            path=path,
            volume=row.spec.name,
            place_text=f"volume {row.spec.name}{where}",
        )


def _declared(service: Service) -> set[str]:
    """Return the paths of the anonymous volumes that the file names, and does not give up."""
    mounts = (data for data in data_of(service.spec.task) if not data.key and data.is_written)
    return {mount_path(data.mount.target) for data in mounts if data.location is Location.NODE}


def _targets(service: Service) -> set[str]:
    containers = all_containers(service.spec.task)
    return {mount_path(mount.target) for one in containers for mount in one.mounts}


def _starts_empty(mount: _Mounted) -> bool:
    row = mount.row
    if row is None or not row.node_ids:
        return True
    return bool(mount.data.path) and not row.id  # this change gives the path its first row


def _last_use_ms(row: Volume | None, workload: str) -> int:
    """Return when a removed workload's last task on this data was created, or 0."""
    if row is None or workload not in row.last_images:
        return 0
    return row.last_images[workload].created_at_ms


def _unused(change: DataChange, row: Volume, after: _MountsByName) -> Iterator[Finding]:
    """Yield a risk if a stack has data that nothing uses, while a new mount is empty or older."""
    key = row.host_path.path or row.spec.name
    mounts = [(name, *item) for name, found in after.items() for item in found.items()]
    if any(overlaps(key, one.data.key) for _, _, one in mounts):
        return
    was = {
        one.data.key
        for old in change.before.values()
        for one in _mounts(old, change.find_before).values()
    }
    fresh = [
        (target, name)
        for name, target, one in mounts
        if one.data.is_written and one.data.key not in was
        if _starts_empty(one) or _last_use_ms(one.row, name) < _last_use_ms(row, name)
    ]
    fresh += (
        (path, name)
        for name, service in change.after.items()
        if name not in change.before
        for path in sorted(_declared(service))
    )
    if fresh and key not in was:
        what, remedy = f"volume {key}", f"mount a volume with `name: {key}`"
        if is_derived(row):
            what, remedy = key, "mount that path"
        paths = ", ".join(map(" of ".join, fresh[:5]))
        names = sorted({name for _, name in fresh})
        yield storage.EARLIER_DATA_UNUSED(
            *names,
            previous=key,
            volume=row.spec.name,
            mounts_text=paths,
            place_text=what + change.where(row),
            remedy_text=remedy,
        )


def _anonymous_limits(change: DataChange, service: Service) -> Iterator[Finding]:
    """Yield when the anonymous volumes of a new or changed workload can start empty."""
    name, spec, count = service.spec.name, service.spec, concurrency(service)
    is_same = name in change.before and change.before[name].spec == spec
    if is_same and name not in change.updated and name not in change.overlapping:
        return
    inherited = [
        row
        for row in change.kept
        if row.anonymous.workload == name and not row.anonymous.superseded
        if may_mount(spec.task, row.anonymous.target)
        and not is_disposable(spec.task, row.anonymous.target)
    ]
    rows = list(filter(_is_needed, inherited))
    known = {path_of(row.anonymous.target) for row in rows if has_files(row)}
    if rules_of(spec).is_kubernetes or not (inherited or _declared(service)):
        return
    if inherited and name in change.updated and starts_first(spec.update, count or 1):
        path = min(path_of(row.anonymous.target) for row in inherited)
        yield storage.STOPS_FIRST_FOR_DATA(name, path=path)
    if rows and name in change.updated and spec.update.HasField("canary"):
        yield storage.UPDATE_STARTS_EMPTY(
            name,
            path=path_of(rows[0].anonymous.target),
            volume=rows[0].spec.name,
            nodes_text=change.where(rows[0]),
        )
    if count is not None and (paths := sorted(known | _declared(service))):
        if count > 1:
            yield storage.ANONYMOUS_VOLUME(name, paths=", ".join(paths))
        if name in change.overlapping:
            yield storage.OVERLAPPING_RUN_STARTS_EMPTY(name, paths=", ".join(paths))
