# A mail suite with a resolver of its own at a fixed address. Its configuration is beside this file.
version: "2.4"

x-common: &common
  image: busybox
  restart: always
  stop_signal: SIGKILL

services:
  resolver:
    <<: *common
    command: httpd -f -h /etc/resolver
    volumes:
      - ./conf/resolver.conf:/etc/resolver/resolver.conf:ro
    networks:
      default:
        ipv4_address: 172.30.5.254

  smtp:
    <<: *common
    hostname: mail.example.test
    command: sh -c 'echo smtp >/www/index.html; exec httpd -f -p 25 -h /www'
    dns:
      - 172.30.5.254
    volumes:
      - ./conf/smtp.conf:/etc/smtp/smtp.conf:z
      - ./conf/templates:/etc/smtp/templates:ro
      - mailboxes:/var/mail
    depends_on:
      - resolver

  backup:
    <<: *common
    command: sleep 1d
    volumes_from:
      - smtp

  webmail:
    <<: *common
    command: sleep 1d
    dns:
      - 172.30.5.254
    links:
      - smtp:mx

volumes:
  mailboxes:

networks:
  default:
    driver: bridge
    ipam:
      driver: default
      config:
        - subnet: 172.30.5.0/24
