#!/bin/sh
# `generate` prepares /data for an existing configuration. Without it, the server starts.
set -e
server="python3 -m synapse.app.homeserver --config-path ${SYNAPSE_CONFIG_PATH:-/data/homeserver.yaml}"
if [ "$1" = generate ]; then
    chown -R 991:991 /data
    exec gosu 991:991 $server --generate-keys
fi
exec gosu 991:991 $server "$@"
