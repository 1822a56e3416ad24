# shellcheck shell=sh disable=SC2154
# Installs the file on standard input, and leaves its rcond running.
# Variables: format (deb, tarball or programs), kind (deb or tarball), version, size.
work=/var/cache/rcon-provision
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

# The package lists of a new host are empty or outdated. A host without network access may have all that it needs.
update_lists() {
    has nft || apt_get update || true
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

install_deb() {
    mv upload rcon.deb
    require_version "$(dpkg-deb --field rcon.deb Version)"
    update_lists
    # apt refuses to work after an interrupted dpkg, and does not unpack a version again that dpkg has begun.
    [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confdef --force-confold --configure --pending || true
    case $(dpkg-query --show --showformat='${db:Status-Status}' rcon 2>/dev/null || true) in
        half-* | unpacked) dpkg --force-confdef --force-confold --install rcon.deb || true ;;
    esac
    apt_get install --no-remove ./rcon.deb || apt_get install --no-remove --no-install-recommends ./rcon.deb || {
        # dpkg does not say why rcond did not start.
        systemctl --quiet is-active rcond.service || journalctl --quiet --unit rcond.service --lines 12 --output cat --no-pager
        return 1
    }
}

install_dependency() {
    if has apt-get; then
        apt_get install --no-remove "$1"
    elif has dnf; then
        dnf install -y "$1"
    elif has zypper; then
        zypper --non-interactive install "$1"
    else
        return 1
    fi
}

install_tarball() {
    mkdir tree
    tar -C tree --no-same-owner -xzf upload
    # Nothing is replaced by programs that cannot run here.
    program=$(tree/usr/bin/rcond --version)
    require_version "$(cat tree/usr/share/rcon/version 2>/dev/null || echo "${program#* }")"
    ! has apt-get || update_lists
    has nft || install_dependency nftables || fail "nftables is missing, and could not be installed"
    is_first=$([ -e /usr/bin/rcond ] && [ ! -e "$unpacking" ] || echo yes)
    touch "$unpacking"
    sync "$unpacking"
    tar -C / --no-same-owner --no-overwrite-dir -xzf upload
    (cd tree && find usr -type f) | (cd / && xargs sync)
    [ ! -e /usr/lib/sysusers.d/rcon.conf ] || systemd-sysusers rcon.conf
    if [ -n "$is_first" ]; then
        # The next boot does this too. The doctor names what the kernel lacks.
        /usr/lib/systemd/systemd-modules-load /usr/lib/modules-load.d/rcon.conf || true
        /usr/lib/systemd/systemd-sysctl /usr/lib/sysctl.d/60-rcon.conf || true
    fi
    systemctl daemon-reload
    rm "$unpacking"
}

main_pid() {
    systemctl show --property=MainPID --value rcond.service
}

install_rcon() {
    before=$(main_pid)
    [ "$format" != programs ] || pack_programs
    if [ "$kind" = deb ]; then install_deb; else install_tarball; fi
    systemctl --quiet enable rcond.service
    # A Debian package has restarted it, unless the service was disabled or a policy forbids that.
    case $(main_pid) in
        0 | "$before") restart_rcond ;;
    esac
}

lock
rm -rf "$work"
mkdir -p "$work"
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >upload
[ "$(wc -c <upload)" -eq "$size" ] || fail "the upload is incomplete"
# The output goes to a file, because writing to a lost connection would kill dpkg halfway.
set +e
(set -e && install_rcon) >log 2>&1 </dev/null 9>&-
status=$?
[ $status = 0 ] || tail -n 20 log >&2
exit $status
