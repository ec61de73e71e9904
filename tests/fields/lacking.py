"""The fields that do not round-trip through each front end. `Sample.patterns` has the syntax."""


def names(text: str) -> list[str]:
    return text.split()


_FOR_KUBERNETES = names("""
    service_account service_account_files task:labels pod mounts(bind).sub_path configs.optional
    secrets.optional stdin_once expands run_as_non_root environment_order sidecar_position
    termination_message_path termination_message_from_log pod_fields configs.pod_field
    configs.follows_pod
""")
_ENGINE_OPTIONS = names("""
    host.uts host.user_namespace host.cgroup host.cgroup_parent host.runtime host.shm_bytes
    host.no_oom_kill host.cpu_shares host.cpus host.realtime_us host.realtime_period_us
    host.storage_options host.device_rules host.block_io host.annotations host.domain
    host.no_network host.umask
""")
"""Options of `docker run` that only Compose files can set."""
_SCHEDULING = names("""
    placement.strategy placement.preferences placement.affinity placement.anti_affinity
    placement.topology_spread never_preempts
""")
_HOOK_USERS = names("post_start.user post_start.privileged pre_stop.user pre_stop.privileged")
_NATIVE = names("""
    restart.max_delay_s environment_from.config.version environment_from.secret.version
    mounts.node_ids device_node_ids
""")
"""Only the SDK can set these."""

COMPOSE = (
    _FOR_KUBERNETES
    + _NATIVE
    + names("""
    force_update first:name first:limits first:reservations first:restart further:hostname
    further:host.no_network further:reservations.generic further:reservations.disk_bytes
""")
)

DOCKER_API = (
    _FOR_KUBERNETES
    + _ENGINE_OPTIONS
    + _SCHEDULING
    + _NATIVE
    + names("""
    further:* name reservations.disk_bytes placement.tolerations networks.address priority
    container_restart mounts(ephemeral) configs.key configs.version configs.on_change secrets.key
    secrets.version secrets.on_change startup_probe readiness_probe liveness_probe post_start
    pre_stop environment_from pull_policy devices device_requests host.privileged host.ipc
    first:restart host.pid no_args data mounts.selinux
""")
)

KUBERNETES = (
    _ENGINE_OPTIONS
    + _HOOK_USERS
    + _SCHEDULING
    + _NATIVE
    + names("""
    restart.condition restart.delay_s restart.max_attempts restart.window_s force_update
    placement.spread placement.max_replicas_per_node placement.platforms networks
    limits.pids reservations.generic reservations.disk_bytes
    service_account.tokens service_account_files pod.service_links pod.indexed pod.is_strict
    first:restart further:restart
    pod.pull_secrets.version first:labels further:labels expands no_entrypoint no_args
    mounts(tmpfs).type mounts.propagation mounts.no_copy mounts.tmpfs_mode mounts.create
    mounts.selinux mounts.tmpfs_options data pod_fields configs.pod_field configs.follows_pod
    mounts(ephemeral).sub_path configs.uid configs.gid configs.version configs.on_change
    configs.no_permissions secrets.uid secrets.gid secrets.version secrets.on_change
    secrets.no_permissions health_check stop_signal init log_driver log_options devices
    device_requests.device_ids device_requests.capabilities device_requests.options
    host.ulimits host.oom_score host.swap_bytes host.swappiness
    further:hostname further:extra_hosts further:dns further:host.sysctls further:host.groups
    further:host.ipc further:host.pid further:no_stop_grace init:stop_grace_s
""")
)
"""What the view of a native service does not show. Manifests can set some of these, such as
affinity, and a stored object is returned as it was written.
"""

CLI = (
    _FOR_KUBERNETES
    + _HOOK_USERS
    + _ENGINE_OPTIONS
    + _SCHEDULING
    + _NATIVE
    + names("""
    further:* name first:restart force_update placement.platforms placement.tolerations.stay_s
    mounts(ephemeral) mounts.create stdin_open host.privileged host.security_options host.ipc
    mounts.sub_path mounts.selinux
    host.pid device_requests.driver device_requests.device_ids device_requests.capabilities
    device_requests.options
    startup_probe.http_get.headers startup_probe.http_get.host
    readiness_probe.http_get.headers readiness_probe.http_get.host
    liveness_probe.http_get.headers liveness_probe.http_get.host
    post_start.http_get.headers post_start.http_get.host
    pre_stop.http_get.headers pre_stop.http_get.host
""")
)
