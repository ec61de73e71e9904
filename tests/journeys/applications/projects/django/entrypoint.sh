#!/bin/sh
set -e
python3 -m django migrate --noinput
exec "$@"
