#!/bin/sh
# Like a real database, it never resumes its first import, and begins a recovery again at each start.
set -e
cd /data
if [ ! -e orders ]; then
    touch orders
    for table in $(seq 10); do
        touch "imported_$table"
        sleep "$SECONDS_PER_TABLE"
    done
fi
if [ -e needs-recovery ]; then
    sleep 12
    rm needs-recovery
fi
exec httpd -f -h /www
