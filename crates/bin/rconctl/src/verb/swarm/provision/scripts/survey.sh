# shellcheck shell=sh disable=SC2154
# Reports what the planner needs to know, and changes nothing. Variables: begins, user.
[ ! -e "$lock_file" ] || lock
echo "$begins"
echo "identity=$(cat /proc/sys/kernel/random/boot_id) $(readlink /proc/self/ns/net) $(uname -n)"
echo "hostname=$(uname -n)"
echo "architecture=$(uname -m)"
flag systemd test -d /run/systemd/system
flag apt sh -c 'command -v apt-get && command -v dpkg-deb'
flag enabled systemctl is-enabled rcond.service

path=$(command -v rcond || true)
program=$(rcond --version 2>/dev/null | cut -d' ' -f2)
echo "program=$program"
status=$(dpkg-query --show --showformat='${db:Status-Status}' rcon 2>/dev/null || true)
case $status in
    "" | not-installed | config-files)
        if [ "$path" = /usr/bin/rcond ] || [ "$path" = /bin/rcond ] || [ -e "$unpacking" ]; then
            echo installation=tarball
            echo "version=$(cat /usr/share/rcon/version 2>/dev/null || echo "$program")"
            flag complete test ! -e "$unpacking"
        elif [ -n "$path" ]; then
            printf 'installation=other\nversion=%s\ncomplete=yes\n' "$program"
        fi
        ;;
    *)
        echo installation=deb
        echo "version=$(dpkg-query --show --showformat='${Version}' rcon)"
        flag complete test "$status" = installed
        ;;
esac

flag answers rconctl --host "$socket" version

listens_elsewhere() {
    systemctl is-active rcond.service && [ ! -S "$socket" ]
}
flag elsewhere listens_elsewhere

may_use_socket() {
    [ "$(stat -c %a "$socket")" = 660 ] && id -G "$user" | tr ' ' '\n' | grep -qx "$(stat -c %g "$socket")"
}
flag access may_use_socket

if has ufw && ufw status 2>/dev/null | grep -q '^Status: active'; then
    added=$(ufw show added)
    rules=$(echo "$added" | sed -n 's|^ufw allow \([0-9,]*/[a-z]*\).*|\1|p' | tr '\n' ' ')
    [ "$(echo "$added" | grep -cE '^ufw route allow (in|out) on rc\+$')" != 2 ] || rules="$rules forwarding"
    echo "firewall=ufw $rules"
fi
if has firewall-cmd && firewall-cmd --quiet --state 2>/dev/null; then
    rules=$(firewall-cmd --list-ports)
    ! firewall-cmd --quiet --zone=trusted --query-interface=rc+ || rules="$rules forwarding"
    echo "firewall=firewalld $rules"
fi
if systemctl --quiet is-active docker.service 2>/dev/null; then
    echo "firewall=docker $(! systemctl --quiet is-active rcon-beside-docker.service || echo forwarding)"
fi

sed 's/^/certificate=/' /var/lib/rcond/identity/node.crt 2>/dev/null || true
echo end=yes
