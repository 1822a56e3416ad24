#!/bin/bash
# mixed.sh PAGE_BYTES: run in an empty directory, on a lab of the x86-64 manager h1 and the ARM64 worker h2. Each has its own localhost/base.
set -euo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR

on() { "$RCON_BIN_DIR/xtask" lab exec "$1" -- "${@:2}"; }
h1() { on h1 rconctl "$@"; }
h2() { on h2 rconctl "$@"; }
step() { echo "== $1 (after $SECONDS s)"; }

# prints TEXT COMMAND…: its output is that, with the lines sorted and joined.
prints() {
    local found
    found=$("${@:2}" | sort | xargs) || return
    [[ $found == "$1" ]] || { echo "${*:2}: expected '$1', found '$found'" >&2 && false; }
}

eventually() {
    local end=$((SECONDS + 240))
    until "$@" 2>/dev/null; do
        ((SECONDS < end)) || { "$@"; return; }
        sleep 1
    done
}

deploy() { h1 stack deploy --quiet -c "$PWD/compose.yaml" "$@" app; }
tasks() { h1 service ps --quiet app_web | sort | xargs; }
nodes() { h1 service ps --format '{{.Node}}' "$1"; }
# The distinct answers of the route at an address.
answers() { on fabric curl -fsS -m 30 -H 'Host: web.test' "http://$1/?[1-12]" | sort -u; }
served_by_both() {
    for address in 10.99.0.11 10.99.0.12; do eventually prints "aarch64-$1 x86_64-$1" answers "$address"; done
}
overlay_links() { on h2 nsenter --net=/run/rcond/netns/rcon-overlay ip -oneline link show type wireguard | wc -l; }

step 'seccomp, --init and limits'
prints "$1" on h2 getconf PAGESIZE
run=(run --rm --network none)
prints 'Seccomp: 2' h2 "${run[@]}" localhost/base grep Seccomp: /proc/self/status
prints refused h2 "${run[@]}" localhost/base sh -c 'unshare -U true || echo refused'
h2 "${run[@]}" --security-opt seccomp=unconfined localhost/base unshare -U true
prints 'PPid: 1' h2 "${run[@]}" --init localhost/base grep PPid /proc/self/status
prints 33554432 h2 "${run[@]}" --memory 32m localhost/base cat /sys/fs/cgroup/memory.max

step 'a build for each architecture, behind a route'
mkdir web
echo 1 >web/version
head -c 20000 /dev/urandom >key
cat >compose.yaml <<'END'
services:
  # Runs nowhere on ARM64, but is the base of a service that does.
  base:
    image: localhost/common
    build: {context: web, dockerfile_inline: "FROM localhost/base\nRUN uname -m >/machine && head -c 2000000 /dev/zero >/www/large"}
    command: "true"
    deploy: {replicas: 0, placement: {constraints: [node.role==manager]}}
  web:
    image: localhost/web
    build: web
    init: true
    secrets: [key]
    deploy:
      mode: global
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
      x-rcon: {routes: ["host=web.test,port=80,tls=none"], stop_drain: 1s}
networks: {default: {driver_opts: {encrypted: "true"}}}
secrets: {key: {file: key}}
END
cat >web/Dockerfile <<'END'
FROM localhost/common
COPY version /
RUN echo $(cat /machine)-$(cat /version) >/www/index.html
CMD ["httpd", "-f", "-h", "/www"]
END
deploy --build
served_by_both 1
before=$(tasks)
deploy --build
deploy
prints "$before" tasks

step 'a second service gets both architectures'
image() { h1 service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' "$1"; }
h1 service create --detach --name second --replicas 0 localhost/web
prints "$(image app_web)" image second
h1 service rm second

step 'a rollback after the ARM64 node has lost its images'
echo 2 >web/version
deploy --build
served_by_both 2
h1 node update --availability drain h2
eventually prints '' h2 ps --quiet
on h2 sh -c 'rconctl ps -aq | xargs -r rconctl rm --force'
h2 image ls --format '{{.ID}} {{.Repository}}' | awk '$2 != "localhost/base" {print $1}' | on h2 xargs rconctl rmi --force
h1 image prune --force
h1 service rollback --quiet app_web
h1 node update --availability active h2
served_by_both 1

step 'kernel and userspace WireGuard'
# Each task downloads a large file from both.
transfers() {
    # shellcheck disable=SC2016
    local download='for address in $(nslookup -type=a tasks.web. | sed -n "s/^Address: \([0-9.]*\)$/\1/p"); do timeout 60 wget -qO- $address/large; done | wc -c'
    for host in h1 h2; do "$host" exec "$("$host" ps --quiet)" sh -c "$download"; done
}
prints 1 overlay_links
eventually prints '4000000 4000000' transfers
on h2 sh -c 'echo install wireguard /bin/false >/etc/modprobe.d/lab.conf; sync'
"$RCON_BIN_DIR/xtask" lab off h2
"$RCON_BIN_DIR/xtask" lab on h2
eventually prints '4000000 4000000' transfers
prints 0 overlay_links

step 'unpinned images'
h1 tag localhost/base localhost/pc
h2 tag localhost/base localhost/pi
create=(service create --quiet --no-resolve-image --init --update-monitor 1s)
h1 "${create[@]}" --name pc --replicas 2 localhost/pc sleep 1d
prints 'h1 h1' nodes pc
on h1 curl -fsS --unix-socket /run/rcond/docker.sock -H Content-Type:application/json http://localhost/services/create \
    -d '{"Name": "pi", "Mode": {"Replicated": {"Replicas": 2}}, "TaskTemplate": {"ContainerSpec": {"Image": "localhost/pi", "Args": ["sleep", "1d"], "Init": true}}}'
eventually prints 'h2 h2' nodes pi
h1 service rm pc pi

step 'a base image that is no longer built for ARM64, where its old tag remains'
h2 tag localhost/base localhost/common
sed 's,^    image: localhost/common$,&\n    platform: linux/amd64,' compose.yaml >narrowed.yaml
if h1 stack deploy --quiet --build -c "$PWD/narrowed.yaml" app 2>error; then false; fi
grep -F 'for arm64' error

step 'a base image that exists for one architecture'
sed -i s,localhost/common,localhost/pc, web/Dockerfile
before=$(tasks)
if deploy --build 2>error; then false; fi
cat error
grep -qF node.platform.arch==amd64 error
prints "$before" tasks
sed -i 's,^      mode: global$,&\n      placement: {constraints: [node.platform.arch==amd64]},' compose.yaml
deploy --build
eventually prints '' h2 ps --quiet

step 'a volume moves there and back'
h1 node update --availability pause h2
h1 "${create[@]}" --name db --mount src=data,dst=/data localhost/base sleep 1d
h1 node update --availability active h2
h1 service exec db sh -c 'cd /data; head -c 3000000 /dev/urandom >file; dd if=file of=sparse bs=4096 count=1 seek=301; sha256sum file sparse >sums'
for target in h2:aarch64 h1:x86_64; do
    h1 volume move data "${target%:*}"
    eventually prints "${target#*:}" h1 service exec db sh -c 'cd /data && sha256sum -cs sums && uname -m'
done

step 'a backup is restored there and back'
h1 swarm backup --key-file "$PWD/backup.key" >cluster.backup
h2 swarm leave --force
h1 swarm leave --force
h2 swarm restore --advertise-addr 10.99.0.12 --key-file "$PWD/backup.key" - <cluster.backup
prints 'app_base app_web db' h2 service ls --format '{{.Name}}'
h2 service rm db
h2 swarm backup --key-file "$PWD/backup.key" >cluster.backup
h2 swarm leave --force
h1 swarm restore --advertise-addr 10.99.0.11 --key-file "$PWD/backup.key" - <cluster.backup
prints 'app_base app_web' h1 service ls --format '{{.Name}}'
step 'all steps have passed'
