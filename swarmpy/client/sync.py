"""The blocking SDK client, which runs the async client on a private thread."""

import asyncio
import functools
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterator
from concurrent import futures
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Self

from swarmpy.client.client import Client

if TYPE_CHECKING:
    from swarmpy.security.node_identity import NodeIdentity


CANCEL_S = 5.0
"""How long to wait for an interrupted call to be cancelled."""


def _blocking[**P, R](
    call: Callable[Concatenate[Client, P], Coroutine[Any, Any, R]],
) -> Callable[Concatenate[SyncClient, P], R]:
    """Wrap an async method as a blocking method."""

    @functools.wraps(call)
    def method(self: SyncClient, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.run(call(self.client, *args, **kwargs))

    return method


def _blocking_iterator[**P, R](
    call: Callable[Concatenate[Client, P], AsyncGenerator[R]],
) -> Callable[Concatenate[SyncClient, P], Iterator[R]]:
    """Wrap an async generator method as a blocking iterator method."""

    @functools.wraps(call)
    def method(self: SyncClient, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[R]:
        items = call(self.client, *args, **kwargs)
        try:
            while True:
                try:
                    yield self.run(anext(items))
                except StopAsyncIteration:
                    return
        finally:
            # `close` ends every stream, and its loop may stop before it would run this call.
            if not self.closed:
                self.run(items.aclose())

    return method


class SyncClient:
    """Blocking version of `Client`, with the same methods. Async iterators become iterators.

    with SyncClient.connect() as client:
        for node in client.nodes().nodes:
            print(node.description.hostname)

    It is thread-safe. Close it after use, because it owns a thread and a connection.
    """

    def __init__(self) -> None:
        """Start the event loop thread. Use `connect` to get a usable client."""
        self._client: Client | None = None
        self._is_closing = False
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(
            target=self._loop.run_forever, name="swarmpy-client", daemon=True
        )
        self._thread.start()

    @classmethod
    def connect(
        cls,
        address: str | None = None,
        *,
        identity: NodeIdentity | Path | None = None,
        context: str | None = None,
    ) -> Self:
        """Connect to a swarm and return the client; see `Client.connect`."""
        client = cls()
        try:
            client._client = client.run(Client.connect(address, identity=identity, context=context))
        except BaseException:
            client.close()
            raise
        return client

    @property
    def closed(self) -> bool:
        return self._is_closing

    @property
    def client(self) -> Client:
        """The async client, which belongs to the private thread's event loop."""
        assert self._client is not None, "not connected; use SyncClient.connect()"
        return self._client

    def run[R](self, awaitable: Awaitable[R]) -> R:
        """Run `awaitable` on the client's thread and return its result.

        On Ctrl-C, it is cancelled before the KeyboardInterrupt propagates.
        """
        task: asyncio.Task[Any] | None = None

        async def awaited() -> R:
            nonlocal task
            task = asyncio.current_task()
            return await awaitable

        async def cancel() -> None:
            """The loop starts tasks in order, so `awaited` has begun if it was submitted at all."""
            if task is not None:
                task.cancel()
                await asyncio.wait([task])

        try:
            return self.submit(awaited()).result()
        except KeyboardInterrupt:  # it can arrive before `submit` has returned a future
            futures.wait([self.submit(cancel())], CANCEL_S)
            raise

    def submit[R](self, work: Coroutine[Any, Any, R]) -> futures.Future[R]:
        """Run `work` on the client's thread without waiting for it. `close` cancels it."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def close(self) -> None:
        """Cancel all calls in flight, close the connection and stop the thread. Idempotent."""
        if self._loop.is_closed():
            return
        self._is_closing = True
        self.run(self._shutdown())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _shutdown(self) -> None:
        if self._client is not None:
            await self._client.close()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        # This closes the nested generators of an open stream all at once. One that finds its
        # inner generator already closing raises an error, which asyncio would print.
        self._loop.set_exception_handler(lambda _loop, _context: None)
        await self._loop.shutdown_asyncgens()
        await self._loop.shutdown_default_executor()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    cluster = _blocking(Client.cluster)
    update_cluster = _blocking(Client.update_cluster)
    unlock_key = _blocking(Client.unlock_key)
    rotate_unlock_key = _blocking(Client.rotate_unlock_key)
    health = _blocking(Client.health)
    metric_history = _blocking(Client.metric_history)
    create_dashboard_link = _blocking(Client.create_dashboard_link)
    revoke_dashboard_ticket = _blocking(Client.revoke_dashboard_ticket)
    set_sso = _blocking(Client.set_sso)
    sso = _blocking(Client.sso)
    remove_sso = _blocking(Client.remove_sso)
    rotate_ca = _blocking(Client.rotate_ca)
    backup = _blocking(Client.backup)
    nodes = _blocking(Client.nodes)
    visible_nodes = _blocking(Client.visible_nodes)
    explain_network = _blocking(Client.explain_network)
    node = _blocking(Client.node)
    node_what_if = _blocking(Client.node_what_if)
    advance_reboot = _blocking(Client.advance_reboot)
    update_node = _blocking(Client.update_node)
    taint_node = _blocking(Client.taint_node)
    maintain_node = _blocking(Client.maintain_node)
    rebalance = _blocking(Client.rebalance)
    remove_node = _blocking(Client.remove_node)
    create_token = _blocking(Client.create_token)
    tokens = _blocking(Client.tokens)
    revoke_token = _blocking(Client.revoke_token)

    create_service = _blocking(Client.create_service)
    services = _blocking(Client.services)
    service = _blocking(Client.service)
    update_service = _blocking(Client.update_service)
    scale = _blocking(Client.scale)
    rollback = _blocking(Client.rollback)
    revisions = _blocking(Client.revisions)
    pause = _blocking(Client.pause)
    resume = _blocking(Client.resume)
    promote = _blocking(Client.promote)
    restart = _blocking(Client.restart)
    stop_services = _blocking(Client.stop_services)
    start_services = _blocking(Client.start_services)
    remove_service = _blocking(Client.remove_service)

    create_cron_job = _blocking(Client.create_cron_job)
    cron_jobs = _blocking(Client.cron_jobs)
    cron_job = _blocking(Client.cron_job)
    update_cron_job = _blocking(Client.update_cron_job)
    run_cron_job = _blocking(Client.run_cron_job)
    remove_cron_job = _blocking(Client.remove_cron_job)

    tasks = _blocking(Client.tasks)
    task = _blocking(Client.task)
    remove_task = _blocking(Client.remove_task)
    update_task = _blocking(Client.update_task)
    measure_tasks = _blocking(Client.measure_tasks)
    explain = _blocking(Client.explain)
    events = _blocking(Client.events)

    create_config = _blocking(Client.create_config)
    create_configs = _blocking(Client.create_configs)
    update_config = _blocking(Client.update_config)
    config = _blocking(Client.config)
    configs = _blocking(Client.configs)
    remove_config = _blocking(Client.remove_config)
    create_secret = _blocking(Client.create_secret)
    create_secrets = _blocking(Client.create_secrets)
    update_secret = _blocking(Client.update_secret)
    secret = _blocking(Client.secret)
    secrets = _blocking(Client.secrets)
    remove_secret = _blocking(Client.remove_secret)
    replace_service = _blocking(Client.replace_service)
    check_service = _blocking(Client.check_service)
    swap_service = _blocking(Client.swap_service)
    replace_node_spec = _blocking(Client.replace_node_spec)
    relabel_file = _blocking(Client.relabel_file)
    remove_and_prune = _blocking(Client.remove_and_prune)
    login_registry = _blocking(Client.login_registry)
    registries = _blocking(Client.registries)
    logout_registry = _blocking(Client.logout_registry)
    create_network = _blocking(Client.create_network)
    networks = _blocking(Client.networks)
    remove_network = _blocking(Client.remove_network)
    create_load_balancer = _blocking(Client.create_load_balancer)
    update_load_balancer = _blocking(Client.update_load_balancer)
    load_balancers = _blocking(Client.load_balancers)
    load_balancer = _blocking(Client.load_balancer)
    remove_load_balancer = _blocking(Client.remove_load_balancer)
    routes = _blocking(Client.routes)
    route = _blocking(Client.route)
    ingress = _blocking(Client.ingress)
    watch_ingress = _blocking_iterator(Client.watch_ingress)
    watch_ingress_clients = _blocking_iterator(Client.watch_ingress_clients)
    ingress_logs = _blocking_iterator(Client.ingress_logs)
    explain_url = _blocking(Client.explain_url)
    create_volume = _blocking(Client.create_volume)
    volumes = _blocking(Client.volumes)
    volume = _blocking(Client.volume)
    backup_volume = _blocking(Client.backup_volume)
    restore_volume = _blocking(Client.restore_volume)
    download_backup_output = _blocking(Client.download_backup_output)
    backup_files = _blocking(Client.backup_files)
    download_backup_file = _blocking(Client.download_backup_file)
    backup_stack = _blocking(Client.backup_stack)
    restore_points = _blocking(Client.restore_points)
    snapshot_volume = _blocking(Client.snapshot_volume)
    volume_snapshots = _blocking(Client.volume_snapshots)
    add_repository = _blocking(Client.add_repository)
    repositories = _blocking(Client.repositories)
    check_repository = _blocking(Client.check_repository)
    remove_repository = _blocking(Client.remove_repository)
    follow_stack = _blocking(Client.follow_stack)
    git_sources = _blocking(Client.git_sources)
    stack_variables = _blocking(Client.stack_variables)
    read_stack_variables = _blocking(Client.read_stack_variables)
    update_stack_variables = _blocking(Client.update_stack_variables)
    apply_stack_variables = _blocking(Client.apply_stack_variables)
    add_receiver = _blocking(Client.add_receiver)
    receivers = _blocking(Client.receivers)
    test_receiver = _blocking(Client.test_receiver)
    remove_receiver = _blocking(Client.remove_receiver)
    disk_usage = _blocking(Client.disk_usage)
    pools = _blocking(Client.pools)
    remove_pool = _blocking(Client.remove_pool)
    prune = _blocking(Client.prune)
    prune_diverged_copies = _blocking(Client.prune_diverged_copies)
    restore_snapshot = _blocking(Client.restore_snapshot)
    follow_volume_restore = _blocking_iterator(Client.follow_volume_restore)
    cancel_volume_restore = _blocking(Client.cancel_volume_restore)
    restore_stack = _blocking(Client.restore_stack)
    follow_stack_restore = _blocking_iterator(Client.follow_stack_restore)
    cancel_stack_restore = _blocking(Client.cancel_stack_restore)
    reattach_volume = _blocking(Client.reattach_volume)
    move_volume = _blocking(Client.move_volume)
    failover_volume = _blocking(Client.failover_volume)
    follow_volume_move = _blocking_iterator(Client.follow_volume_move)
    cancel_volume_move = _blocking(Client.cancel_volume_move)
    remove_volume = _blocking(Client.remove_volume)

    deploy_stack = _blocking(Client.deploy_stack)
    rollback_stack = _blocking(Client.rollback_stack)
    export_stack = _blocking(Client.export_stack)
    restart_services = _blocking(Client.restart_services)
    stack_logs = _blocking_iterator(Client.stack_logs)
    deploy = _blocking(Client.deploy)
    deploy_loaded = _blocking(Client.deploy_loaded)
    plan_stack = _blocking(Client.plan_stack)
    stack_revisions = _blocking(Client.stack_revisions)
    deployment_report = _blocking(Client.deployment_report)
    last_good_revision = _blocking(Client.last_good_revision)
    push_image = _blocking(Client.push_image)
    preview_push = _blocking(Client.preview_push)
    pushed_images = _blocking(Client.pushed_images)
    remove_pushed_image = _blocking(Client.remove_pushed_image)
    resolve_images = _blocking(Client.resolve_images)
    resolve_stack_images = _blocking(Client.resolve_stack_images)
    stacks = _blocking(Client.stacks)
    stack = _blocking(Client.stack)
    remove_stack = _blocking(Client.remove_stack)
    hand_over_data = _blocking(Client.hand_over_data)

    add_user = _blocking(Client.add_user)
    users = _blocking(Client.users)
    remove_user = _blocking(Client.remove_user)
    accept_invitation = _blocking(Client.accept_invitation)
    certify_account = _blocking(Client.certify_account)
    create_account_token = _blocking(Client.create_account_token)
    check_access = _blocking(Client.check_access)
    check_subject_access = _blocking(Client.check_subject_access)
    check_token = _blocking(Client.check_token)
    access_rules = _blocking(Client.access_rules)
    require_impersonation = _blocking(Client.require_impersonation)
    audit_entries = _blocking(Client.audit_entries)
    credentials = _blocking(Client.credentials)
    revoke_credential = _blocking(Client.revoke_credential)
    apply_objects = _blocking(Client.apply_objects)
    delete_objects = _blocking(Client.delete_objects)
    write_kubernetes_objects = _blocking(Client.write_kubernetes_objects)
    convert_kubernetes_objects = _blocking(Client.convert_kubernetes_objects)

    wait_gone = _blocking(Client.wait_gone)
    wait_outcome = _blocking(Client.wait_outcome)
    wait_done = _blocking(Client.wait_done)
    wait = _blocking_iterator(Client.wait)
    watch = _blocking_iterator(Client.watch)
    logs = _blocking_iterator(Client.logs)
    exec = _blocking_iterator(Client.exec)
    run_task = _blocking_iterator(Client.run_task)
    proxy = _blocking_iterator(Client.proxy)
    port_forward = _blocking_iterator(Client.port_forward)
