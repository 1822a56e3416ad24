# shellcheck shell=sh disable=SC2034
# Precedes each script of this directory. rconctl sets the variables that a script names in its first comment.
set -eu
umask 022
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
socket=/run/rcond/rcond.sock
lock_file=/run/rcon-provision.lock
# On the first host of a command, if another one creates the cluster.
founder_file=/run/rcon-provision.founder
# Exists while the files of a tarball are incomplete.
unpacking=/var/cache/rcon-provision.unpacking
script_started=$(date +%s)

has() {
    command -v "$1" >/dev/null 2>&1
}

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

# A script keeps running when its ssh connection ends. The next one waits for it here.
lock() {
    exec 9>>"$lock_file"
    flock -w 900 9 || fail "another provisioning has held $lock_file for 15 minutes"
}

# flag KEY COMMAND…: a line of a report that says whether the command succeeds.
flag() {
    key=$1
    shift
    if "$@" >/dev/null 2>&1; then echo "$key=yes"; else echo "$key=no"; fi
}

# journal OPTION…: the matching messages since this script started.
journal() {
    journalctl --quiet --since "@$script_started" --output cat --no-pager "$@" || true
}

# Prints rcond's last output, then systemd's last complaints. The unit's last entries would not do: systemd lists each remaining process
# at every restart, and containers may log there too.
explain_failed_start() {
    timeout 10 journalctl --sync 2>/dev/null || true
    journal _SYSTEMD_UNIT=rcond.service _TRANSPORT=stdout | tail -n 6
    journal --priority notice UNIT=rcond.service | grep -v -e 'left-over process' -e 'indicates unclean termination' | tail -n 6
}

restart_rcond() {
    systemctl restart rcond.service && return
    explain_failed_start >&2
    return 1
}
