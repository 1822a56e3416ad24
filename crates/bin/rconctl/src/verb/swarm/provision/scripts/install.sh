# shellcheck shell=sh disable=SC2034,SC2154
# Installs rcon in two steps, between which rconctl checks the quorum. `prepare` takes the file on standard input, and does all that may take
# long. `activate` leaves the new rcond running; if another apt runs, it prints $busy instead of waiting. `discard` removes what was prepared.
# Variables: step, format (deb, tarball or programs), kind (deb or tarball), version, size, busy.
work=/var/cache/rcon-provision
locked_status=75
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

# The package lists of a new host are empty or outdated. A host without network access may have all that it needs.
update_lists() {
    { has nft && has mkfs.btrfs; } || apt_get update || true
}

require_version() {
    [ "$1" = "$version" ] || fail "the upload has version $1 instead of $version"
}

pack_programs() {
    tar --no-same-owner -xf upload
    rm upload
    require_version "$(programs/rcond --version | cut -d' ' -f2)"
    packed=$(RCON_STRIP=true DPKG_DEB_COMPRESSOR_TYPE=none sh deploy/package.sh programs "$version" packed "$kind")
    mv "$packed" upload
}

prepare_deb() {
    mv upload rcon.deb
    require_version "$(dpkg-deb --field rcon.deb Version)"
    update_lists
    apt_get install --download-only --no-remove ./rcon.deb && return
    # Both fail after an interrupted dpkg. Its repair may restart rcond, so it belongs to the next step.
    if apt_get install --download-only --no-remove --no-install-recommends ./rcon.deb; then touch no-recommends; fi
}

install_deb() {
    apt_patience=0
    # apt refuses to work after an interrupted dpkg, and does not unpack a version again that dpkg has begun.
    [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confdef --force-confold --configure --pending || true
    case $(dpkg-query --show --showformat='${db:Status-Status}' rcon 2>/dev/null || true) in
        half-* | unpacked) dpkg --force-confdef --force-confold --install rcon.deb || true ;;
    esac
    if [ ! -e no-recommends ]; then
        apt_get install --no-remove ./rcon.deb && return
        ! is_apt_locked || exit $locked_status
    fi
    apt_get install --no-remove --no-install-recommends ./rcon.deb || {
        ! is_apt_locked || exit $locked_status
        # dpkg does not say why rcond did not start.
        systemctl --quiet is-active rcond.service || explain_failed_start
        return 1
    }
}

prepare_tarball() {
    mkdir tree
    tar -C tree --no-same-owner -xzf upload
    # Nothing is replaced by programs that cannot run here.
    program=$(tree/usr/bin/rcond --version)
    require_version "$(cat tree/usr/share/rcon/version 2>/dev/null || echo "${program#* }")"
    ! has apt-get || update_lists
    require_program nft nftables
    try_btrfs_programs
}

install_tarball() {
    is_first=$([ -e /usr/bin/rcond ] && [ ! -e "$unpacking" ] || echo yes)
    touch "$unpacking"
    sync "$unpacking"
    tar -C / --no-same-owner --no-overwrite-dir -xzf upload
    (cd tree && find usr -type f) | (cd / && xargs sync)
    [ ! -e /usr/lib/sysusers.d/rcon.conf ] || systemd-sysusers rcon.conf
    if [ -d /etc/needrestart/conf.d ] && [ ! -e /etc/needrestart/conf.d/rcon.conf ] && [ -e /usr/share/rcon/needrestart.conf ]; then
        cp /usr/share/rcon/needrestart.conf /etc/needrestart/conf.d/rcon.conf
    fi
    if [ -n "$is_first" ]; then
        # The next boot does this too. The doctor names what the kernel lacks.
        /usr/lib/systemd/systemd-modules-load /usr/lib/modules-load.d/rcon.conf || true
        /usr/lib/systemd/systemd-sysctl /usr/lib/sysctl.d/60-rcon.conf || true
    fi
    systemctl daemon-reload
    for manager in NetworkManager systemd-networkd; do systemctl reload "$manager" 2>/dev/null || true; done
    rm "$unpacking"
}

main_pid() {
    systemctl show --property=MainPID --value rcond.service
}

prepare() {
    require_archivers
    [ "$format" != programs ] || pack_programs
    if [ "$kind" = deb ]; then prepare_deb; else prepare_tarball; fi
    echo "$version" >prepared
}

activate() {
    before=$(main_pid)
    if [ "$kind" = deb ]; then install_deb; else install_tarball; fi
    systemctl --quiet enable rcond.service
    # A Debian package has restarted it, unless the service was disabled or a policy forbids that.
    case $(main_pid) in
        0 | "$before") restart_rcond ;;
    esac
}

lock
trap 'rm -rf "$work"' EXIT
case $step in
    prepare)
        rm -rf "$work"
        mkdir -p "$work"
        cat >"$work/upload"
        [ "$(wc -c <"$work/upload")" -eq "$size" ] || fail "the upload is incomplete"
        ;;
    activate) grep -qsxF "$version" "$work/prepared" || fail "another provisioning has replaced the upload" ;;
    discard) exit ;;
esac
cd "$work"
# The output goes to a file, because writing to a lost connection would kill dpkg halfway.
set +e
(
    set -e
    if [ "$step" = prepare ]; then prepare; else activate; fi
) >log 2>&1 </dev/null 9>&-
status=$?
case $step:$status in
    prepare:0) trap - EXIT ;;
    activate:0) ;;
    "activate:$locked_status") trap - EXIT && echo "$busy" ;;
    *)
        tail -n 20 log >&2
        exit $status
        ;;
esac
