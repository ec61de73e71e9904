#!/bin/bash
set -e
if [[ $1 = rabbitmq* && $UID = 0 ]]; then
    find /var/lib/rabbitmq ! -user rabbitmq -exec chown rabbitmq {} +
    exec gosu rabbitmq "$@"
fi
exec "$@"
