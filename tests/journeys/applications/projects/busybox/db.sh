#!/bin/sh
# Stores the query as an order, and lists all orders.
set -e
[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" >>/data/orders
printf 'Content-Type: text/plain\r\n\r\n'
cat /data/orders
