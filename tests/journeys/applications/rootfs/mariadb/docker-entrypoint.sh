#!/bin/bash
# As in the published image, an interrupted first import is neither resumed nor repeated.
set -e
shopt -s nullglob
[[ $1 != -* ]] || set -- mariadbd "$@"
[ "$1" = mariadbd ] || exec "$@"
if [ $UID = 0 ]; then
    find /var/lib/mysql ! -user mysql -exec chown mysql: {} +
    exec gosu mysql "$0" "$@"
fi

if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --auth-root-authentication-method=normal --skip-test-db >/dev/null
    "$@" --skip-networking &
    until mariadb-admin -uroot ping &>/dev/null; do
        kill -0 $!
        sleep 1
    done
    mariadb -uroot <<SQL
create database \`$MARIADB_DATABASE\`;
grant all on \`$MARIADB_DATABASE\`.* to '$MARIADB_USER'@'%' identified by '$MARIADB_PASSWORD';
create user healthcheck@'127.0.0.1';
set password = password('$MARIADB_ROOT_PASSWORD');
SQL
    for file in /docker-entrypoint-initdb.d/*.sql; do
        echo "importing $file"
        MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -uroot "$MARIADB_DATABASE" <"$file"
    done
    kill $!
    wait $!
fi
exec "$@"
