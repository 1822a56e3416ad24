#!/bin/sh
# docker-socket link|unlink: makes /var/run/docker.sock a symbolic link to rcon's socket on a host without Docker, or removes that link.
# Nothing that a running or enabled Docker Engine uses is touched.
set -eu
link=/run/docker.sock
target=rcond/docker.sock

remove_our_link() {
    if [ "$(readlink "$link" || true)" = "$target" ]; then rm "$link"; fi
}

docker_is_enabled() {
    systemctl --quiet is-enabled docker.socket 2>/dev/null || systemctl --quiet is-enabled docker.service 2>/dev/null
}

# A Docker Engine that was stopped leaves its socket file behind.
is_stale_socket() {
    [ ! -L "$link" ] && [ -S "$link" ] && ! grep -qE " (/var)?$link\$" /proc/net/unix
}

case ${1:-} in
    link)
        if [ ! -S "/run/$target" ] || docker_is_enabled; then
            remove_our_link
            exit
        fi
        if is_stale_socket; then rm "$link"; fi
        if [ ! -e "$link" ] && [ ! -L "$link" ]; then ln -sT "$target" "$link"; fi
        ;;
    unlink)
        remove_our_link
        ;;
    *)
        echo "usage: $0 link|unlink" >&2
        exit 2
        ;;
esac
