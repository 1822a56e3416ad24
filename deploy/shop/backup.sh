#!/bin/sh
# shellcheck shell=dash disable=SC3040 # The shell of BusyBox has pipefail.
# Streams a consistent copy of the running PostgreSQL server into restic, and removes old snapshots. Any failure fails the task.
set -euo pipefail

# The same format as `rconctl run --env-file`: no quotes, no expansion.
while IFS= read -r line || [ -n "$line" ]; do
    case $line in [A-Z]*=*) export "${line?}" ;; esac
done </run/secrets/restic
PGPASSWORD=$(cat /run/secrets/db_password)
export PGPASSWORD PGCONNECT_TIMEOUT=10 PATH="/tools:$PATH" RESTIC_CACHE_DIR=/tmp/restic

# A manual backup waits for a scheduled one, and the other way round.
exec 9</tools
flock 9
# Removes only stale locks, such as that of a task that was killed.
restic unlock --quiet

# restic saves what it has read even if pg_basebackup fails halfway. So a snapshot is tagged only after both have succeeded.
pg_basebackup --pgdata=- --format=tar --wal-method=fetch --checkpoint=fast --no-password |
    restic backup --host shop --stdin --stdin-filename base.tar --json --quiet >/tmp/summary
snapshot=$(sed -n 's/.*"snapshot_id":"\([0-9a-f]*\)".*/\1/p' /tmp/summary)
restic tag --quiet --add complete "${snapshot:?restic has reported no snapshot}"
# `restic tag` only warns when it cannot store the result.
if ! restic snapshots --json --tag complete | grep "\"original\":\"$snapshot" >/dev/null; then
    echo "error: snapshot $snapshot could not be tagged as complete" >&2
    exit 1
fi

# Grouped by tags, so that failed backups never displace complete ones.
restic forget --quiet --host shop --group-by tags --keep-last 24 --keep-daily 30 --prune
echo "the backup is complete"
