# shellcheck shell=sh
# Follows apt.sh, and precedes install.sh.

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

# require_program PROGRAM PACKAGE
require_program() {
    has "$1" || install_dependency "$2" || fail "the package $2 is missing, and could not be installed"
}

# Minimal installations of RHEL and its rebuilds have no tar.
require_archivers() {
    require_program tar tar
    require_program gzip gzip
}

# Only standby volumes need it, and some distributions lack it.
try_btrfs_programs() {
    has mkfs.btrfs || install_dependency "$(has zypper && echo btrfsprogs || echo btrfs-progs)" || true
}
