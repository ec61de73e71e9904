"""Findings about backups and standby copies."""

from swarmpy.core.findings.finding import note, risk, warning

PER_NODE_UNPROTECTED = risk(
    "PerNodeUnprotected",
    "volume {object} gets no {settings}, because each node has its own copy",
    "set its x-swarmpy.scope to pinned",
    code="LessProtection",
)
VOLUME_CONVERTED = note(
    "VolumeConverted", "volume {object} is copied to its new storage, and its tasks restart once"
)
STANDBY_NEEDS_NODE = warning(
    "StandbyNeedsNode", "volume {objects} gets no standby copy until a second node joins"
)
STANDBY_NAME_TAKEN = warning(
    "StandbyNameTaken",
    "volume {object} gets no standby copy, because every other node has other data under its name",
    "if that data can be lost, run on such a node: docker volume rm {engine_name}",
)
FAILOVER_NEEDS_OTHER_DATA = risk(
    "FailoverNeedsOtherData",
    "volume {object} gets a standby copy, but {reason_text}",
    "{remedy_text}",
    meaning="A volume has a standby, but its service's other data prevents a failover.",
    code="LessProtection",
)
FAILOVER_NEEDS_QUORUM = warning(
    "FailoverNeedsQuorum",
    "volume {objects}{condition_text}: {reason_text}",
    "{remedy_text}",
    meaning="A standby could not take over, because the quorum needs the volume's node.",
)
BACKUP_SERVICE_MISSING = risk(
    "BackupServiceMissing",
    "volume {object} is not backed up, because only jobs mount it and none can run its command",
    "remove backup.command to back up its files, or set backup.service",
    code="LessProtection",
)
BACKUP_SERVICE_AMBIGUOUS = risk(
    "BackupServiceAmbiguous",
    "volume {object} is not backed up while {services} mount it",
    "set backup.service to the one that runs the command",
    code="LessProtection",
)
STANDBY_CONSTRAINED = risk(
    "StandbyConstrained",
    "volume {object} gets no usable standby copy, because no second node meets the constraints of "
    "its services",
    "remove them, or let another node meet them",
    code="LessProtection",
)
DATA_UNPROTECTED = note(
    "DataUnprotected",
    "no backup of {objects}: a failed disk loses this data",
    "add x-swarmpy.backup to the file, or mark it as disposable in x-swarmpy.data",
)
BACKUP_NEEDS_REPOSITORY = risk(
    "BackupNeedsRepository",
    "volume {object} is not backed up: {reason_text}",
    "{remedy_text}",
    meaning="A volume is not backed up, because it has no usable repository.",
    code="LessProtection",
)
BACKUP_PLANNED = note(
    "BackupPlanned",
    "{command_text}volume {object} is backed up to {repository} ({schedule}){retention_text}",
)
STACK_BACKUP_PLANNED = note(
    "StackBackupPlanned",
    "the backups of stack {object} include all data that only it writes; each volume and "
    "directory gets a second copy on its node, so it needs twice the disk space",
)
RESTORE_POINT_OMITS_DATA = warning(
    "RestorePointOmitsData",
    "the restore point does not include {objects}: {reason_text}",
    "put it under the stack's x-swarmpy.backup, or mark it as disposable in x-swarmpy.data",
    meaning="A restore point lacks data that the stack writes to.",
)
BACKUP_NEEDS_SPACE = note(
    "BackupNeedsSpace", "the backups of stack {object} need at least {size_mib} MiB more on {node}"
)
BACKUP_DOES_NOT_FIT = risk(
    "BackupDoesNotFit",
    "the backups of stack {object} would fail: a second copy of {names} needs at least {size_mib} "
    "MiB, for which {node} has no room",
    "list what needs no backup in x-swarmpy.backup.exclude, or give such a volume "
    "x-swarmpy.backup: false",
    code="LessProtection",
)
BACKUP_READ_BY_MEMBERS = risk(
    "BackupReadByMembers",
    "the members of {stack} could read the host path {object} from its backups",
    "list it in x-swarmpy.backup.exclude, or in x-swarmpy.backup.paths if they may",
    code="LessProtection",
)
RESTORE_POINT_PLANNED = note(
    "RestorePointPlanned",
    "the deployment of {object} first makes a restore point, and waits for it",
    "--no-backup skips it, and the current data then cannot be restored",
)
RESTORE_POINT_MADE = note(
    "RestorePointMade",
    "made restore point {id} before the deployment",
    "returning to it loses later writes; to see the plan: swarmpy stack restore {object} {id}",
)
NO_RESTORE_POINT = risk(
    "NoRestorePoint",
    "stack {object} gets no restore point before this deployment: {reason_text}",
    "{remedy_text}",
    meaning="The backup before a deployment has failed.",
    instead="to deploy without a restore point, add --no-backup",
)
UPGRADE_WITHOUT_REPOSITORY = note(
    "UpgradeWithoutRepository",
    "a rollback of {object} cannot undo what the new version does to its data, and a restore "
    "point needs a repository",
    "on one host, the simplest is a local directory: run swarmpy repository add local "
    "/var/backups/swarmpy --password-file FILE, and add x-swarmpy.backup to the file",
)
STANDBY_PLANNED = note(
    "StandbyPlanned",
    "volume {object} is copied to a standby node every {interval_s} s, and fails over "
    "{when_text}; if its node is lost, you lose the writes after the last copy",
)
ROLLBACK_KEEPS_PROTECTION = note(
    "RollbackKeepsProtection",
    "volume {object} keeps its current {settings} settings, which a rollback never "
    "changes{lacking_text}",
    "to change them, deploy a Compose file with other settings",
)
LESS_PROTECTION = risk(
    "LessProtection",
    "volume {object} gets less protection: {losses_text}",
    meaning="A volume's backups or standby are reduced or removed.",
)
NO_ROOM_FOR_POOL = warning(
    "NoRoomForPool",
    "volume {object} needs a pool of {size_mib} MiB, and {reason_text}",
    "set a smaller standby.pool_size, or free disk space",
    meaning="A node lacks the disk space for a volume's pool.",
)
REPOSITORY_IS_LOCAL = warning(
    "RepositoryIsLocal",
    "{object} is a directory: it outlives its host only if it is on other storage, and every "
    "manager and every node that backs up a volume needs the same storage there",
)
DEFAULT_REPOSITORY_CHANGED = warning(
    "DefaultRepositoryChanged",
    "the next backups of {objects} go to {repository}; the earlier snapshots stay in {previous}, "
    "and no longer expire",
)
LAST_BACKUP_REMOVED = warning(
    "LastBackupRemoved",
    "{repository} has the last backup of {objects}",
    "to restore that, add it again, or make a new one with swarmpy volume backup",
)
SNAPSHOT_NOT_LISTED = warning(
    "SnapshotNotListed",
    "{reason_text}, so a newer backup may be missing here",
    "{remedy_text}",
    meaning="A list of backups lacks a snapshot that cannot be read.",
)
RESTORED_TO_DEFAULT_NAMESPACE = warning(
    "RestoredToDefaultNamespace",
    "volume {object} is created in the namespace {namespace}, whose members can read it",
    "to restore into another stack, declare the volume there and deploy that stack first",
)
DATA_MAY_PREDATE_MIGRATION = warning(
    "DataMayPredateMigration",
    "if the {source} is older than the migration {object}, which completed at {completed_at}, run "
    "that again: {command}",
)
VOLUME_KEEPS_PROTECTION = warning(
    "VolumeKeepsProtection", "volume {object} keeps its {setting}", "deploy a file to remove it"
)
BACKUP_STOPPED = warning(
    "BackupStopped",
    "{object} is not backed up until the start, because its backup command needs a running "
    "container; the writes since its last backup have none",
)
FAILOVER_LOSES_WRITES = warning(
    "FailoverLosesWrites",
    "the copy on {node} is {age_text} old; {loss_text}",
    meaning="A failover loses the writes after the standby's last copy.",
)
