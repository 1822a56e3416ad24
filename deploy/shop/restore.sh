#!/bin/sh
# shellcheck shell=dash disable=SC3040 # The shell of BusyBox has pipefail.
# Unpacks the latest complete backup, or the snapshot that SNAPSHOT names, into the empty volume at /data. docs/backups.md runs it.
set -euo pipefail

if [ -n "$(ls -A /data)" ]; then
    echo "error: the volume is not empty; restore on another node, or remove the volume from this one" >&2
    exit 1
fi

# restic applies --tag only to `latest`.
if [ "${SNAPSHOT:-latest}" != latest ] && ! restic --no-lock cat snapshot "$SNAPSHOT" | grep '"complete"' >/dev/null; then
    echo "error: snapshot $SNAPSHOT is not a complete backup; choose one that has the tag 'complete'" >&2
    exit 1
fi

# A lock that the lost host has left in the repository must not hold up the restore.
if ! restic --no-lock dump --host shop --tag complete "${SNAPSHOT:-latest}" /base.tar | tar -x -C /data; then
    find /data -mindepth 1 -delete
    echo "error: the restore has failed; the volume is empty again" >&2
    exit 1
fi
chmod 700 /data
sync
echo "restored the backup of $(sed -n 's/^START TIME: //p' /data/backup_label)"
