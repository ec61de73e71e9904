"""Findings about the sources of bind mounts, and about devices."""

from swarmpy.core.findings.finding import note, risk, warning

_IF_DATA = "if it is data, add x-swarmpy: {{data: {{{target}: local}}}} to the service"
WITH_NEXT_UPDATE = "when the image, command or environment of its service next changes"
REPLACE_IN_TASK = (
    "to save the node's version of a file and replace it, run in the project: "
    "{run} cat {service} -- {remote} > {saved}.$(date +%s).old && "
    "{run} tee {service} -- {remote} < {local} > /dev/null && "
    "swarmpy service restart {service}; to keep the node's files, add "
    "x-swarmpy: {{data: {{{target}: local}}}} to the service"
)
COPY_ON_NODE = "to replace a file, stop its services and copy it to {path} on the node; " + _IF_DATA
"""The remedies for an edit of a file that something else has written on the node."""

LOCAL_FILES_NOT_SENT = risk(
    "LocalFilesNotSent",
    "{object}: its local content is not sent, because {reason_text}",
    _IF_DATA,
    code="FilesIgnored",
)
EDITS_NOT_DELIVERED = risk(
    "EditsNotDelivered",
    "{object}: the changes to {files} are not delivered, because {reason_text}",
    _IF_DATA + "; if tasks write only a cache there, use project instead of local",
    code="FilesIgnored",
)
EDITS_CONFLICT = risk(
    "EditsConflict",
    "{object}: the changes to {files} are not delivered, because {reason_text}",
    "copy the version that you want between the project and {path} on the node",
    code="FilesIgnored",
)
DELIVERED_FILES_KEPT = warning(
    "DeliveredFilesKept",
    "this deployment does not have {objects}, so the files on the node stay",
    "to remove those that Git did not ignore, deploy a directory that has only a .gitkeep file",
)
FILES_DELIVERED = note(
    "FilesDelivered",
    "{object}: the deployment {action} {files}",
    meaning="Names the files that a deployment adds, replaces or deletes in a writable directory.",
)
IGNORED_FILES_KEPT = note(
    "IgnoredFilesKept",
    "{object}: the node keeps {files}, which this deployment lacks and Git may not have",
    "to delete such files, add x-swarmpy: {{data: {{{target}: project}}}} to the service",
)
SOURCE_ABSENT = risk(
    "SourceAbsent",
    "no source exists for {objects}, so {effect} there",
    "correct the path, or add the source and deploy again; to create a writable directory with "
    "such a name, end it with a slash",
    meaning="The tasks start without a read-only source or a file that does not exist.",
)
READ_ONLY_SOURCE_EMPTY = warning(
    "ReadOnlySourceEmpty",
    "no source exists for {objects}, so an empty directory is created and mounted read-only",
    "correct the path, unless another mount writes to it",
)
MOUNT_OMITTED = note("MountOmitted", "{object} does not exist on {nodes}, and is not mounted there")
EARLIER_DIRECTORY_UNUSED = risk(
    "EarlierDirectoryUnused",
    "{object}: the earlier data in {previous} on {nodes} is not used",
    "if you need it, stop the services, copy it to {path} on their node, and then accept this",
    code="StartsEmpty",
)
EARLIER_DIRECTORY_REUSED = warning(
    "EarlierDirectoryReused",
    "{object} is {path} on {node}, where an earlier deployment left data",
    "to start without that data, remove the stack and rename the directory",
)
DEVICE_FOUND = note("DeviceFound", "{object} will run on {nodes}, for {devices}")
DEVICE_MISSING = warning(
    "DeviceMissing",
    "{object} needs {devices}, and cannot start on {nodes}",
    "attach the device there, or exclude nodes without it with a placement constraint",
)
PROJECT_FILE_SENT = note(
    "ProjectFileSent", "{object} travels with the stack, as the secret {secret}", verbose=True
)
PROJECT_FILE_READ_ONLY = warning(
    "ProjectFileReadOnly",
    "{objects} will travel with the stack and be mounted read-only",
    "add :ro to confirm this, or make a file writable with "
    "x-swarmpy: {{data: {{TARGET: local}}}} in the service",
)
BIND_SOURCE_LOCATED = note(
    "BindSourceLocated",
    "{object} {state_text} on {nodes}{services_text}",
    meaning="Names the nodes that have or get a bind mount's source.",
)
DIRECTORY_SPLIT = warning(
    "DirectorySplit", "{object} is a separate directory on each of {nodes}, because {reason_text}"
)
OTHER_COPIES_UNUSED = risk(
    "OtherCopiesUnused",
    "the other copies of {object} on {nodes} are not used",
    code="StartsEmpty",
)
DIRECTORY_STARTS_EMPTY = risk(
    "DirectoryStartsEmpty",
    "{object} starts empty, because {previous} on {node} no longer exists",
    "if it was moved or unmounted, stop the services and restore its data to {path} on their node",
    code="StartsEmpty",
)
BIND_SOURCE_UNCHECKED = warning(
    "BindSourceUnchecked",
    "{object} is neither created nor sent, because {nodes} cannot look for it",
    "create {path} on the nodes, or upgrade and start all nodes, as root on their engine's host",
)
BIND_SOURCE_MISSING = warning(
    "BindSourceMissing",
    "{path} is missing on {nodes}, so {objects} cannot start there; {reason_text}",
    "mount its disk, restore or create it, or add a placement constraint",
)
PROJECT_FILES_KEPT = warning(
    "ProjectFilesKept",
    "the client sent no project files, so the deployed content of {objects} is kept",
    "to update it, use swarmpy stack deploy, or pass bind_sources in the SDK",
)
DIRECTORY_KEPT = note(
    "DirectoryKept",
    "bind directory {object} stays on {nodes}",
    "for Docker Compose there, use this path as the mount's source",
)
