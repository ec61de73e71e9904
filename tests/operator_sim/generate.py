"""Draws a scenario from a seed.

Each seed first chooses the kinds of mounts and of steps that it uses, so that a short history
repeats and combines a few of them. Nothing here looks at what the swarm can handle.
"""

import random
from collections.abc import Callable
from dataclasses import replace

from tests.operator_sim.health_incidents import HealthIncident
from tests.operator_sim.probation import edits, with_next_commands, with_secret
from tests.operator_sim.scenario import (
    CODE_PATH,
    DISK_PATH,
    OTHER_STACK,
    SEEDED_PATH,
    SHARED_VOLUME,
    STACK,
    File,
    Mount,
    Scenario,
    Service,
    Step,
    Volume,
    is_volume,
    with_versions,
)
from tests.operator_sim.short_cuts import short_cuts

SIZES = {(1, 0): 20, (1, 1): 28, (2, 0): 3, (1, 2): 14, (3, 0): 25, (3, 2): 10}
"""(managers, workers) -> weight. So are the other tables."""
MOUNTS = {
    Mount("/mnt/data", "data"): 10,
    Mount("/mnt/media", "media"): 4,
    Mount("/mnt/cache"): 3,
    Mount("/mnt/files", "./files"): 3,
    Mount("/mnt/db", "/srv/db"): 2,
    Mount("/mnt/disk", "disk"): 1,
    Mount("/mnt/site", "./site", read_only=True): 1,
    Mount("/mnt/conf", SEEDED_PATH): 0.3,
}
FLAWS = {
    "crash": 5,
    "early-crash": 3,
    "late-crash": 2,
    "rare-crash": 0.7,
    "too-big": 2,
    "missing-bind": 2,
    "dependency": 2,
    "wrong-port": 1,
}
OBSERVED_S = {"early-crash": 125, "late-crash": 130, "rare-crash": 330, "wrong-port": 90}
"""How long the operator looks on after it has deployed a flaw; 45 s for the others."""
OUTAGES = {
    "power-cut": 4,
    "stop": 3,
    "unplug": 2,
    "engine": 2,
    "restart": 1,
    "firewall": 2,
    "flush": 2,
}
NAMES = ("web", "db", "worker", "api", "proxy")
ROUTED_FAILURE_SHARE = 0.2
"""Of all seeds, those that end with a bad release of a server that has a route."""
ROUTED_FLAWS = {"errors": 5, "late-crash": 3, "crash": 2}
RESTORE_AND_UNDO = (
    Step("stack-backup"),
    Step("stack-restart"),  # the restore then removes the files of whole tasks
    Step("stack-restore", wait_s=20),
    Step("stack-restore", wait_s=20),
)
FAILED_RESTORE_SHARE = 0.12
"""Of the seeds without a slip, those that end with a restore after a failed release."""
DIRECTORIES_SHARE = 0.12
"""Of all seeds, those that end with edits to a project directory and a backup of the stack."""
HEALTH_SHARE = 0.2
"""Of all seeds, those that end with a slow start, a failing check or a server that hangs."""
SHORT_CUTS_SHARE = 0.2
"""Of the seeds with several nodes, those that end with short network cuts."""
UNMOUNTED_SHARE = 0.1
"""Of all seeds, those that end with a host that boots without the disk of a service."""
SLIP_SHARE = 0.1
"""Of all seeds, those that end with a risky file whose risk is not accepted."""
MERGE_SHARE = 0.05
"""Of all seeds, those in which a service gets a new name and the volume of another one."""
IMAGES_SHARE = 0.4
"""Of all seeds, those in which each release has a new image."""
VALUES_SHARE = 0.15
"""Of the seeds without a slip, those that end with new values before a rollback or a restore."""
CLOCK_SHARE = 0.3
"""Of the seeds with a backup of the stack, those in which a clock jumps before it."""
FOLLOWING_SHARE = 0.25
"""Of all seeds, those in which the main stack follows a repository."""


def generate(seed: int) -> Scenario:
    """Commits have their own random stream, so they change nothing else in any seed."""
    scenario, rng = without_commits(seed), random.Random(f"commits {seed}")
    scenario = _with_clock_jump(random.Random(f"clock {seed}"), scenario)
    if rng.random() >= FOLLOWING_SHARE:
        return scenario
    steps = _with_commits(rng, scenario.steps)
    return replace(scenario, steps=tuple(replace(x, resolves_images=bool(x.file)) for x in steps))


def _with_clock_jump(rng: random.Random, scenario: Scenario) -> Scenario:
    """Before the last backup of the stack, make one while a manager's clock is a day ahead."""
    steps = list(scenario.steps)
    backups = [index for index, step in enumerate(steps) if step.action == "stack-backup"]
    if not backups or rng.random() >= CLOCK_SHARE:
        return scenario
    jump = Step("clock", node="m1", number=46, in_background=True, wait_s=5)
    steps[backups[-1] : backups[-1]] = [jump, Step("stack-backup", wait_s=130)]
    return replace(scenario, steps=tuple(steps))


def _with_commits(rng: random.Random, steps: tuple[Step, ...]):
    """Turn most deployments of the main stack's whole file into commits."""
    invitation = Step("invite", name="edit", wait_s=0)
    owner = "member" if invitation not in steps and rng.random() < 0.2 else ""
    if any(step.action == "rotate" for step in steps):
        owner = ""  # a member cannot use the external secret
    if owner:
        yield invitation
    is_overtaken = False
    for step in steps:
        is_whole = (step.action, step.stack, step.name) == ("deploy", STACK, "")
        # A manual deployment just after a push could come before or after the commit.
        if is_whole and step.client != "sdk" and (is_overtaken or rng.random() < 0.8):
            is_overtaken = step.in_background
            yield replace(
                step,
                commit=_draw(rng, {"poll": 5, "now": 1}),
                approves=rng.random() < 0.6,
                client=step.client or owner,
                has_plan=False,
            )
        else:
            yield step


def without_commits(seed: int) -> Scenario:
    rng = random.Random(seed)
    managers, workers = _draw(rng, SIZES)
    scenario = Scenario((), managers, workers, seed, is_spread=seed % 4 >= 2)
    history = list(_Operator(rng, scenario).history())
    history = [_with_filters(seed, step) for step in history]
    if random.Random(f"images {seed}").random() < IMAGES_SHARE:
        history = [_in_services(step, _with_image) for step in history]
    history += _routed_failure(random.Random(f"errors {seed}"), history)
    history += _use_directories(random.Random(f"directories {seed}"), history[:])
    steps = [_with_variants(seed, step) for step in history]
    steps = list(with_next_commands(random.Random(f"probation {seed}"), steps))
    if (health_rng := random.Random(f"health {seed}")).random() < HEALTH_SHARE:
        last = _last_deployment(steps)
        steps += HealthIncident(health_rng, last).steps()
    cuts_rng = random.Random(f"cuts {seed}")
    if len(scenario.nodes) > 1 and cuts_rng.random() < SHORT_CUTS_SHARE:
        steps += short_cuts(cuts_rng, _last_deployment(steps))
    if (merge_rng := random.Random(f"merges {seed}")).random() < MERGE_SHARE:
        steps += _rename_onto_other_volume(merge_rng, _last_deployment(steps))
    if (disk_rng := random.Random(f"disks {seed}")).random() < UNMOUNTED_SHARE:
        steps += _boot_without_disk(disk_rng, _last_deployment(steps))
    if (slip_rng := random.Random(f"slips {seed}")).random() < SLIP_SHARE:
        steps += slip_after(slip_rng, _last_deployment(steps))
    elif (restore_rng := random.Random(f"restores {seed}")).random() < FAILED_RESTORE_SHARE:
        steps += restore_after_failure(restore_rng, _last_deployment(steps))
    values_rng = random.Random(f"values {seed}")
    if steps[-1].accepts_risks and values_rng.random() < VALUES_SHARE:
        steps += change_values(values_rng, _last_deployment(steps))
    return with_versions(replace(scenario, steps=tuple(with_secret(steps))))


def _last_deployment(steps: list[Step]) -> Step:
    return [step for step in steps if (step.action, step.stack) == ("deploy", STACK)][-1]


def _routed_failure(rng: random.Random, steps: list[Step]) -> list[Step]:
    """Return a good release in which a server has a route, and then a bad one with an edit."""
    last = _last_deployment(steps)
    servers = [one for one in last.file.active if one.role == "server" and not one.is_host_port]
    if rng.random() >= ROUTED_FAILURE_SHARE or not servers:
        return []
    chosen = rng.choice(servers)
    good = _some_filters(rng, replace(chosen, flaw="", host="pages.example"))
    bad = replace(rng.choice([*edits(good).values()]), flaw=_draw(rng, ROUTED_FLAWS))

    def deploy(server: Service, wait_s: int) -> Step:
        services = (server if x is chosen else x.repaired for x in last.file.services)
        file = replace(last.file, services=tuple(services))
        return Step("deploy", file=file, client=last.client, wait_s=wait_s)

    return [deploy(good, rng.choice((20, 45))), deploy(bad, 130 + bad.replicas * bad.start_s)]


def _rename_onto_other_volume(rng: random.Random, last: Step) -> list[Step]:
    """Add two services with data. Then rename one, and give it the volume of the other."""
    others = [one.repaired for one in last.file.services]
    archive = Service("archive", mounts=(Mount("/mnt/mail", "archive"),))
    inbox = Service("inbox", mounts=(Mount("/mnt/mail", rng.choice(("inbox", "./inbox"))),))
    renamed = replace(inbox, name="mailbox", renamed_from=inbox.key, mounts=archive.mounts)
    files = (replace(last.file, services=(*others, archive, one)) for one in (inbox, renamed))
    return [Step("deploy", file=file, client=last.client, wait_s=30) for file in files]


def _boot_without_disk(rng: random.Random, last: Step) -> list[Step]:
    """Add a service with data on a disk. Its node then boots before that disk is there."""
    others = [one.repaired for one in last.file.services]
    vault = Service("vault", mounts=(Mount("/mnt/vault", DISK_PATH),), published=8020)
    return [
        Step("deploy", file=replace(last.file, services=(*others, vault)), wait_s=30),
        Step("unmount", node="@vault", number=rng.choice((30, 120)), wait_s=30),
    ]


def restore_after_failure(rng: random.Random, last: Step) -> list[Step]:
    """Back up a stack after a failed release, which may have run a migration, and restore it."""
    others = [one.repaired for one in last.file.services if one.role != "migration"]
    books = Service("books", mounts=(Mount("/mnt/books", "books"),))
    front = Service("kiosk", has_health_check=True, published=8040, host="kiosk.example")
    schema = [Service("schema", role="migration")] if rng.random() < 0.6 else []
    flaw = rng.choice(sorted({*FLAWS, *ROUTED_FLAWS} - {"rare-crash", "dependency"}))

    def deploy(services: list[Service], wait_s: int) -> Step:
        file = replace(last.file, services=(*others, *services), has_backup=True)
        return Step("deploy", file=file, client=last.client, wait_s=wait_s)

    changed = [replace(one, release=2) for one in (*schema, front)]
    changed[-1] = replace(changed[-1], flaw=flaw)
    changed.append(replace(books, release=rng.choice((1, 2))))
    return [
        deploy([*schema, front, books], 45),
        deploy(changed, OBSERVED_S.get(flaw, 130)),
        Step("stack-backup", wait_s=10),
        Step("stack-restore", wait_s=30),
        Step("stack-restore", wait_s=30),
    ]


def change_values(rng: random.Random, last: Step) -> list[Step]:
    """Apply a variable and run other commands, before a rollback or before a restore point."""
    others = [one.repaired for one in last.file.services]
    notes = Service("notes", mounts=(Mount("/mnt/notes", "notes"),))
    gate = Service("gate", has_health_check=True, has_variable=True, published=8030)

    def deploy(release: int, flaw: str = "") -> Step:
        services = (*others, notes, replace(gate, release=release, flaw=flaw))
        file = replace(last.file, services=services, has_backup=True)
        return Step("deploy", file=file, wait_s=45)

    def changes() -> list[Step]:
        commands = [
            Step("rotate", name="gate", wait_s=15),
            Step("scale", name="gate", number=rng.choice((2, 3)), wait_s=15),
            Step("service-update", name="gate", wait_s=15),
        ]
        applied = [Step("env-set", wait_s=0), Step("env-apply", wait_s=20)]
        return [*rng.sample(commands, rng.randint(0, 2)), *applied]

    steps = [Step("env-set", wait_s=0), deploy(1), deploy(2, rng.choice(("", "", "crash")))]
    if rng.random() < 0.5:
        return [*steps, *changes(), Step("rollback", wait_s=30), *changes()]
    restores = [Step("stack-restore", wait_s=30)] * 2
    return [*steps, *changes(), Step("stack-backup"), *changes(), *restores]


def slip_after(rng: random.Random, last: Step) -> list[Step]:
    """Give a stack data, and then deploy a file with another volume, without accepting that."""
    others = [one.repaired for one in last.file.services]

    def deploy(volume: str) -> Step:
        ledger = Service("ledger", mounts=(Mount("/mnt/ledger", volume),))
        file = replace(last.file, services=(*others, ledger))
        return Step("deploy", file=file, client=last.client, wait_s=30)

    slip = _in_services(deploy("ledger_old"), lambda one: replace(one, release=one.release + 100))
    slip = replace(slip, accepts_risks=False)
    variants = (slip, replace(slip, name="ledger"), replace(slip, client="sdk"))
    return [deploy("ledger"), rng.choice(variants)]


def _with_filters(seed: int, step: Step) -> Step:
    """Draw new filters for a route with each release and name of its service."""

    def varied(service: Service) -> Service:
        rng = random.Random(f"filters {seed} {service.name} {service.release}")
        return _some_filters(rng, service) if service.host else service

    return _in_services(step, varied)


def _with_image(service: Service) -> Service:
    return replace(service, image_tag=service.release)


def _some_filters(rng: random.Random, service: Service) -> Service:
    return replace(service, strips_prefix=rng.random() < 0.3, is_restricted=rng.random() < 0.5)


def _use_directories(rng: random.Random, steps: list[Step]):
    """Add a server whose code is in the project, and a service with data beside that."""
    if rng.random() >= DIRECTORIES_SHARE:
        return
    last = _last_deployment(steps)
    others = [one.repaired for one in last.file.services]
    others.append(Service("store", mounts=(Mount("/mnt/store", "./store"),)))
    code = (Mount("/mnt/code", CODE_PATH),)
    site = Service("site", only_reads=True, has_health_check=True, published=8070, mounts=code)

    def deploy(release: int, flaw: str = "") -> Step:
        services = (*others, replace(site, release=release, flaw=flaw))
        file = replace(last.file, services=services, has_backup=True)
        return Step("deploy", file=file, client=last.client, has_plan=rng.random() < 0.4, wait_s=45)

    yield deploy(1)
    kinds = (
        [Step("drain", node="@site", wait_s=30), Step("activate", node="@drained")],
        [deploy(2), Step("rollback", wait_s=30)],
        [deploy(3, "crash")],
        [Step("backup", name="./store"), Step("restore", name="./store", wait_s=20)],
        [Step("backup", name=CODE_PATH), deploy(4), Step("restore", name=CODE_PATH, wait_s=20)],
    )
    for kind in rng.sample(kinds, 2):
        yield from kind
    yield deploy(5)
    if rng.random() < 0.5:
        yield from RESTORE_AND_UNDO


def _with_variants(seed: int, step: Step) -> Step:
    """Give half of the routes `path: /`. The choice goes by name, so a rename can change it.

    Two of three flawed versions fail without writing to their data.
    """

    def varied(service: Service) -> Service:
        rng = random.Random(f"writes {seed} {service.key} {service.release} {service.flaw}")
        if service.flaw and service.role == "server" and not service.mounts_code:
            service = replace(service, only_reads=rng.random() < 2 / 3)
        path = random.Random(f"path {seed} {step.stack} {service.name}").choice(("", "/"))
        return replace(service, path=path) if service.host else service

    return _in_services(step, varied)


def _in_services(step: Step, edit: Callable[[Service], Service]) -> Step:
    if step.file is None:
        return step
    services = tuple(map(edit, step.file.services))
    return replace(step, file=replace(step.file, services=services))


def _draw(rng: random.Random, weights: dict):
    return rng.choices(list(weights), list(weights.values()))[0]


def _some_of(rng: random.Random, weights: dict, count: int) -> dict:
    return {key: weights[key] for key in (_draw(rng, weights) for _ in range(count))}


class _Operator:
    def __init__(self, rng: random.Random, scenario: Scenario) -> None:
        self._rng = rng
        self._nodes = scenario.nodes
        self._mounts = _some_of(rng, MOUNTS, rng.choice((1, 1, 2, 4)))
        self._client = ""
        self._serial = 1
        self._file = self._first_file(scenario.managers)
        """As it was last written."""

    def history(self):
        if self._chance(0.05):
            yield Step("leftover", name="data", node=self._node(), wait_s=15)
        if self._chance(0.08):
            self._client = "member"
            yield Step("invite", name="edit", wait_s=0)
        yield self._deploy()
        if has_bystanders := self._chance(0.3):
            yield from self._add_bystanders()
        kinds = _some_of(self._rng, self._kinds(), self._rng.choice((2, 3, 6)))
        for _ in range(self._rng.randint(2, 5)):
            yield from _draw(self._rng, kinds)()
        yield Step("wait", wait_s=self._rng.choice((20, 20, 90)))
        if self._chance(0.4):  # last, so that it does not change the steps before it
            yield from _draw(self._rng, {self._stop_and_start: 3, self._deploy_one: 2})()
        has_standby = any(volume.standby for volume in self._file.volumes)
        if len(self._nodes) > 1 and self._chance(0.7 if has_standby else 0.25):
            yield from self._reboot_without_leader()
        elif not has_bystanders and self._chance(0.6):
            yield from self._contest_host()

    def _kinds(self) -> dict:
        has_backups = any(volume.keep for volume in self._file.volumes)
        has_standby = any(volume.standby for volume in self._file.volumes)
        return {
            self._release: 10,
            self._bad_release: 10,
            self._edit: 12,
            self._deploy_again: 3,
            self._deploy_twice: 2,
            self._roll_back: 4,
            self._change_by_hand: 4,
            self._drain: 4,
            self._outage: 6,
            self._lose_dependency: 4 if len(self._nodes) > 1 else 0,
            self._chaos: 3,
            self._recreate: 3,
            self._as_member: 1.5,
            self._move: 1.5,
            self._lose_node: 15 if has_backups or has_standby else 2,
            self._change_protection: 12 if has_backups or has_standby else 1,
            self._back_up_and_restore: 15 if has_backups else 0,
            self._fail_data_node: 15 if has_standby else 0,
        }

    # --- files

    def _first_file(self, managers: int) -> File:
        count = _draw(self._rng, {1: 8, 2: 6, 3: 3, 4: 1, 5: 1})
        services = [self._service(index) for index in range(count)]
        if count < len(NAMES) and self._chance(0.2):
            services.append(self._job("migrate", "migration", self._rng.choice((1, 3, 15))))
        if len(services) < len(NAMES) and self._chance(0.12):
            services.append(self._job("report", "cron", 2))
        if count > 1 and self._chance(0.15):
            services[count - 1] = replace(services[count - 1], profile="extra")
        volumes = [Volume("disk", device="/srv/disk")]
        if any(mount.source == "data" for service in services for mount in service.mounts):
            volumes.append(self._protected(Volume("data", is_pinned=self._chance(0.1)), managers))
        return File(tuple(services), tuple(volumes), profile="extra")

    def _service(self, index: int) -> Service:
        rng = self._rng
        published = 8080 + index if self._chance(0.85 if index == 0 else 0.4) else 0
        is_host_port = bool(published) and self._chance(0.05)
        return Service(
            NAMES[index],
            start_s=_draw(rng, {0: 12, 3: 10, 36: 1}),
            stop_s=rng.choice((0, 0, 4)),
            has_health_check=self._chance(0.65),
            replicas=1 if is_host_port else _draw(rng, {1: 7, 2: 2, 3: 1}),
            published=published,
            is_host_port=is_host_port,
            host=f"{NAMES[index]}.example" if self._chance(0.2) and not is_host_port else "",
            order="start-first" if self._chance(0.5 if is_host_port else 0.2) else "",
            failure_action="rollback" if self._chance(0.25) else "",
            mounts=self._some_mounts(may_read=index > 0),
        )

    def _job(self, name: str, role: str, run_s: int) -> Service:
        return Service(name, role=role, start_s=run_s, mounts=self._some_mounts(may_read=False))

    def _some_mounts(self, *, may_read: bool) -> tuple[Mount, ...]:
        mounts = _some_of(self._rng, self._mounts, _draw(self._rng, {0: 3, 1: 6, 2: 2}))
        return tuple(
            replace(mount, read_only=True)
            if may_read and mount.source and self._chance(0.3)
            else mount
            for mount in mounts
        )

    def _protected(self, volume: Volume, managers: int = 1) -> Volume:
        keep = self._rng.choice((1, 2, 50)) if self._chance(0.4) else 0
        standby = self._rng.choice(("manual", "auto", "auto")) if managers > 2 else "manual"
        return replace(
            volume,
            keep=keep,
            is_dumped=bool(keep) and self._chance(0.1),
            standby=standby if len(self._nodes) > 1 and self._chance(0.5) else "",
        )

    def _change(self, service: Service, **changes) -> None:
        services = (
            replace(one, **changes) if one.key == service.key else one
            for one in self._file.services
        )
        self._file = replace(self._file, services=tuple(services))

    def _change_volume(self, volume: Volume) -> None:
        others = (one for one in self._file.volumes if one.name != volume.name)
        self._file = replace(self._file, volumes=(*others, volume))

    def _correct(self) -> None:
        for service in self._file.services:
            self._change(service, flaw="")

    def _new_code(self) -> None:
        """Change one service, or all of them as when they share an image."""
        self._correct()
        self._serial += 1
        for service in self._file.services if self._chance(0.5) else [self._some_service()]:
            self._change(service, release=self._serial)

    # --- edits

    def _rename_service(self) -> None:
        service = self._some_service()
        self._serial += 1
        self._change(service, name=f"{service.key}{self._serial}", renamed_from=service.key)

    def _rename_volume(self) -> None:
        """Rename a volume or a directory, or give an anonymous volume a name."""
        mounts = [mount for service in self._file.services for mount in service.mounts]
        renamed = [one for one in mounts if not one.read_only and not one.source.startswith("/")]
        if not renamed:
            return
        old = self._rng.choice(renamed)
        self._serial += 1
        source = f"{old.source or 'cache'}_{self._serial}"  # "_" also ends a namespace's prefix
        for service in self._file.services:
            changed = (
                replace(m, source=source) if m.source == old.source else m for m in service.mounts
            )
            self._change(service, mounts=tuple(changed))
        if is_volume(old.source) and not self._file.volume(old.source).device:
            self._change_volume(replace(self._file.volume(old.source), name=source))

    def _change_port(self) -> None:
        service = self._some_service()
        if service.host and self._chance(0.3):
            self._change(service, host=f"new.{service.host}")
        elif service.published and self._chance(0.3):
            self._change(service, published=service.published + 100)
        else:
            self._change(service, port=service.port + 1)

    def _switch_entries(self) -> None:
        """Give a service's port and route to another one, as in a blue/green release."""
        servers = [one for one in self._file.active if one.role == "server"]
        if not (old := next((one for one in servers if one.entries), None)) or old.is_host_port:
            return
        self._serial += 1
        spare = (one for one in servers if not (one.published or one.host) and one.replicas)
        if (new := next(spare, None)) is None:
            new = replace(old, name=f"green{self._serial}", renamed_from="", mounts=(), profile="")
            self._file = replace(self._file, services=(*self._file.services, new))
        self._change(new, published=old.published, host=old.host)
        self._change(old, published=0, host="")

    def _drop_service(self) -> None:
        if len(self._file.active) > 1 and sum(not one.profile for one in self._file.services) > 1:
            dropped = self._some_service()
            services = tuple(one for one in self._file.services if one != dropped)
            self._file = replace(self._file, services=services)

    def _toggle_profile(self) -> None:
        self._file = replace(self._file, profile="" if self._file.profile else "extra")

    def _change_replicas(self) -> None:
        if not (service := self._some_service()).is_host_port:
            self._change(service, replicas=self._rng.choice((0, 1, 2, 3)))

    def _constrain(self) -> None:
        self._change(self._some_service(), node=self._rng.choice(["", *self._nodes]))

    def _add_mount(self) -> None:
        service, mount = self._some_service(), _draw(self._rng, self._mounts)
        if all(one.target != mount.target for one in service.mounts):
            self._change(service, mounts=(*service.mounts, mount))

    # --- kinds of steps

    def _deploy(self, **settings) -> Step:
        flaws = [service.flaw for service in self._file.active if service.flaw]
        wait_s = max((OBSERVED_S.get(flaw, 45) for flaw in flaws), default=self._pause_s())
        wait_s += 30 * any(one.start_s > 30 for one in self._file.active)  # held requests time out
        wait_s += max(
            (one.start_s for one in self._file.active if not one.has_health_check), default=0
        )
        defaults = {"wait_s": wait_s, "has_plan": self._chance(0.4), "client": self._client}
        return Step("deploy", file=self._file, **(defaults | settings))

    def _release(self):
        self._new_code()
        yield self._deploy()

    def _bad_release(self):
        self._new_code()
        service = self._rng.choice(
            [one for one in self._file.active if one.role != "cron"] or [None]
        )
        if service is None:
            return
        flaw = _draw(self._rng, FLAWS) if service.role == "server" else "crash"
        self._change(service, flaw=flaw)
        yield self._deploy()
        if flaw == "dependency":
            yield Step("provide")
            yield self._deploy(wait_s=20)
        elif self._chance(0.2):
            yield self._deploy()
        elif self._chance(0.25):
            self._serial += 1
            self._change(service, release=self._serial)  # an attempted fix
            yield self._deploy()
        if self._chance(0.5):
            yield from self._roll_back(service)

    def _edit(self):
        self._correct()
        edits = {
            self._rename_service: 4,
            self._rename_volume: 2,
            self._change_port: 3,
            self._switch_entries: 2,
            self._drop_service: 2,
            self._toggle_profile: 4 if any(one.profile for one in self._file.services) else 0,
            self._change_replicas: 2,
            self._constrain: 2,
            self._add_mount: 2,
        }
        _draw(self._rng, edits)()
        if self._chance(0.25):  # the same release has a bug, which need not be in what was edited
            self._change(self._some_service(), flaw="crash")
        yield self._deploy()

    def _deploy_again(self):
        is_sdk = not self._client and self._chance(0.3)
        yield self._deploy(client="sdk", has_plan=False) if is_sdk else self._deploy()

    def _deploy_twice(self):
        for _ in range(self._rng.choice((1, 1, 2))):
            self._new_code()
            wait_s = self._rng.choice((1, 2, 6))
            yield self._deploy(in_background=True, has_plan=False, wait_s=wait_s)
        self._new_code()
        yield self._deploy(has_plan=False)

    def _roll_back(self, service: Service | None = None):
        if self._chance(0.4):
            yield Step("service-rollback", name=(service or self._some_service()).name, wait_s=30)
        else:
            yield Step("rollback", number=self._rng.choice((0, 0, 0, 1, 2)), wait_s=30)

    def _change_by_hand(self):
        service = self._some_service()
        if service.role == "cron":
            yield Step("suspend", name=service.name, wait_s=1)
        elif service.role == "server":
            yield Step("scale", name=service.name, number=self._rng.choice((0, 0, 2, 4)))
        if service.role == "server" and self._chance(0.5):
            yield Step("scale", name=service.name, number=service.replicas)
        else:
            yield self._deploy()

    def _stop_and_start(self):
        name = self._some_service().name if self._chance(0.3) else ""
        yield Step("stack-stop", name=name, client=self._client, wait_s=self._rng.choice((1, 80)))
        volume, node = self._main_volume()
        meanwhile = {
            (): 4,
            (Step("drain", node=node, wait_s=30), Step("activate", node="@drained")): 2,
            (Step("power-cut", node=node, number=90, wait_s=25),): 2,
            (Step("rollback", wait_s=20),): 1,
            (Step("backup", name=volume.name), Step("restore", name=volume.name)): 4
            * bool(volume.keep),
        }
        yield from _draw(self._rng, meanwhile)
        if self._chance(0.6):
            yield Step("stack-start", name=name, client=self._client, wait_s=80)
        else:
            yield from self._release() if self._chance(0.5) else [self._deploy()]

    def _deploy_one(self):
        self._correct()
        yield self._deploy(wait_s=45)
        self._serial += 1
        for service in self._file.services:
            self._change(service, release=self._serial)
        service = self._some_service()
        name = service.name
        if any(one.source and not one.read_only for one in service.mounts) and self._chance(0.4):
            name = f"{service.key}{self._serial}"
            self._change(service, name=name, renamed_from=service.key)
        yield self._deploy(name=name)
        yield from self._roll_back() if self._chance(0.5) else [self._deploy()]

    def _drain(self):
        node = self._busy_node()
        yield Step("drain", node=node, wait_s=self._rng.choice((2, 20, 30)))
        if self._chance(0.3):
            yield from self._release()
        if self._chance(0.8):
            yield Step("activate", node="@drained")

    def _outage(self):
        if self._chance(0.2):
            yield Step("kill", name=self._some_service().key)
        else:
            yield from self._outage_of(self._busy_node())

    def _outage_of(self, node: str, durations_s=(5, 30, 90)):
        kind = _draw(self._rng, OUTAGES)
        seconds = 0 if kind == "restart" else self._rng.choice(durations_s)
        if self._chance(0.25):
            yield Step(kind, node=node, number=seconds, in_background=True, wait_s=2)
            yield from self._roll_back() if self._chance(0.3) else self._release()
        else:
            yield Step(kind, node=node, number=seconds, wait_s=25)

    def _reboot_without_leader(self):
        """A node boots behind a partition or without quorum, after the swarm may have moved on."""
        volume, node = self._main_volume()
        off_s = self._rng.choice((20, 110, 110) if volume.standby else (20, 20, 45))
        yield Step("wait", wait_s=25)
        yield Step("power-cut", node=node, number=off_s, in_background=True, wait_s=0)
        is_partition = self._chance(0.5)
        if is_partition:
            yield Step("unplug", node="@cut", number=off_s + 40, in_background=True, wait_s=0)
        if off_s > 20:
            yield Step("wait", wait_s=off_s - 30)
            if volume.standby == "manual":
                yield Step("failover", name=volume.name, in_background=True, wait_s=10)
        if not is_partition:
            yield Step("power-cut", node="@managers", number=70, in_background=True, wait_s=0)
        yield Step("wait", wait_s=95 if is_partition else 65)

    def _lose_dependency(self):
        """A good release crashes during its first minutes, because another service is away."""
        servers = [one for one in self._file.active if one.role == "server"]
        if len(servers) < 2:
            yield from self._lose_pinned_dependency()
            return
        user, dependency = self._rng.sample(servers, 2)
        self._new_code()
        self._change(user, needs=dependency.name)
        yield self._deploy()
        kind = self._rng.choice(("power-cut", "unplug"))
        yield Step(kind, node=f"@{dependency.key}", number=self._rng.choice((30, 90)), wait_s=45)
        self._change(user, needs="")
        yield self._deploy()

    def _lose_pinned_dependency(self):
        """The dependency cannot move, and its user is on another node, so the crashes last."""
        self._correct()
        before = self._file
        added = (
            Service("broker", node=self._nodes[-1]),
            Service("consumer", node=self._nodes[0], needs="broker"),
        )
        self._file = replace(before, services=(*before.services, *added))
        yield self._deploy()
        kind = self._rng.choice(("power-cut", "unplug"))
        yield Step(kind, node=self._nodes[-1], number=90, wait_s=45)
        self._file = before
        yield self._deploy()

    def _chaos(self):
        yield Step("chaos", number=30, in_background=True, wait_s=3)
        for _ in range(2):
            yield from self._rng.choice((self._release, self._edit, self._drain, self._move))()
        yield Step("wait", wait_s=40)

    def _recreate(self):
        yield Step(self._rng.choice(("remove", "remove", "remove-volumes")), wait_s=15)
        yield Step("clean-default", wait_s=0)  # it must not reach what the stack has left
        self._correct()
        yield self._deploy()

    def _as_member(self):
        role = self._rng.choice(("view", "edit"))
        yield Step("invite", name=role, wait_s=0)
        if role == "edit":
            self._client = self._rng.choice(("", "member"))
            yield from self._add_other_stack()
            yield Step("intrude", wait_s=5)
        yield from self._release()

    def _move(self):
        if volumes := self._file.declared:
            yield Step("move", name=self._rng.choice(volumes).name, node=self._node())

    def _lose_node(self):
        if len(self._nodes) < 2:
            return
        volume, node = self._main_volume()
        if volume.keep and self._chance(0.8):
            yield Step("backup", name=volume.name, wait_s=self._rng.choice((2, 15)))
            yield from self._release() if self._chance(0.3) else ()
            yield from [Step("new-default", wait_s=0)] if self._chance(0.2) else ()
        yield Step("wait", wait_s=25)
        yield Step("lose", node=node, wait_s=80)
        if volume.standby == "manual":
            yield Step("failover", name=volume.name, wait_s=20)
        yield Step("demote", node="@lost", wait_s=10)
        yield Step("remove-node", node="@lost", wait_s=5)
        if volume.keep and not volume.standby:
            yield Step("restore", name=volume.name, wait_s=20)

    def _fail_data_node(self):
        volume, node = self._main_volume()
        yield Step("wait", wait_s=25)
        if self._chance(0.2):
            yield Step("failover", name=volume.name)
        else:
            yield from self._outage_of(node, (30, 90, 90))

    def _change_protection(self):
        volume, _ = self._main_volume()
        if volume.device or not self._file.declared:
            return
        self._correct()
        standby = volume.standby if self._chance(0.7) else self._protected(volume).standby
        volume = replace(volume, keep=self._rng.choice((0, 1, 50, 50)), standby=standby)
        self._change_volume(volume)
        yield self._deploy(wait_s=20)
        for _ in range(self._rng.randint(0, 3) if volume.keep else 0):
            yield Step("backup", name=volume.name, wait_s=2)
        if (volume.keep or volume.standby) and self._chance(0.3):
            yield Step("label", name=volume.name)
        yield from self._roll_back() if self._chance(0.6) else self._release()
        if volume.keep:
            yield Step("backup", name=volume.name)

    def _back_up_and_restore(self):
        volume, _ = self._main_volume()
        for _ in range(self._rng.randint(1, 3)):
            yield Step("backup", name=volume.name, wait_s=3)
        if self._chance(0.5):
            yield from self._release()
        yield Step("restore-copy" if self._chance(0.25) else "restore", name=volume.name, wait_s=20)
        if self._chance(0.5):
            yield self._deploy()

    def _add_bystanders(self):
        if self._chance(0.6):
            yield from self._add_other_stack()
        if self._chance(0.6):
            yield Step("apply", stack=self._rng.choice(("shop", "default")), wait_s=3)

    def _add_other_stack(self):
        """It may share a volume, or be a staging copy that got the same host by mistake."""
        hosts = [service.host for service in self._file.active if service.host]
        host = hosts[0] if hosts and self._chance(0.4) else "blog.example"
        is_sharing = Volume("data") in self._file.declared and self._chance(0.4)
        mounts = (Mount("/mnt/data", SHARED_VOLUME if is_sharing else "data"),)
        service = Service("web", has_health_check=True, published=9090, host=host, mounts=mounts)
        yield Step("deploy", OTHER_STACK, File((service,)), wait_s=5)
        if is_sharing and self._chance(0.5):
            yield from self._recreate()

    def _contest_host(self):
        """Another stack gets the same host. Then rename its service, or drop it and roll back."""
        self._correct()
        if (own := next((one for one in self._file.active if one.host), None)) is None:
            return
        yield Step("deploy", OTHER_STACK, File((Service("web", host=own.host),)), wait_s=12)
        if self._chance(0.5):
            self._change(own, name=f"{own.key}{self._serial + 1}", renamed_from=own.key)
            yield self._deploy()
        else:
            self._change(own, host=f"new.{own.host}")
            yield self._deploy()
            yield Step("rollback", wait_s=30)

    # --- choices

    def _chance(self, probability: float) -> bool:
        return self._rng.random() < probability

    def _pause_s(self) -> int:
        return self._rng.choice((0, 12, 12, 12, 20))

    def _some_service(self) -> Service:
        return self._rng.choice(self._file.active)

    def _node(self) -> str:
        return self._rng.choice(self._nodes)

    def _busy_node(self) -> str:
        return f"@{self._some_service().key}" if self._chance(0.8) else self._node()

    def _main_volume(self) -> tuple[Volume, str]:
        """Return the volume that is protected best, and the node of a service that mounts it."""
        volume = max(
            self._file.declared, key=lambda one: (one.standby, one.keep), default=Volume("data")
        )
        for service in self._file.active:
            if any(mount.source == volume.name for mount in service.mounts):
                return volume, f"@{service.key}"
        return volume, self._busy_node()
