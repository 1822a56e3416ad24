# shellcheck shell=bash
# Makes the base images from the busybox in ./base, and starts servers on the host's loopback. `client` takes Docker's words.
umask 022

# Each image is exported and read, so the base has only the commands that cases use.
find base/bin -type l -delete
for name in awk cat chmod chown cp dirname echo env fallocate false find grep gzip id ln md5sum mkdir mkfifo mknod mv ping rm sh sha256sum \
    sort stat touch tr true wc whoami; do
    ln -s busybox "base/bin/$name"
done

# `look PATH…` records in the image what a step sees: its user, environment and working directory, and these trees.
cat >base/bin/look <<'END'
#!/bin/sh
{
    echo "look $*: $(id)"
    umask
    export -p
    [ $# = 0 ] || find "$@" -exec stat -c '%A %u:%g %N' {} + -type f -exec md5sum {} + 2>&1 | sort
} >>/tmp/seen
END
chmod 755 base/bin/look
install -m 666 /dev/null base/tmp/seen
printf '%s\n' 'web:x:1000:1001::/home/web:/bin/sh' 'node:x:1002:1002::/home/node:/bin/sh' >>base/etc/passwd
printf '%s\n' 'web:x:1001:' 'node:x:1002:' 'crew:x:60:web' >>base/etc/group

install -d -m 2775 -o 1000 -g 60 base/opt/shared
install -d -m 750 -o 1000 -g 1001 base/opt/own base/home/web
mkdir base/out
echo file >base/opt/file
echo old >base/opt/own/a.txt
ln base/opt/file base/opt/twin
install -m 4755 -o 7 -g 8 base/opt/file base/opt/shared/setuid
cp base/opt/file base/opt/own/capable
setcap cap_net_bind_service=ep base/opt/own/capable
ln -s own base/opt/relative
ln -s /opt/shared base/opt/absolute
ln -s file base/opt/to-file
ln -s /nowhere/yet base/opt/dangling

tar -cf base.tar --numeric-owner --xattrs -C base .
client import base.tar base
client import -c 'ENV A=inherited PATH=/bin' -c 'WORKDIR /opt/own' -c 'CMD ["inherited"]' -c 'ENTRYPOINT ["/bin/env"]' \
    -c 'LABEL k=inherited' -c 'EXPOSE 81' -c 'VOLUME /opt/shared' base.tar configured
client import -c 'ONBUILD ARG A=trigger' -c "ONBUILD COPY a.txt /triggered/\$A" base.tar triggering

mkdir -p served/repo.git/sub
echo download >served/file.txt
tar -cf served/pack.tar --mtime @0 -C served file.txt
(
    cd served/repo.git || exit
    export GIT_CONFIG_GLOBAL=/dev/null GIT_{AUTHOR,COMMITTER}_{NAME=Ada,EMAIL=ada@example.org,DATE=2020-01-01T00:00:00Z}
    git init --quiet --initial-branch main
    echo first >version
    install -m 755 version sub/script
    ln -s ../version sub/link
    git add .
    git commit --quiet --message first
    git tag v1
    echo second >version
    git commit --quiet --all --message second
)
busybox httpd -p 127.0.0.1:8049 -h served
git daemon --detach --export-all --listen=127.0.0.1 --base-path="$PWD/served"
ssh-agent -a "$SSH_AUTH_SOCK"
