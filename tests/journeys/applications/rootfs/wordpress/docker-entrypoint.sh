#!/bin/sh
# As in the published image, WordPress is copied only into a volume that does not have it yet.
set -e
if [ "$1" = apache2 ] && [ ! -e index.php ] && [ ! -e wp-includes/version.php ]; then
    tar --create --directory=/usr/src/wordpress --owner=www-data --group=www-data . | tar --extract
fi
rm -f /run/apache2.pid
exec "$@"
