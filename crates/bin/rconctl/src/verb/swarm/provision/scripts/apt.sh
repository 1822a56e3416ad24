# shellcheck shell=sh
# Precedes install.sh. Writes the file apt.log in the current directory.

# A new host often runs apt by itself. apt waits for the locks of dpkg, but not for those of its lists and its archives.
apt_get() {
    deadline=$(($(date +%s) + 300))
    until apt-get -y -q -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@" >apt.log 2>&1; do
        if ! grep -q '^E: Could not get lock' apt.log || [ "$(date +%s)" -ge "$deadline" ]; then
            cat apt.log
            return 1
        fi
        sleep 2
    done
    cat apt.log
}
