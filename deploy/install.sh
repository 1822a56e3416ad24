#!/bin/sh
# Installs rconctl from a release, on Linux or macOS.
#
#   RCON_RELEASE_URL   the directory with the release's files (default: the release that this script came with)
#   RCON_INSTALL_DIR   where rconctl goes (default: /usr/local/bin if that is writable, otherwise ~/.local/bin)
set -eu
published_at=

fail() {
    printf 'error: %s\n  hint: %s\n' "$1" "$2" | sed 's|://[^/]*@|://|' >&2 # without a mirror's login
    exit 1
}

fetch() { # NAME MAX_BYTES
    curl --disable --fail --silent --show-error --location --globoff --proto "$protocols" --connect-timeout 60 --speed-time 60 --max-time 3600 \
        --max-filesize "$2" --output "$work/$1" "$url/$(echo "$1" | sed 's/+/%2B/g')" ||
        fail "could not download $url/$1" "check that curl is installed and reaches that address, and that $to has free space"
}

main() {
    url=${RCON_RELEASE_URL:-$published_at}
    url=${url%/}
    case $url in
        https://*) protocols='=https' ;;
        http://*)
            protocols='=http,https'
            echo 'warning: the release is downloaded without TLS, so its checksums do not protect against tampering' >&2
            ;;
        *) fail "the URL of the release is not known" "set RCON_RELEASE_URL to the https:// address of the directory with its SHA256SUMS" ;;
    esac
    target=$(uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/arm64/aarch64/')
    from_source='build it in a clone: cargo install --locked --path crates/bin/rconctl'
    to=${RCON_INSTALL_DIR:-$([ -w /usr/local/bin ] && echo /usr/local/bin || echo "$HOME/.local/bin")}
    case $to in \~ | \~/*) to=$HOME${to#?} ;; esac # The shell leaves a quoted ~ as it is.
    command -v sha256sum >/dev/null || command -v shasum >/dev/null || fail "there is no program to verify the checksum" "install sha256sum or shasum"
    # Beside the destination, so that the last step is a rename, and because /tmp may be mounted noexec.
    work=$(mkdir -p "$to" && mktemp -d "$to/.rconctl.XXXXXX") || fail "cannot write to $to" "set RCON_INSTALL_DIR to another directory"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' HUP INT TERM

    fetch SHA256SUMS 262144
    line=$(grep -m 1 -E "^[0-9a-f]{64}  rconctl-[0-9A-Za-z.+]+-$target\.tar\.gz\$" "$work/SHA256SUMS") ||
        fail "$url has no rconctl for $target" "$from_source"
    name=${line##* }
    fetch "$name" 268435456
    digest=$(if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$work/$name")
    [ "${digest%% *}" = "${line%% *}" ] || fail "the checksum of $name is not the one in SHA256SUMS" "nothing was installed; try again, or use another mirror"
    tar -xzOf - rconctl <"$work/$name" >"$work/rconctl"
    chmod 755 "$work/rconctl"
    version=$("$work/rconctl" --version) || fail "rconctl does not run here; it needs glibc 2.34 or macOS 11, and $to must not be mounted noexec" "$from_source"
    mv -f "$work/rconctl" "$to/"
    echo "Installed $version in $to."
    [ "$(command -v rconctl)" = "${to%/}/rconctl" ] || echo "To use it, put $to at the start of your PATH."
}

# On the last line, so that a truncated download of this script does nothing.
main
