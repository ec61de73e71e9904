"""Changes a stack in one transaction: what there is, what is to become of it, and the writing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from swarmpy.core.container.images import NO_DIGESTS
from swarmpy.core.stack.images import with_digests
from swarmpy.core.stack.objects import KINDS, RulePlan
from swarmpy.core.stack.plan import Leaves, Present, StackPlan, all_leave, plan
from swarmpy.errors import InUse
from swarmpy.manager.api import cron_jobs
from swarmpy.manager.api.concerned import concerned
from swarmpy.manager.api.file_versions import move_followers
from swarmpy.manager.api.ports import refuse_taken_ports
from swarmpy.manager.api.service_rows import begin, set_spec
from swarmpy.manager.api.volumes import let_go_of_stack
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.apply_actions import perform
from swarmpy.manager.queries.revisions import remembered
from swarmpy.manager.queries.revisions_revisions import record
from swarmpy.manager.queries.route_status import refuse_bad_certificates
from swarmpy.pb.objects_pb2 import Network, Stack
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

NAME_LABEL = "kubernetes.io/metadata.name"
"""Every stack has it, with its name: network policies of Kubernetes select namespaces by it."""


@dataclass(frozen=True, slots=True)
class StackChanges:
    """One transaction, and why it is made."""

    seat: Seat
    tx: Editor
    reason: str = ""
    """Remembered with the revision of each service that changes."""
    made: list[Network] = field(default_factory=list)
    """Networks of no stack that the transaction makes."""

    def share(self, spec: NetworkSpec) -> None:
        """Make a network of no stack, unless there is one of its name."""
        if not self.tx.view.networks.by("name", spec.name):
            row = Network(id=self.seat.ids.new_id(), spec=spec)
            self.made.append(self.tx.networks.create(row))

    def begin(self, name: str) -> Stack:
        """Return the stack of a name, made if there is none. Raises InUse while it is removed."""
        named = self.tx.view.stacks.by("name", name)
        if not named:
            row = Stack(id=self.seat.ids.new_id(), name=name, labels={NAME_LABEL: name})
            return self.tx.stacks.create(row)
        if named[0].removing:
            raise InUse(
                f"stack {name!r} is still being removed",
                remedy=f"deploy again when it is gone: swarmpy stack ps {name}",
            )
        return named[0]

    def change(
        self,
        spec: StackSpec,
        stack_id: str,
        leaves: Leaves = all_leave,
        digests: Mapping[str, str] = NO_DIGESTS,
    ) -> StackPlan:
        """Write what makes the stack as `spec` says; return what that is. Raises as `plan`.

        `digests` maps images to the digests that the services are to run.
        """
        refuse_bad_certificates(self.tx.view, spec, self.seat.clock.now())
        planned = self._plan(spec, stack_id, leaves)
        _refuse_ports(self.tx.view, planned)
        tasks_of = partial(self.tx.view.tasks.by, "service_id")
        planned = with_digests(planned, self.tx.view.services, tasks_of, digests)
        _write(self.seat, self.tx, planned, stack_id, self.reason, digests)
        move_followers(self.seat, self.tx, [*planned.create_configs, *planned.create_secrets])
        return planned

    def end(self, stack: Stack, *, volumes: bool) -> None:
        """Let all that is in a stack end; then it goes, its data only with `volumes`.

        What others use of it is refused before anything ends.
        """
        planned = self._plan(StackSpec(name=stack.name), stack.id, all_leave)
        with self.tx.stacks.edit(stack.id) as edited:
            edited.removing = True
        _let_end(self.tx, planned)
        if volumes:
            let_go_of_stack(self.tx, stack.id)

    def _plan(self, spec: StackSpec, stack_id: str, leaves: Leaves) -> StackPlan:
        present = _present(self.tx.view, spec, stack_id, self.made)
        return plan(spec, stack_id, present, self.seat.ids.new_id, leaves)


def _let_end(tx: Editor, planned: StackPlan) -> None:
    """Have the services and cron jobs that leave end first; they go when nothing of them runs."""
    for service_id in planned.remove_services:
        with tx.services.edit(service_id) as service:
            service.removing = True
    for cron_job_id in planned.remove_cron_jobs:
        with tx.cron_jobs.edit(cron_job_id) as cron_job:
            cron_job.removing = True


def _present(view: View, spec: StackSpec, stack_id: str, made: Sequence[Network] = ()) -> Present:
    """Return what the swarm holds that a plan for this stack must know."""
    configs = [config.name for config in spec.configs]
    secrets = [secret.name for secret in spec.secrets]
    specs = [*spec.services, *(cron_job.job for cron_job in spec.cron_jobs)]
    return Present(
        services=list(view.services),
        cron_jobs=list(view.cron_jobs),
        networks=[*view.networks, *made],
        nodes=list(view.nodes),
        volumes=[row for row in view.volumes if not row.removing],
        stacks=view.stacks,
        configs=concerned(view.configs, configs, specs, stack_id),
        secrets=concerned(view.secrets, secrets, specs, stack_id),
        tasks=view.tasks,
        revisions=view.revisions,
        rules={table: list(view.table(table)) for table in KINDS},
        remembered=remembered(view, stack_id),
    )


def _write(
    seat: Seat,
    tx: Editor,
    planned: StackPlan,
    stack_id: str,
    reason: str,
    digests: Mapping[str, str],
) -> None:
    for network in planned.create_networks:
        tx.networks.create(network)
    for network_id, network_spec in planned.update_networks:
        with tx.networks.edit(network_id) as edited:
            edited.spec.CopyFrom(network_spec)
    _write_volumes(tx, planned, stack_id)
    for config in planned.create_configs:
        tx.configs.create(config)
    for secret in planned.create_secrets:
        tx.secrets.create(secret)
    for service in planned.create_services:
        record(tx, tx.services.create(begin(service, digests)), reason or "created", seat.ids)
    for service_id, service_spec in planned.update_services:
        with tx.services.edit(service_id) as updated:
            set_spec(updated, service_spec, tx.view.tasks.by("service_id", service_id), digests)
            record(tx, updated, reason or "deployed", seat.ids)
    for cron_job in planned.create_cron_jobs:
        tx.cron_jobs.create(cron_jobs.begin(cron_job, seat.now_ms))
    for cron_job_id, cron_job_spec in planned.update_cron_jobs:
        with tx.cron_jobs.edit(cron_job_id) as changed:
            cron_jobs.set_spec(changed, cron_job_spec, seat.now_ms)
    _write_rules(tx, planned.rules)
    _let_end(tx, planned)
    perform(tx, planned.delete, seat.ids, seat.now_ms)


def _write_volumes(tx: Editor, planned: StackPlan, stack_id: str) -> None:
    for volume in planned.create_volumes:
        tx.volumes.create(volume)
    for volume_id, spec in planned.update_volumes:
        left_by = tx.view.volumes.get(volume_id).stack_id
        with tx.volumes.edit(volume_id) as volume:
            volume.spec.CopyFrom(spec)
        for row in tx.view.volumes.by("stack_id", left_by):
            with tx.volumes.edit(row.id) as taken:
                taken.stack_id = stack_id


def _write_rules(tx: Editor, planned: RulePlan) -> None:
    for table, row in planned.create:
        tx.table(table).create(row)
    for table, row_id, spec in planned.update:
        with tx.table(table).edit(row_id) as row:
            row.spec.CopyFrom(spec)


def _refuse_ports(view: View, planned: StackPlan) -> None:
    """Raise InUse when a service outside of this deployment has one of its ports."""
    updated = {service_id for service_id, _ in planned.update_services}
    passed_over = updated | set(planned.remove_services)
    specs = [service.spec for service in planned.create_services]
    specs.extend(spec for _, spec in planned.update_services)
    for spec in specs:
        refuse_taken_ports(spec, view.services, passed_over)
