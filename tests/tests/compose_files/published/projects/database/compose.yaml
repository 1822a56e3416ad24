# A wiki with its database in ./data, which does not exist yet, and a service that sets the database up once.
x-common: &common
  image: busybox
  restart: unless-stopped
  stop_signal: SIGKILL

services:
  db:
    <<: *common
    container_name: wiki-db
    command: sh -c 'cd /var/lib/db; test -e index.html || echo db >index.html; exec httpd -f -p 5432'
    volumes:
      - ./data:/var/lib/db
    expose:
      - "5432"
    networks: [backend]
    healthcheck:
      test: ["CMD", "wget", "-qO-", "http://db:5432/"]
      interval: 1s
      retries: 30

  setup:
    <<: *common
    restart: "no"
    command: sh -c 'echo tables >>/var/lib/db/schema'
    volumes:
      - ./data:/var/lib/db
    networks: [backend]
    depends_on:
      db:
        condition: service_healthy

  wiki:
    <<: *common
    command: sh -c 'echo wiki >/www/index.html; exec httpd -f -h /www'
    networks: [frontend, backend]
    depends_on:
      setup:
        condition: service_completed_successfully

  proxy:
    <<: *common
    command: sleep 1d
    networks: [frontend]

networks:
  frontend:
  backend:
    internal: true
