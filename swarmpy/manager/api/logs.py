"""The Logs call: finds what a request names, and passes it to the broker that relays the lines."""

from collections.abc import Callable, Iterator

from swarmpy.core.container.logs.retention import log_owner, owner_row_id, selects, stack_log_owner
from swarmpy.core.model.pod import container_key
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.manager.api.lookup import caller_may, find_log_target
from swarmpy.manager.auth.rbac import namespace_of
from swarmpy.manager.brokers.logs import LogTarget, has_started
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.manager.storage.users import workload_name
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import LogsRequest, LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.objects_pb2 import CronJob, Service, Stack, Task
from swarmpy.pb.retained_logs_pb2 import LogOrigin, LogSelection
from swarmpy.store.view import View


class Logs:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def logs(self, request: LogsRequest, send: Send) -> None:
        """Stream the logs of a stack, service or task, including those of exited containers."""
        view = await self._ctx.read()
        options = _checked_options(request)
        if request.stack:
            selection = _select_in_stack(view, view.stacks.resolve(request.stack), request)
            target = _selected_target(selection)
            if notices := _unknown_names(view, selection):
                await send(LogsResponse(notices=notices))
        else:
            row = find_log_target(view, request)
            _check_container(row, options.container)
            selection = _select_row(view, row)
            if isinstance(row, Task):
                target = _task_target(row)
            elif request.retained or isinstance(row, CronJob):
                target = _selected_target(selection, row.id)
            else:
                target = _service_target(row)
        broker = self._leader_state().logs
        is_search = request.retained or options.grep or options.until_ms
        if is_search and not options.follow:
            retained = selection if request.retained else None
            await broker.searches.search(target.tasks(view), retained, options, send)
        else:
            await broker.logs(target, options, send)


def _checked_options(request: LogsRequest) -> LogOptions:
    options = LogOptions()
    options.CopyFrom(request.options)
    if not options.stdout and not options.stderr:
        options.stdout = options.stderr = True
    if options.grep:
        from swarmpy.core.container.logs.pattern import LogPattern  # noqa: PLC0415  rarely needed

        LogPattern(options.grep)
    if options.follow and (options.until_ms or (options.grep and options.tail > 0)):
        raise InvalidInput(
            "a followed log cannot have until_ms, or both grep and tail",
            remedy="read the earlier lines with a separate call",
        )
    return options


def _check_container(row: Service | Task | CronJob, name: str) -> None:
    if isinstance(row, Task):
        spec = row.spec
    else:
        spec = row.spec.job.task if isinstance(row, CronJob) else row.spec.task
    if container_key(spec, name) is None:
        raise NotFound.named("container", name)


def _select_in_stack(view: View, stack: Stack, request: LogsRequest) -> LogSelection:
    """The services need not exist, because a deployment may have dropped them."""
    prefix = f"{stack.name}_"
    names = [prefix + name.removeprefix(prefix) for name in request.services]
    return _select_names(view, stack_log_owner(stack), stack.name, names)


def _unknown_names(view: View, selection: LogSelection) -> list[str]:
    """Return a notice for each name that may be misspelled."""
    stack_id = owner_row_id(selection.owner_id)
    rows: list[Service | CronJob] = [
        *view.services.by("stack_id", stack_id),
        *view.cron_jobs.by("stack_id", stack_id),
    ]
    known = {row.spec.name for row in rows}
    return [
        f"the stack has no service {name!r} now, so only retained logs can have its lines"
        for name in selection.service_names
        if name not in known
    ]


def _select_row(view: View, row: Service | Task | CronJob) -> LogSelection:
    if isinstance(row, Task):
        service = view.services.find(row.service_id)
        owner_id = "" if service is None else _owner_of(view, service)
        return LogSelection(owner_id=owner_id, task_ids=[row.id])
    if isinstance(row, CronJob):
        owner_id = _owner_of(view, Service(stack_id=row.stack_id, cron_job_id=row.id))
    else:
        owner_id = _owner_of(view, row)
    return _select_names(view, owner_id, namespace_of(view, row), [row.spec.name])


def _select_names(view: View, owner_id: str, namespace: str, names: list[str]) -> LogSelection:
    """Cron runs and one-off tasks have their own names, which a role's list of names lacks."""
    to_read_all = AccessQuestion(verb="get", resource="pods/log", namespace=namespace)
    workloads = names if caller_may(view, to_read_all) else []
    return LogSelection(owner_id=owner_id, service_names=names, workloads=workloads)


def _owner_of(view: View, service: Service) -> str:
    return log_owner(service, view.stacks.find(service.stack_id))


def _selected_target(selection: LogSelection, row_id: str = "") -> LogTarget:
    """Return the tasks of a selection. It may grow while its owner and the row exist."""
    owner_row = owner_row_id(selection.owner_id)

    def services(view: View) -> Iterator[Service]:
        candidates = [
            *view.services.by("stack_id", owner_row),
            *view.services.by("cron_job_id", owner_row),
            *view.services.by("one_off", "yes"),
            *filter(None, [view.services.find(owner_row)]),
        ]
        for row in {row.id: row for row in candidates}.values():
            origin = LogOrigin(
                owner_id=_owner_of(view, row),
                service_name=row.spec.name,
                workload=workload_name(view, row),
            )
            if selects(selection, origin):
                yield row

    def may_grow(view: View) -> bool:
        if row_id:
            return row_id in view.services or row_id in view.cron_jobs
        stack = view.stacks.find(owner_row)
        return stack is not None and stack_log_owner(stack) == selection.owner_id

    return LogTarget(
        tasks=lambda view: [
            task for row in services(view) for task in view.tasks.by("service_id", row.id)
        ],
        may_grow=may_grow,
    )


def _service_target(service: Service) -> LogTarget:
    return LogTarget(
        tasks=lambda view: view.tasks.by("service_id", service.id),
        may_grow=lambda view: service.id in view.services,
    )


def _task_target(task: Task) -> LogTarget:
    def rows(view: View) -> list[Task]:
        return [row for row in [view.tasks.find(task.id)] if row is not None]

    return LogTarget(
        tasks=rows,
        may_grow=lambda view: any(not has_started(row) for row in rows(view)),
    )
