#!/bin/sh
# package.sh PROGRAMS VERSION TO [deb|tarball]: makes a tarball and a Debian package, or one of them alone, of the programs in the directory PROGRAMS,
# and prints their paths.
#
# The tarball holds the same files but for /etc, from the root of the file system: `tar -C / --no-same-owner -xzf rcon-….tar.gz` installs it.
#
# `rconctl swarm provision` runs this on hosts that may lack binutils (RCON_STRIP=true) and dpkg. It carries a copy of each file that is required here.
#
# For programs of another architecture, RCON_ARCH is Debian's name of it, RCON_MACHINE that of `uname -m`, and RCON_EMULATOR runs them.
# RCON_LICENSES names a file that also has the licences of the dependencies.
set -eu
programs=$(readlink -f "$1") version=$2 to=$3 only=${4:-}
here=$(dirname "$(readlink -f "$0")")
: "${SOURCE_DATE_EPOCH:=$(date +%s)}"
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
umask 022

put() { # MODE FROM TO
    install -D -m "$1" "$2" "$root/$3"
}
for program in rcond rconctl rcon-shim; do
    put 755 "$programs/$program" "usr/bin/$program"
    "${RCON_STRIP:-strip}" --strip-unneeded "$root/usr/bin/$program"
done
put 644 "$here/systemd/rcond.service" usr/lib/systemd/system/rcond.service
put 644 "$here/systemd/rcon-beside-docker.service" usr/lib/systemd/system/rcon-beside-docker.service
put 755 "$here/beside-docker.sh" usr/libexec/rcon/beside-docker
put 755 "$here/docker-socket.sh" usr/libexec/rcon/docker-socket
put 644 "$here/systemd/sysctl.conf" usr/lib/sysctl.d/60-rcon.conf
put 644 "$here/systemd/modules.conf" usr/lib/modules-load.d/rcon.conf
put 644 "$here/systemd/sysusers.conf" usr/lib/sysusers.d/rcon.conf
put 644 "$here/systemd/unmanaged.network" usr/lib/systemd/network/05-rcon.network
put 644 "$here/network-manager.conf" usr/lib/NetworkManager/conf.d/60-rcon.conf
put 644 "$here/rcond.toml" usr/share/doc/rcon/rcond.toml
put 644 "$here/README.md" usr/share/doc/rcon/README.md
# Provisioning does not carry the manual.
for page in "$here"/../docs/*.md "$here"/../docs/*/*.md "$here"/../docs/*.png; do
    [ ! -f "$page" ] || put 644 "$page" "usr/share/doc/rcon/${page#"$here"/../}"
done
put 644 "${RCON_LICENSES:-$here/../LICENSE}" usr/share/doc/rcon/copyright
put 644 "$here/needrestart.conf" usr/share/rcon/needrestart.conf
echo "$version" >"$root/usr/share/rcon/version"

run() { # PROGRAM ARGUMENT…
    program=$programs/$1
    shift
    ${RCON_EMULATOR:-} "$program" "$@"
}
completion() { # SHELL TO
    mkdir -p "$root/${2%/*}"
    run rconctl completion "$1" >"$root/$2"
}
completion bash usr/share/bash-completion/completions/rconctl
completion zsh usr/share/zsh/vendor-completions/_rconctl
completion fish usr/share/fish/vendor_completions.d/rconctl.fish

run rconctl manual "$root/usr/share/man/man1"
mkdir -p "$root/usr/share/man/man8"
run rcond manual >"$root/usr/share/man/man8/rcond.8"
find "$root/usr/share/man" -type f -exec gzip -9n {} +

mkdir -p "$to"
# The newest symbols of glibc that a program asks for say which one it needs.
set -- "$root/usr/bin/rcond" "$root/usr/bin/rconctl"
glibc=$({ objdump -T "$@" 2>/dev/null || cat "$@"; } | LC_ALL=C grep -ao 'GLIBC_[0-9][0-9.]*' | sort -Vu | tail -n1)
if [ "$(printf '%s\nGLIBC_2.34\n' "$glibc" | sort -V | tail -n1)" != GLIBC_2.34 ]; then
    echo "warning: these programs need glibc ${glibc#GLIBC_}; built on Debian 12, they run on distributions from 2021 on" >&2
fi

if [ "$only" != deb ]; then
    tarball=$to/rcon-$version-${RCON_MACHINE:-$(uname -m)}.tar.gz
    tar -C "$root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -czf "$tarball" usr
    echo "$tarball"
    [ -z "$only" ] || exit 0
fi

put 644 "$here/rcond.toml" etc/rcond/rcond.toml
put 644 "$here/needrestart.conf" etc/needrestart/conf.d/rcon.conf
mkdir "$root/DEBIAN"
printf '%s\n' /etc/needrestart/conf.d/rcon.conf /etc/rcond/rcond.toml >"$root/DEBIAN/conffiles"
install -m 755 "$here/debian/postinst" "$here/debian/prerm" "$here/debian/postrm" "$root/DEBIAN/"
architecture=${RCON_ARCH:-$(dpkg --print-architecture)}
# Unlike the figure of du, this is the same on every file system.
size=$(($(find "$root/usr" "$root/etc" -type f -exec cat {} + | wc -c) / 1024))
find "$root" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
sed "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@SIZE@/$size/; s/@GLIBC@/${glibc#GLIBC_}/" "$here/debian/control" >"$root/DEBIAN/control"
package=$to/rcon_${version}_$architecture.deb
dpkg-deb --root-owner-group --build "$root" "$package" >/dev/null
echo "$package"
