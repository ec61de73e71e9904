"""Recognizes database servers by the publishers of their images."""

import re
from typing import Final

from swarmpy.core.container.images import canonical_repository, repository_of

_POSTGRES: Final = (
    r"docker\.io/(library/postgres|bitnami(legacy)?/postgresql(-repmgr)?|pgvector/pgvector"
    r"|postgis/postgis|timescale/timescaledb(-ha)?|tensorchord/(pgvecto-rs|vchord-postgres)"
    r"|supabase/postgres)|ghcr\.io/(immich-app/postgres|cloudnative-pg/postgresql)"
)
_OTHER_SERVERS: Final = (
    r"docker\.io/library/(mysql|mariadb|percona|mongo|redis|influxdb|clickhouse|cassandra|couchdb"
    r"|neo4j|elasticsearch|rabbitmq)"
    r"|docker\.io/bitnami(legacy)?/(mysql|mariadb|mongodb|redis|valkey|influxdb|clickhouse"
    r"|cassandra|couchdb|neo4j|elasticsearch|opensearch|etcd|rabbitmq)"
    r"|docker\.io/(mysql/mysql-server|percona/percona-server(-mongodb)?|valkey/valkey"
    r"|mongodb/mongodb-community-server|redis/redis-stack(-server)?|clickhouse/clickhouse-server"
    r"|opensearchproject/opensearch|pgautoupgrade/pgautoupgrade)"
    r"|docker\.elastic\.co/elasticsearch/elasticsearch|mcr\.microsoft\.com/mssql/server"
    r"|quay\.io/coreos/etcd"
)


def is_database_image(image: str) -> bool:
    """Return whether an image is a known publisher's database, and not a user's own release."""
    return re.fullmatch(f"{_POSTGRES}|{_OTHER_SERVERS}", canonical_repository(image)) is not None


def postgres_major(image: str) -> str | None:
    """Return the major version in the tag of a PostgreSQL image, such as "17".

    It is "" for a tag without one, such as `latest`, and None for any other image.
    """
    repository = canonical_repository(image)
    is_mirrored = repository.rpartition("/")[2] in {"postgres", "postgresql"}
    if not (is_mirrored or re.fullmatch(_POSTGRES, repository)):
        return None
    tag = image.partition("@")[0].removeprefix(repository_of(image)).removeprefix(":")
    found = re.search(r"(?:^|-)pg(\d+)", tag) or re.match(r"(9\.\d|[1-9]\d)(?![0-9a-z])", tag)
    return found[1] if found else ""
