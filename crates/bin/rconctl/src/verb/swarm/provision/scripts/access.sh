# shellcheck shell=sh disable=SC2154
# Adds a user to the group of the daemon's socket. Variables: user.
[ "$(stat -c %a "$socket")" = 660 ] || fail "only root may use $socket: set socket_group in /etc/rcond/rcond.toml, and restart rcond"
gpasswd --add "$user" "$(stat -c %G "$socket")" >/dev/null
