#!/bin/sh
# Passes the query to the database. Answers with the release, and then the stored orders.
if orders=$(wget -qO- "http://$DB_HOST/?$QUERY_STRING"); then
    printf 'Content-Type: text/plain\r\n\r\n%s\n%s\n' "$RELEASE" "$orders"
else
    printf 'Status: 500 No database\r\n\r\n'
fi
