"""The reasons of the problems and notes of `status`, and how they relate to each other."""

from typing import Final, NamedTuple


class Reason(NamedTuple):
    code: str
    severity: str = ""
    """For the manual, like `meaning`. The check that finds a problem sets its actual severity."""
    meaning: str = ""
    stage_of: str = ""
    """Notifications treat it and that reason as one problem."""
    is_finished: bool = False
    """It is sent at once: the failure has happened, whether or not the next attempt succeeds."""
    fails_node: bool = False
    """It explains the problems of the node's tasks and volumes."""
    needs_volume_node: bool = False
    """A failure of the volume's node explains it."""
    is_lateness: bool = False
    """It is not reported for a while after a step of the leader's clock."""


def reason_of(code: str) -> Reason:
    """Return a catalogue entry. A reason from a newer node has no special property."""
    return REASONS.get(code) or Reason(code)


REASONS: Final = {one.code: one for one in (
    Reason("NoLeader", "critical", "The managers have no leader. Only `swarmpy status` and "
        "notifications report it."),
    Reason("QuorumAtRisk", "critical", "A manager is unreachable, and the loss of another would "
        "lose quorum."),
    Reason("ManagerUnreachable", "warning", "A manager is unreachable.", stage_of="QuorumAtRisk"),
    Reason("NodeDown", "critical", "A node is down. Drained nodes are not reported.",
        fails_node=True),
    Reason("RebootOverdue", "warning", "A [planned reboot](../operations/nodes.md#reboot-hosts) "
        "was interrupted, or has not finished in time."),
    Reason("Rebooting", "note", "A node's planned reboot is in progress."),
    Reason("NodeIncompatible", "critical", "A node was [refused for its "
        "version](../operations/upgrades.md#incompatible-nodes).", fails_node=True),
    Reason("NodesUnconfirmed", "warning", "Nodes have not connected 8 s after an election; "
        "`status` waits that long for them. It is neither a notification nor a metric."),
    Reason("EngineUnavailable", "critical", "A node's container engine does not respond.",
        fails_node=True),
    Reason("EngineError", "warning", "A node's container engine responds, but a call to it has "
        "failed with the same error at least three times, over 10 s or more. Or a disk or engine "
        "fault keeps a task's health check from running."),
    Reason("ForeignWriter", "warning", "A container that is not a task has a writable mount of "
        "data that a running task writes, for example after `docker compose up`."),
    Reason("ContainerCopy", "warning", "Another tool runs a copy of a task's container."),
    Reason("ContainerNameTaken", "warning", "A task's container runs without its "
        "`container_name`, usually because another container on its node has that name."),
    Reason("PathBroken", "critical", "Traffic between the named nodes fails because of a closed "
        "port, the path MTU, a routing rule or a sysctl. See [broken "
        "paths](../operations/troubleshooting.md#broken-paths)."),
    Reason("VirtualIpUnreachable", "critical", "A node's containers reach a service's tasks on "
        "other nodes directly, but not through its virtual IP. See [broken "
        "paths](../operations/troubleshooting.md#broken-paths)."),
    Reason("DnsUnreachable", "critical", "A node's containers get no answer from its DNS server, "
        "usually because of a [firewall](../operations/ports.md#firewall-rules)."),
    Reason("PoliciesNotEnforced", "warning", "A network policy selects a task on a node that "
        "[cannot enforce it](../guides/network-policies.md#nodes-that-cannot-enforce-policies)."),
    Reason("HostNotFiltered", "warning", "A node cannot write nftables rules, so its [VXLAN "
        "port](../operations/ports.md#the-vxlan-port) may be open to any host."),
    Reason("OutboundNatLost", "critical", "A firewall reload has removed the Docker Engine's NAT "
        "rules. The node gets no new tasks until you restart its engine."),
    Reason("DuplicateNode", "warning", "Two hosts have one node's identity, as after [cloning a "
        "disk](../operations/nodes.md#cloned-hosts)."),
    Reason("DiskPressure", "warning", "A node gets no new tasks because its engine's disk is "
        "nearly full."),
    Reason("SlowDisk", "warning; critical if it is stalled", "Writes to a node's state directory "
        "[are slow or stalled](../operations/nodes.md#slow-disks).", fails_node=True),
    Reason("MemoryPressure", "warning", "A node's host has [almost no memory "
        "available](../operations/nodes.md#memory-for-the-system)."),
    Reason("AddressMissing", "warning", "A node's host has lost an address. It gets no new "
        "tasks, and updates stop none there."),
    Reason("PortUnavailable", "warning", "A node cannot open a published port or [one of its "
        "own](../operations/ports.md#a-port-that-is-in-use)."),
    Reason("TasksFailing", "by replicas", "A task cannot start, is in a crash loop, or is no "
        "longer restarted. It is also a warning after three crashes in an hour, or when a "
        "process in a container is killed for exceeding the memory limit; that ends an hour "
        "after the last one, or with a new version."),
    Reason("TasksPending", "by replicas", "Tasks cannot be scheduled, or a global service other "
        "than a DaemonSet has matched no node for 2 minutes.", stage_of="TasksFailing"),
    Reason("TasksNotReady", "by replicas", "A task has lost readiness, is on a node that is "
        "down, or waits for a service that has a problem; or a replica has been missing for 2 "
        "minutes.", stage_of="TasksFailing"),
    Reason("Unhealthy", "by replicas", "A task "
        "[keeps running](../reference/deployment-rules.md#unhealthy-tasks) "
        "with a failing health check. It is only a warning if the task gets traffic, its "
        "version has never passed the check, and no update waits for it.", stage_of="TasksFailing"),
    Reason("SlowStart", "warning", "A service that takes requests has had no ready replica for "
        "40 s. It is neither a notification nor a metric."),
    Reason("MayBeMigrating", "warning", "A new version listens on no port or answers only with "
        "502, and [is awaited for a limited time](../guides/releases.md"
        "#applications-that-migrate-as-they-start). It is neither a notification nor a metric."),
    Reason("DatabaseMayBeMigrated", "warning", "The previous version of a service fails, after a "
        "newer one that may have migrated its database. It [ends](../guides/releases.md"
        "#applications-that-migrate-as-they-start) with a restore, or once that version has "
        "worked."),
    Reason("ProxyOnOtherNode", "warning", "A service runs apart from [the proxy that reads its "
        "labels](../guides/placement.md#your-own-proxy) through the Docker socket."),
    Reason("NotAnswering", "warning", "For 30 s, a service's tasks have answered no request of "
        "the ingress, and two or more have each waited for a second or longer. Requests from "
        "before the latest answer and unfinished uploads do not count. It ends with the next "
        "answer or with new tasks, and stops or rolls back nothing. If it began during a "
        "probation, it names that deployment.", stage_of="TasksFailing"),
    Reason("BadGateway", "warning", "Within 30 s, the ingress answered three or more of a "
        "service's requests with 502, and no task responded: the tasks refuse or close "
        "connections, or do not speak plain HTTP on that port. Timeouts and an application's own "
        "5xx do not count.", stage_of="TasksFailing"),
    Reason("ErrorResponses", "warning", "For 30 s, a quarter or more of a service's requests "
        "through the ingress got a 5xx response, and more than five did. Extra failing requests "
        "do not count while successes keep the rate that they had in the last 15 minutes. It "
        "lasts until requests succeed, the route is removed, or the version of the service or of "
        "one behind it changes. It names the deployment with which it began.",
        stage_of="TasksFailing"),
    Reason("PortNotListening", "warning; critical if it is every task", "A task gets requests, "
        "but [listens](../guides/published-ports.md#when-a-task-gets-traffic) on none of the "
        "ports to which they lead, or lacks one that its predecessor had.",
        stage_of="TasksFailing"),
    Reason("ServiceCompleted", "warning", "A service without `restart` has exited with code 0 "
        "and [stays stopped](deployment-rules.md#restarts), although it used to be restarted."),
    Reason("MigrationUndone", "warning", "A restore or failover has taken the data back to "
        "before this [migration](../guides/releases.md#migrations). Deploy again."),
    Reason("RemovalWaiting", "warning", "A service that its file no longer has "
        "[stays](../guides/releases.md#rename-or-remove-a-service-port-or-route), because the "
        "deployment has not succeeded."),
    Reason("AllocationFailed", "by replicas", "A service or load balancer cannot get its port or "
        "virtual IP."),
    Reason("VolumeUnreachable", "critical", "A service needs a volume or a host path whose [node "
        "is down](../guides/volumes.md#when-a-volumes-node-is-down) or removed, or whose "
        "current copy is not known.", needs_volume_node=True),
    Reason("VolumeMissing", "critical; warning if no service needs it", "A volume was [removed "
        "or replaced](../guides/volumes.md#when-a-volume-is-missing) on its node."),
    Reason("DiskNotMounted", "by replicas", "A task waits, because the [disk of a host "
        "path](../guides/volumes.md#a-disk-that-is-not-mounted) seems to be missing."),
    Reason("VolumeOptionsIgnored", "warning", "The engine's volume has "
        "[other options](../guides/volumes.md#data-that-a-node-already-has) than the file."),
    Reason("DataLeftBehind", "warning", "One of several replicas has started without its "
        "[anonymous volume](../guides/volumes.md#anonymous-volumes), because that node was down. "
        "It is also an event if cron runs overlapped."),
    Reason("VolumeMoveFailed", "by replicas", "A service has to leave its node, but its volume "
        "[cannot move](../guides/volumes.md#automatic-moves)."),
    Reason("BackupFailed", "warning; critical once it is also overdue", "The last "
        "[backup](../guides/volume-backups.md) of a volume or of the swarm's state failed.",
        is_finished=True, needs_volume_node=True),
    Reason("BackupOverdue", "warning", "A backup is late by one period of its schedule, but at "
        "least 10 minutes and at most 6 hours.", needs_volume_node=True, is_lateness=True),
    Reason("RestorePointFailed", "warning", "A stack's last two scheduled restore points failed, "
        "and its volumes are backed up separately."),
    Reason("BackupShrunk", "warning", "A volume's backup command has printed less than a quarter "
        "of its earlier output."),
    Reason("BackupPauseLong", "warning", "The last backup of a volume used at least half of its "
        "[pause limit](../guides/restore-points.md#large-databases).", needs_volume_node=True),
    Reason("StackRestoreBlocked", "critical", "A restore has stopped its stack, and cannot "
        "continue. The leader keeps trying, unless a recovery of the swarm has ended the restore."),
    Reason("RepositoryCheckFailed", "critical", "The last `swarmpy repository check` failed."),
    Reason("SnapshotUnreadable", "warning", "A snapshot in a repository [cannot be read]"
        "(../guides/volume-backups.md#an-unreadable-snapshot)."),
    Reason("RetentionFailed", "warning", "Expired snapshots could not be removed from a "
        "repository."),
    Reason("RestoreFailed", "critical", "Tasks wait for a volume that cannot be restored from "
        "its repository."),
    Reason("StandbyMissing", "warning", "A volume has no [standby copy](../guides/standby.md) "
        "because of an error, or 2 minutes after it should have had one.", needs_volume_node=True),
    Reason("StandbyStale", "warning", "The last round failed, or the copy is older than three "
        "intervals and a minute.",
        needs_volume_node=True, is_lateness=True, stage_of="StandbyMissing"),
    Reason("FailoverUnavailable", "warning", "A volume with `failover: auto` could not fail over "
        "now.", needs_volume_node=True),
    Reason("DivergedCopy", "warning", "A failover may have left writes behind on the former "
        "source."),
    Reason("PoolFull", "warning; critical below 5 %", "Less than 20 % of a volume's pool is "
        "free, counting the room into which it can grow."),
    Reason("PoolOverQuota", "warning", "A volume has a standby from its StorageClass, and its "
        "namespace uses more than `requests.storage` of its quota."),
    Reason("RolloutPaused", "warning", "An update failed and was paused. That of a Kubernetes "
        "workload continues when its new pods become ready.", stage_of="TasksFailing"),
    Reason("UpdateBlocked", "warning", "An update waits for a dependency that has failed, has a "
        "problem, or has made no progress for 2 minutes."),
    Reason("RolledBack", "warning", "An update failed and was rolled back. The next deployment "
        "clears it, also one of the previous version."),
    Reason("JobFailed", "warning", "A job has failed.", is_finished=True),
    Reason("CronJobFailed", "warning", "The latest finished run of a cron job failed. It is not "
        "reported if the history limit for failed runs is 0.", is_finished=True),
    Reason("CronJobBlocked", "warning", "A run of a `forbid` cron job without `active_deadline` "
        "has blocked 20 later ones, or 2 after an hour. It has also run for a minute, and three "
        "times as long as any retained successful run.", is_lateness=True),
    Reason("WebhookUnavailable", "warning", "The leader has failed three times in a row to open "
        "a TLS connection to an admission webhook that is at least 2 minutes old."),
    Reason("IdentityProviderUnavailable", "warning", "The same for reading the metadata and keys "
        "of the single sign-on provider."),
    Reason("CronJobSkipped", "warning", "The latest scheduled run of a cron job did not fit its "
        "namespace's [quota](../operations/access.md#quotas-and-limit-ranges)."),
    Reason("WorkloadWaiting", "warning", "A Kubernetes workload or Service has been waiting for 2 "
        "minutes, for example for a Secret, or has a restriction that is not enforced."),
    Reason("NamespacePrivileged", "warning", "The upgrade to 0.8 has left a namespace without [pod "
        "security](../operations/access.md#pod-security), for an account's workload."),
    Reason("CommitRejected", "warning", "The newest [commit](../guides/git.md#outcomes) of a "
        "followed repository is invalid."),
    Reason("CommitFailed", "warning", "That commit's deployment failed, and no service has a "
        "problem that names it."),
    Reason("CommitHeld", "warning", "That commit needs an approval. The cause has the risk and "
        "the plan."),
    Reason("CommitWaiting", "warning", "It has waited for 3 minutes; for an image that is named "
        "after it, 30."),
    Reason("GitPollFailing", "warning", "The repository could not be read for 3 minutes, or its "
        "owner may no longer deploy the stack."),
    Reason("ReceiverFailing", "warning", "Three attempts in a row to reach a [receiver of "
        "notifications](../operations/notifications.md#when-a-receiver-fails), or one of its "
        "recipients, have failed."),
    Reason("RouteProblem", "warning", "A route lacks a certificate, is shadowed by another, or "
        "has a backend that cannot answer: a missing service or TCP port, an ExternalName "
        "Service, a load balancer that reaches no task, or only services with 0 replicas. The "
        "dashboard's host counts as a route. "
        "It also reports an Ingress with an unsupported access restriction, and an HTTPRoute "
        "without a controller."),
    Reason("DiskFull", "warning", "A node reports this "
        "[condition](../operations/recovery.md#check-readiness)."),
    Reason("InvalidConfiguration", "warning", "A node reports this "
        "[condition](../operations/recovery.md#check-readiness)."),
    Reason("ManagerStateDamaged", "warning", "A node reports this "
        "[condition](../operations/recovery.md#check-readiness)."),
    Reason("SupersededManagerReturned", "warning", "A node from before a recovery has returned, "
        "and [stops its tasks](../operations/outages.md#when-an-old-manager-returns)."),
    Reason("CompetingRecoveries", "critical", "Another recovery of this swarm, or a manager from "
        "before a recovery, [runs too](../operations/outages.md#when-an-old-manager-returns)."),
    Reason("CopyOfSwarm", "warning", "A host outside the swarm runs a [copy of "
        "it](../operations/backup-and-restore.md#a-copy-beside-the-original)."),
    Reason("DamagedFile", "warning", "A node reports this "
        "[condition](../operations/recovery.md#check-readiness)."),
    Reason("CertificateExpiring", "warning; critical in the last 3 days", "The CA or a route's "
        "certificate expires within 14 days, and its renewal is manual, overdue or failing. Or "
        "the renewal of a node's certificate has failed for about 10 minutes.",
        stage_of="CertificateExpired"),
    Reason("DnsProviderRefused", "warning", "The stored DNS provider would change other records, "
        "so its domains get no new certificates. [Delegate the "
        "challenge](../guides/certificates.md#providers)."),
    Reason("CertificateExpired", "critical", "The CA or a route's certificate has expired."),
    Reason("NoBackup", "note", "Workloads write to this data, and it has neither a backup "
        "schedule nor a standby. The note has the age of a manual backup, and lists up to 20 "
        "names. Data without any backup is also named by a plan, and by the deployment that adds "
        "it."),
    Reason("FirstBackupPending", "note", "This data has a backup schedule, and gets its first "
        "backup within five minutes of its first use."),
    Reason("VariablesNotApplied", "note", "A stack runs with another value of a "
           "[stored variable](../guides/variables.md) than the stored one."),
    Reason("ContainerReplaced", "note", "A task runs in a new container, because its "
        "[old one](../operations/restart.md#containers-are-kept) did not start again."),
    Reason("BackupOnSameHost", "note", "The last backup of this data went to a directory or a "
        "server on its own host."),
    Reason("PathsUnobserved", "note", "The paths to these nodes cannot be probed: they advertise "
        "IPv6 or ignore ICMP echo requests."),
    Reason("PoolUnlimited", "note", "No quota or `pool_size` limits a volume, because its pool "
        "is on a host's own btrfs file system."),
    Reason("SecretsNotStored", "note", "These services would not start after a reboot without a "
        "leader, because their nodes [do not store "
        "secrets](../operations/outages.md#secrets-on-workers)."),
    Reason("StandbyNeedsQuorum", "note", "The volume is on the only manager or on one of two, so "
        "its standby cannot take over until you have recovered the swarm. A deployment warns "
        "about it."),
    Reason("RevisionFailed", "event", "A deployment has failed. Events appear in notifications, "
        "not in `status`.", stage_of="TasksFailing"),
    Reason("RollingBack", "event", "An update is being rolled back.", stage_of="RolledBack"),
    Reason("VolumeFailedOver", "event", "A volume's standby has taken over.",
        stage_of="DivergedCopy"),
    Reason("TooManyProblems", "warning", "In notifications, it stands for those over the limit."),
)}  # fmt: skip
