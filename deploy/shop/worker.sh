#!/bin/sh
# Moves orders from the queue in Redis into PostgreSQL. An order leaves the queue only when it is stored, and is stored only once.

PGPASSWORD=$(cat /run/secrets/db_password)
export PGPASSWORD PGCONNECT_TIMEOUT=5

redis() {
    printf '%s\r\nQUIT\r\n' "$*" | nc -w 5 redis 6379 | tr -d '\r' | sed '$d' | tail -n 1
}

store() {
    echo "INSERT INTO orders VALUES (:'id', :'item') ON CONFLICT DO NOTHING" | psql -q -v ON_ERROR_STOP=1 -v id="${1%/*}" -v item="${1#*/}"
}

while :; do
    order=$(redis LINDEX orders 0)
    case $order in
    */*) store "$order" && redis LREM orders 1 "$order" >/dev/null && echo "stored $order" && continue ;;
    esac
    count=$(psql -Atc 'SELECT count(*) FROM orders') && redis SET stored "$count" >/dev/null
    sleep 1
done
