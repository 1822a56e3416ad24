# A WireGuard container, and a client that has no network but that container's.
x-common: &common
  image: busybox
  restart: unless-stopped
  stop_signal: SIGKILL

services:
  wireguard:
    <<: *common
    container_name: tunnel
    command: sh -c 'ip address add $$(sed -n "s/^Address = //p" /config/wg0.conf) dev lo; exec sleep 1d'
    cap_add:
      - NET_ADMIN
    sysctls:
      - net.ipv4.conf.all.src_valid_mark=1
    volumes:
      - ./wg0.conf:/config/wg0.conf:ro
    ports:
      - 51820:51820/udp
      - 8080:80 # the client's page
    healthcheck:
      test: ip address show lo | grep -q 10.13.13.1
      interval: 1s
      retries: 30

  client:
    <<: *common
    command: sh -c 'echo client >/www/index.html; exec httpd -f -h /www'
    network_mode: service:wireguard
    depends_on:
      wireguard:
        condition: service_healthy

  dashboard:
    <<: *common
    command: sh -c 'echo dashboard >/www/index.html; exec httpd -f -h /www'
