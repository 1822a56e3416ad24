#!/bin/sh
# Replaces the address record of RECORD with the holder's address. Any failure fails the task, which rcon retries and reports.
set -eu

# A job also runs when it is deployed, before it is named in --floating-address-job.
[ -n "${RCON_HOLDER:-}" ] || exit 0

case $RCON_HOLDER_ADDRESS in *:*) type=AAAA ;; *) type=A ;; esac
nsupdate -t 10 -k /run/secrets/tsig <<END
server $DNS_SERVER $DNS_PORT
update delete $RECORD $type
update add $RECORD $TTL $type $RCON_HOLDER_ADDRESS
send
END
echo "$RECORD points at $RCON_HOLDER ($RCON_HOLDER_ADDRESS)"
