#!/bin/sh
# The shop, as a CGI program. `POST /orders/ITEM` queues an order; `GET /welcome` shows how many the worker has stored.

# Sends one command to Redis and prints the last line of its reply; nothing if Redis is away.
redis() {
    printf '%s\r\nQUIT\r\n' "$*" | nc -w 5 redis 6379 | tr -d '\r' | sed '$d' | tail -n 1
}

reply() {
    printf 'Status: %s\r\nContent-Type: text/plain\r\n\r\n%s\n' "$1" "$2"
    exit
}

case "$REQUEST_METHOD $PATH_INFO" in
"GET /health")
    reply "200 OK" ok
    ;;
"GET /welcome")
    count=$(redis INCRBY stored 0)
    case $count in :*) reply "200 OK" "Welcome to the shop. Orders so far: ${count#:}" ;; esac
    ;;
"POST /orders/"*)
    item=${PATH_INFO#/orders/}
    case $item in "" | *[!a-z0-9-]*) reply "400 Bad Request" "an item has lower-case letters, digits and dashes" ;; esac
    id=$(cat /proc/sys/kernel/random/uuid)
    case $(redis RPUSH orders "$id/$item") in :*) reply "202 Accepted" "$id" ;; esac
    ;;
*)
    reply "404 Not Found" "no such page"
    ;;
esac
reply "503 Service Unavailable" "the queue does not answer"
