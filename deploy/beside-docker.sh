#!/bin/sh
# beside-docker start|stop: lets rcon's networks through the FORWARD chain, whose policy Docker sets to DROP.
#
# Docker keeps the rules in DOCKER-USER, also if the chain is there before it starts. What goes to Docker's own bridges stays subject to its rules.
set -eu
action=${1:?start or stop}

for iptables in iptables ip6tables; do
    # A host may have no IPv6.
    [ $iptables = iptables ] || $iptables -w -S FORWARD >/dev/null 2>&1 || continue
    $iptables -w -D DOCKER-USER -j RCON 2>/dev/null || true
    $iptables -w -F RCON 2>/dev/null && $iptables -w -X RCON
    [ "$action" = start ] || continue

    $iptables -w -N DOCKER-USER 2>/dev/null || true
    $iptables -w -N RCON
    $iptables -w -A RCON -o docker+ -j RETURN
    $iptables -w -A RCON -o br-+ -j RETURN
    $iptables -w -A RCON -i rc+ -j ACCEPT
    $iptables -w -A RCON -o rc+ -j ACCEPT
    $iptables -w -I DOCKER-USER -j RCON
done
