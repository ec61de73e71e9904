#!/bin/sh
# Always checks --connect and --innodb_initialized. TCP is off during the first import.
mariadb --host=127.0.0.1 --user=healthcheck --execute='show engines' | grep -q '^InnoDB.DEFAULT'
