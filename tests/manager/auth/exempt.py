"""The fields that accounts can write and that need no rule in rules.py, each with the reason.

A new field must be added here or get a rule: tests/manager/auth/test_field_rules.py walks the
protobuf descriptors and fails otherwise.
"""

from collections.abc import Mapping

ADMINISTRATORS_ONLY = frozenset(
    {
        "ApplyObjectsRequest.roles",
        "ApplyObjectsRequest.role_bindings",
        "StackSpec.roles",
        "StackSpec.role_bindings",
    }
)
"""manager/auth/rbac.py denies these to other accounts, so their messages are not listed."""

POD_SECURITY = "Reaches the node. Checked by the Pod Security Standards (core/auth)."
PLAIN = "Names nothing: a plain value, or a message whose own fields are listed."
"""Not a reason for a value that reaches the node: see tests/manager/auth/test_host_fields.py."""

EXEMPT: Mapping[str, Mapping[str, str]] = {
    "Checked in manager/kubernetes/; what is derived from it is admitted like a direct write.": {
        "WriteKubernetesObjectsRequest": "writes dry_run reason native_deletes",
        "KubernetesWrite": "group kind namespace name json version subresource delete orphan "
        "orphan_workload lenient api_version replicas_path",
        "UpdateTaskRequest": "task version metadata dry_run",
        "PodMetadata": "labels annotations",
        "MapChanges": "set removed",
        "ConvertKubernetesObjectsRequest": "kind api_version objects",
    },
    "Checked in manager/api/access/users.py, which grants nothing that the caller lacks.": {
        "AddUserRequest": "name namespace role invitation_ttl_s credential_ttl_s pod_security "
        "addresses",
        "RemoveUserRequest": "name namespace",
    },
    "Checked in gitops/; each commit is admitted like a direct write of this account.": {
        "FollowStackRequest": "stack action spec secrets approve allow_build take_over "
        "unset_variables spec_fields",
        "GitSourceSpec": "url branch tag paths profiles interval_s watch_images "
        "skip_pre_releases build",
        "GitSecrets": "token username ssh_key host_keys variables sops_key files",
    },
    "Only stored; each deployment that uses them is admitted.": {
        "UpdateStackVariablesRequest": "stack values remove",
    },
    "Copied into the service of a one-off task, which is admitted like a direct write.": {
        "RunTaskRequest": "argv tty stdin environment user working_dir entrypoint",
    },
    "Checked for the call as a whole, in manager/auth/rbac.py: the objects that it acts on.": {
        "LoginRegistryRequest": "namespace",
        "LogoutRegistryRequest": "namespace",
        "PushImageStart": "namespace",
        "RemovePushedImageRequest": "namespace",
        "ApplyObjectsRequest": "stacks declared networks care unsized",
        "DeleteObjectsRequest": "objects",
        "DeployStackRequest": "spec revision as_stored keep_content",
        "RemoveStackRequest": "stack volumes",
        "CreateServiceRequest": "spec",
        "CreateCronJobRequest": "spec",
        "UpdateCronJobRequest": "cron_job spec",
        "CreateConfigRequest": "spec in_stack",
        "BatchCreateConfigsRequest": "specs",
        "UpdateConfigRequest": "spec",
        "CreateSecretRequest": "spec in_stack",
        "BatchCreateSecretsRequest": "specs",
        "UpdateSecretRequest": "spec",
        "CreateNetworkRequest": "spec",
        "RemoveNetworkRequest": "network",
        "CreateLoadBalancerRequest": "spec",
        "UpdateLoadBalancerRequest": "spec",
        "CreateVolumeRequest": "spec",
        "RemoveVolumeRequest": "volume force",
        "PruneDivergedCopiesRequest": "volume",
        "MeasureTasksRequest": "task_ids",
        "ObjectName": "kind name",
        "UpdateServiceRequest": "service",
        "ScaleServiceRequest": "service",
        "RollbackServiceRequest": "service revision",
        "PauseServiceRequest": "service",
        "SetStoppedRequest": "stack services stopped",
        "ResumeServiceRequest": "service",
        "PromoteServiceRequest": "service",
        "RestartServiceRequest": "service",
        "RemoveServiceRequest": "service volumes",
        "RemoveCronJobRequest": "cron_job",
        "RunCronJobRequest": "cron_job",
        "RemoveTaskRequest": "task",
        "RemoveConfigRequest": "config",
        "RemoveSecretRequest": "secret",
        "RemoveLoadBalancerRequest": "load_balancer",
        "BackupVolumeRequest": "volume live",
        "RestoreSnapshotRequest": "volume repository snapshot_id not_after_ms into force",
        "CancelVolumeRestoreRequest": "volume",
        "DownloadBackupOutputRequest": "volume repository snapshot_id not_after_ms files",
        "VolumeFileQuery": "path list",
        "BackupStackRequest": "stack",
        "RestoreStackRequest": "stack point_id not_after_ms source data_only allow_incomplete "
        "force dry_run no_backup base_revision",
        "CancelStackRestoreRequest": "stack",
        "SnapshotVolumeRequest": "volume repository",
        "RestoreVolumeFrame": "volume force data end cancel",
        "ExecRequest": "task_id container",
        "RunTaskRequest": "target container",
        "PortForwardFrame": "task port",
        "ProxyRequest": "namespace is_service name port method path",
        "ProxyHeader": "name value",
        "ReattachVolumeRequest": "volume",
        "ServiceCare": "stack",
        "ServiceSpec": "kind",
    },
    "Checked for the call as a whole: it needs `create` on the account's token subresource.": {
        "CreateAccountTokenRequest": "namespace account audiences ttl_s dry_run",
    },
    "A random name that only a client with access to the node's engine can have created.": {
        "ImageOffer": "engine_tag",
    },
    "Checked in manager/auth/rbac.py and manager/storage/backups/coverage.py.": {
        "StackSpec": "backup",
        "StackBackup": "policy paths exclude before_deploy",
    },
    "A signed credential, which the handler verifies.": {
        "CreateDashboardLinkRequest": "token",
        "RevokeDashboardTicketRequest": "ticket",
    },
    "Checked for the call as a whole, or in prune_stack, which does nothing for accounts.": {
        "RelabelFileRequest": "config secret version labels expected_data",
        "RemoveServiceRequest": "prune_stack release_name",
        "RemoveConfigRequest": "prune_stack",
        "RemoveSecretRequest": "prune_stack",
        "RemoveNetworkRequest": "prune_stack",
        "UpdateServiceRequest": "always_keep_previous dry_run",
        "RollbackServiceRequest": "swap version",
    },
    "Only returned by the Docker API. Whatever is written back through it is checked again.": {
        "ServiceSpec": "docker",
        "NetworkSpec": "docker",
        "DockerSpec": "format json",
    },
    "Decides only how a task gets the tokens of its own service account, which has a rule.": {
        "ContainerSpec": "service_account_files",
        "ServiceAccountUse": "automount tokens",
        "TokenOptions": "audience lifetime_s",
        "AccountSpec": "no_automount",
    },
    "Checked on the namespace object, in admission.py and pod_security.py.": {
        "StackSpec": "name labels",
    },
    "Becomes a secret or a host path in the stack, which is admitted like a direct write.": {
        "DeployStackRequest": "bind_sources",
        "BindSource": "path name create content error compose_file repository_path create_if_new "
        "is_directory has_writer",
        "ProjectFiles": "excluded has_cache",
        "FileTree": "entries kinds",
        "FileTreeEntry": "path directory mode uid gid data",
    },
    "Changes only the label of a host path that the task may mount.": {"Mount": "selinux"},
    "Checked against the restricted standard, in manager/api/streams.py and by the node.": {
        "ExecRequest": "user",
    },
    POD_SECURITY: {
        "ContainerSpec": "user cap_add cap_drop devices log_driver run_as_non_root",
        "Mount": "propagation create sub_path",
        "HostOptions": (
            "privileged security_options sysctls ipc pid uts user_namespace cgroup cgroup_parent "
            "device_rules annotations"
        ),
        "Hook": "user privileged",
        "HttpAction": "host",
        "NetworkSpec": "driver",
        "VolumeSpec": "driver options",
    },
    "Applies only inside the container's own namespaces, or only limits the container.": {
        "ContainerSpec": "init read_only",
        "HostOptions": "groups no_network realtime_period_us swappiness umask",
        "Ulimit": "soft",
        "DeviceRate": "path rate",
        "Mount": "target read_only no_copy tmpfs_mode tmpfs_options",
        "FileReference": "target",
        "Resources": "pids",
    },
    "Counts toward the namespace's quotas: as CPU, as the container's memory, or as pools.": {
        "Resources": "nano_cpus memory_bytes",
        "HostOptions": "shm_bytes",
        "Mount": "tmpfs_bytes in_memory",
        "StandbyPolicy": "pool_bytes",
    },
    "Uses disk, swap, or spare CPU and I/O time, which no quota limits for any container.": {
        "ContainerSpec": "log_options",
        "HostOptions": "storage_options swap_bytes cpu_shares",
        "BlockIo": "weight",
        "Resources": "disk_bytes",
    },
    "Selects a driver for a request without one. Engines offer only their GPU drivers for that.": {
        "DeviceRequest": "count capabilities options",
    },
    "The node lets a task run a cached image only if no other namespace's login was needed.": {
        "ContainerSpec": "pull_policy",
        "DeployStackRequest": "image_digests",
        "UpdateServiceRequest": "image_digests",
    },
    "A port or URL path of the object's own tasks, or a free port that the allocator selects.": {
        "PortConfig": "target",
        "BalancedPort": "target publish",
        "ExecRequest": "port",
        "GrpcAction": "port",
        "HttpAction": "port path",
        "TcpAction": "port",
        "PolicyPort": "port last_port",
        "LoadBalancerSpec": "client_address",
    },
    "Applies only to requests for the route's hosts, which have a rule.": {
        "HttpMatch": "path path_match",
        "RouteSpec": "preserve_path maintenance_page trusted_headers",
        "RouteBackend": "tls",
        "BackendTls": "ca_pem server_name",
        "Redirect": "port",
        "ForwardAuth": "sign_in_url",
    },
    "Names nodes or their resources, which belong to no namespace and are open to all.": {
        "Placement": "constraints spread",
        "ContainerSpec": "device_node_ids",
        "Mount": "node_ids",
        "ReattachVolumeRequest": "node",
        "BackupVolumeRequest": "node",
        "RestoreVolumeFrame": "node",
        "RestoreSnapshotRequest": "node",
        "NodePreference": "constraint",
        "Toleration": "key operator value effect",
        "TopologySpread": "topology_key",
        "TaskAffinity": "topology_key",
        "TaskSpec": "priority",
        "Resources": "generic",
        "HostOptions": "cpus",
    },
    "Selects or names only within the object's own namespace.": {
        "LoginRegistryRequest": "registry username password skip_verify",
        "LogoutRegistryRequest": "registry",
        "ImageOffer": "config summary",
        "ImageSummary": "content_id layers",
        "PushImageStart": "name",
        "RemovePushedImageRequest": "name",
        "ServiceCare": "service tasks",
        "NetworkPolicySpec": "tasks",
        "LabelSelector": "labels requirements",
        "LabelRequirement": "key operator values",
        "TaskWeight": "label value",
        "BalancedPort": "target_name",
        "RouteBackend": "port port_name fallback_port",
    },
    "Selects in any namespace, as in Kubernetes, and gives no access to what it selects.": {
        "PolicyPeer": "tasks stacks subnet except",
        "PolicyPort": "name",
        "TaskAffinity": "labels",
    },
    "Changes only what the object's own names or containers resolve to.": {
        "ContainerSpec": "extra_hosts",
        "DnsOptions": "servers search options",
        "HostOptions": "domain",
        "PodOptions": "subdomain hostname_is_fqdn is_strict",
        "StackSpec": "inactive_names",
        "LoadBalancerSpec": "external_name",
        "Redirect": "regex replacement",
    },
    "Managers do not act on it. Clients turn Traefik labels into routes, which have rules.": {
        "ServiceSpec": "annotations",
        "LoadBalancerSpec": "labels annotations",
        "StackSpec": "fail_on source built_images colocate pausing share_paths_with silence "
        "resolve_image entry_points",
        "CronJobSpec": "labels",
        "RouteSpec": "labels",
        "NetworkPolicySpec": "labels",
        "AccountSpec": "labels",
    },
    "Lets the caller take a risk with what it may change in any case.": {
        **dict.fromkeys(
            (
                "AddUserRequest",
                "ApplyObjectsRequest",
                "CreateLoadBalancerRequest",
                "CreateServiceRequest",
                "DeleteObjectsRequest",
                "DeployStackRequest",
                "RemoveStackRequest",
                "RestartServiceRequest",
                "RollbackServiceRequest",
                "ScaleServiceRequest",
                "StackSpec",
                "UpdateConfigRequest",
                "UpdateSecretRequest",
                "UpdateServiceRequest",
                "UpdateStackVariablesRequest",
                "WriteKubernetesObjectsRequest",
            ),
            "accept",
        ),
        "Finding": "code severity objects facts message remedy verbose place",
    },
    "A client makes a deployment of it, which is checked as its author, whom the leader sets.": {
        "StackInputs": "profiles local_variables derived_variables directories env_files files "
        "binds author set_variables",
        "EnvFile": "names is_default is_missing path",
        "KubernetesAuthor": "user groups",
    },
    PLAIN: {
        "ImageOffer": "layer_sizes offers_layers",
        "ImageSummary": "platform size_bytes",
        "LayerChunk": "data last",
        "PushImageRequest": "start chunk",
        "PushImageStart": "offer built",
        "RemovePushedImageRequest": "force",
        "ApplyObjectsRequest": "mode reason dry_run",
        "AutoscaleConfig": (
            "min_replicas max_replicas cpu_ratio memory_ratio tolerance scale_down_window_s "
            "scale_up_window_s"
        ),
        "BackendPolicy": (
            "balancing sticky_cookie version max_in_flight timeout_s max_body_bytes health_check "
            "send_proxy_protocol"
        ),
        "BackupPolicy": "schedule time_zone keep pause_limit_s command",
        "BackupRetention": "last hourly daily weekly monthly yearly",
        "BalancedPort": "name",
        "BasicAuth": "users realm keep_header",
        "BlockIo": "weights read_bytes write_bytes read_operations write_operations",
        "Budget": "count ratio",
        "ConfigSpec": "data entries template",
        "ContainerSpec": (
            "name command args environment working_dir mounts health_check stop_signal "
            "stop_grace_s tty startup_probe readiness_probe liveness_probe "
            "post_start pre_stop limits reservations environment_from device_requests "
            "stdin_open host dns stdin_once expands no_entrypoint no_args no_stop_grace "
            "environment_order sidecar_position data termination_message_path "
            "termination_message_from_log pod_fields restart"
        ),
        "CronJobSpec": (
            "schedule time_zone concurrency_policy starting_deadline_s suspend successful_history "
            "failed_history job resume may_wait_for_data"
        ),
        "DeleteObjectsRequest": "dry_run",
        "DeploymentOrigin": "repository path commit has_changes compose_files env_files user "
        "profiles changes unread_files",
        "CommitChanges": "tree samples",
        "ChangeSample": "base line_hashes",
        "DeployStackRequest": "origin inputs applies_variables base_revision overrides_fail_on "
        "kept_images "
        "reason check_index dry_run backup_first refuse_emptied_secrets "
        "remove_now take_over waiting_since_ms services reads_outcome reads_findings fail_on "
        "ignore_stored keepable_images knows_stack_variables rollback_on_failure",
        "UpdateSecretRequest": "refuse_emptied_secrets",
        "CreateServiceRequest": "dry_run",
        "UpdateCronJobRequest": "version",
        "UpdateLoadBalancerRequest": "version",
        "Dependency": "condition optional restart",
        "ContainerDependency": "container awaited condition optional",
        "DisruptionBudget": "max_unavailable min_available",
        "EndpointSpec": "loopback_ports ports drain_s mode drain_timeout_s hold_s",
        "EnvironmentSource": "variable optional prefix",
        "ExecAction": "command",
        "ExecClientFrame": "start input",
        "ExecInput": "stdin end size",
        "TerminalSize": "columns rows",
        "ExecRequest": "id argv tty stdin size environment working_dir",
        "RunTaskFrame": "start input",
        "FileReference": "uid gid mode key on_change optional no_permissions pod_field follows_pod",
        "GrpcAction": "service",
        "HeaderChange": "request response",
        "HeaderMatch": "name value regex",
        "HealthCheck": "test interval_s timeout_s retries start_period_s start_interval_s",
        "Hook": "exec http_get",
        "HostOptions": "ulimits block_io",
        "Compression": "included_types excluded_types min_bytes",
        "ForwardAuth": "response_headers response_headers_regex request_headers response_cookies",
        "HttpAction": "tls headers",
        "HttpFilter": (
            "strip_prefix add_prefix replace_prefix redirect headers basic_auth rate_limit "
            "ip_allow_list rewrite_path forward_auth"
        ),
        "HttpMatch": "methods headers clients unless scheme",
        "IpAllowList": "ranges",
        "PathRewrite": "regex replacement",
        "JobLimits": "backoff_limit active_deadline_s ttl_after_finish_s",
        "LoadBalancerSpec": "ports networks mode affinity_s unready weights",
        "NetworkPolicySpec": "limits_ingress limits_egress ingress egress",
        "NetworkSpec": "internal attachable encrypted mtu_bytes ipv6 gateway",
        "NodePreference": "weight",
        "Placement": (
            "max_replicas_per_node platforms tolerations strategy preferences affinity "
            "anti_affinity topology_spread"
        ),
        "Platform": "os architecture",
        "PodOptions": (
            "fs_group fs_group_on_root_mismatch service_links active_deadline_s indexed"
        ),
        "PolicyPort": "protocol",
        "PolicyRule": "peers ports",
        "PortConfig": "name proxy_protocol snat",
        "Probe": (
            "exec http_get tcp_socket grpc initial_delay_s period_s timeout_s success_threshold "
            "failure_threshold grace_s"
        ),
        "RateLimit": "average period_s burst",
        "Redirect": "scheme permanent",
        "ReplicatedJobMode": "completions parallelism",
        "ReplicatedMode": "replicas",
        "RestartPolicy": "condition delay_s max_attempts window_s max_delay_s",
        "RouteBackend": "weight mirror_percent",
        "RouteSpec": "filters backends tls policy compress cors",
        "Cors": "origins headers",
        "RouteTls": "redirect hsts_s",
        "PortForwardFrame": "data eof",
        "ProxyRequest": "tls headers body",
        "RemoveTaskRequest": "stop_grace_s",
        "ScaleServiceRequest": "replicas",
        "SecretSpec": "data entries template",
        "ServiceCare": "autoscale disruption",
        "ServiceSpec": (
            "replicated global replicated_job global_job stateful bare task update rollback "
            "endpoint job revisions_kept autoscale depends_on disruption no_resolve_image "
            "replace_unhealthy container_dependencies engine_names wait_for_node_s"
            " no_container_reuse may_be_script"
        ),
        "UnhealthyPolicy": "wait_s never immediately",
        "StackSpec": (
            "services configs secrets cron_jobs volumes load_balancers routes network_policies "
            "accounts networks"
        ),
        "StatefulMode": "replicas parallel partition first_ordinal",
        "TaskAffinity": "weight",
        "TaskSpec": (
            "containers reservations limits restart placement networks force_update "
            "never_preempts init_containers container_restart pod"
        ),
        "CanaryConfig": "percent duration_s",
        "TaskWeight": "weight",
        "Toleration": "stay_s",
        "TopologySpread": "max_skew schedule_anyway",
        "UpdateConfig": (
            "parallelism delay_s monitor_s max_failure_ratio failure_action order max_surge "
            "max_unavailable progress_deadline_s canary on_delete ignore_responses"
        ),
        "UpdateServiceRequest": "version spec reason",
        "VolumeSpec": "scope per_node when_deleted when_scaled backup standby",
        "StandbyPolicy": "interval_s failover failover_after_s max_age_s",
    },
}
"""Reason -> message -> its fields, separated by spaces."""
