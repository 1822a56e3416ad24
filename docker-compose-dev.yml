# A cluster of three hosts in containers of a Docker Engine, joined, with the encrypted network `backend`; for docker-compose 1.27 and later, and
# for `docker compose`. No image is pulled: `./dev image` makes the hosts' out of the programs of this repository.
#
#     ./dev image
#     docker-compose -f docker-compose-dev.yml up -d
#     docker-compose -f docker-compose-dev.yml exec h1 ready         # waits until all is there, and shows the nodes
#     docker-compose -f docker-compose-dev.yml exec h2 rconctl run -d --name web --network backend busybox httpd -f -h /www
#     docker-compose -f docker-compose-dev.yml exec h3 rconctl run --rm --network backend busybox wget -qO- http://web
#     docker-compose -f docker-compose-dev.yml down -v
#
# For trying things out, and nothing else: with what these containers may do, they are no wall between their processes and the machine.

x-host: &host
  image: rcon-host
  build: ${RCON_IMAGE:-target/image}
  # What a host needs to make namespaces, mounts and devices; `privileged` would be more, and is refused where the engine itself has not all of it.
  cap_add: [SYS_ADMIN, NET_ADMIN, SYS_PTRACE, DAC_READ_SEARCH]
  security_opt: ["seccomp=unconfined", "apparmor=unconfined"]
  device_cgroup_rules: ["a *:* rwm"]
  devices: [/dev/net/tun]
  # Passed on if it is set, as in the test lab, whose daemons refuse outside registries.
  environment: [RCON_LAB_NETWORKS]
  restart: unless-stopped
  # As on a machine, /run is empty after a boot.
  tmpfs: /run:exec
  healthcheck:
    test: ["CMD", "ready", "--quiet"]
    interval: 10s
    timeout: 10s

services:
  h1:
    <<: *host
    hostname: h1
    environment: [RCON_LAB_NETWORKS, NETWORK=backend]
    networks: {hosts: {ipv4_address: 172.31.99.11}}
    volumes: ["h1:/var/lib/rcond", "token:/token"]
  h2:
    <<: *host
    hostname: h2
    networks: {hosts: {ipv4_address: 172.31.99.12}}
    volumes: ["h2:/var/lib/rcond", "token:/token"]
  h3:
    <<: *host
    hostname: h3
    networks: {hosts: {ipv4_address: 172.31.99.13}}
    volumes: ["h3:/var/lib/rcond", "token:/token"]

networks:
  hosts:
    # Nodes keep their addresses, as on a machine.
    ipam: {config: [{subnet: 172.31.99.0/24}]}

volumes:
  h1:
  h2:
  h3:
  # Where the first host leaves the others the token to join with.
  token:
