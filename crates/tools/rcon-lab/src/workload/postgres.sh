#!/bin/sh
# Entrypoint of the test image of PostgreSQL. It takes the same variables as the official image.
set -eu
[ "$1" = postgres ] || exec "$@"

if [ "$(id -u)" = 0 ]; then
    POSTGRES_PASSWORD=${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:?set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE}")}
    export POSTGRES_PASSWORD
    mkdir -p "$PGDATA"
    chown postgres:postgres "$PGDATA"
    exec start-stop-daemon --start --chuid postgres:postgres --pidfile /nonexistent --startas "$0" -- "$@"
fi

if [ ! -s "$PGDATA/PG_VERSION" ]; then
    user=${POSTGRES_USER:-postgres}
    database=${POSTGRES_DB:-$user}
    printf '%s\n' "$POSTGRES_PASSWORD" |
        initdb --username "$user" --pwfile /dev/stdin --auth-local trust --auth-host scram-sha-256 --encoding UTF8 --no-locale --no-sync
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    [ "$database" = postgres ] || echo "CREATE DATABASE \"$database\"" | postgres --single postgres >/dev/null
fi
exec "$@"
