"""The codes of risks. Users type them, so they are few, and each names a consequence."""

from typing import Final

RISKS: Final = {
    "ConcurrentWriters": "Data that had one writer gets a second one.",
    "DataDirectoryChanged": "A setting points a program away from its data.",
    "FilesIgnored": "A file of the project, or an edit of one, has no effect.",
    "InitialPasswordChanged": "A database keeps its password, while its clients get another one.",
    "LessProtection": "Data gets fewer backups or loses its standby, or others can read it.",
    "MajorVersionChanged": "Another major version of PostgreSQL starts on existing data.",
    "MigrationIncomplete": "A migration is interrupted or skipped.",
    "MountMoved": "Data is mounted at another path than the program uses.",
    "NoRestorePoint": "The backup before an upgrade has failed.",
    "OldVersionOnChangedData": "An earlier version starts on data that may have been converted.",
    "PortExposed": "A port becomes reachable despite an earlier restriction.",
    "RemovedWithData": "A service is removed, and nothing uses its data afterwards.",
    "RollbackUndone": "A commit brings back a version that a user has rolled back.",
    "RouteExposed": "A route's restriction or TLS is lost or bypassed.",
    "ServiceRemoved": "A service or a route is removed, although its own file still has it.",
    "SourceAbsent": "A running service loses the source of a mount.",
    "StartsEmpty": "A mount starts empty or on other data. Its earlier data stays where it was.",
    "StoredValuesUnused": "A deployment does not get the values that its stack stores.",
    "TagMoved": "A new image starts on existing data, only because its tag has moved.",
    "ValueLost": "A value becomes empty or gives way to an older one, or its only copy is deleted.",
}
"""Code -> its meaning, for the manual."""
