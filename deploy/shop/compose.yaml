# A shop that takes orders: nginx -> app -> Redis (a queue) -> worker -> PostgreSQL. docs/stacks.md deploys it.

x-probes: &probes
  interval: 10s
  start_period: 2m
  start_interval: 1s

x-database-client: &database-client
  image: &postgres postgres:17-alpine
  user: postgres
  environment: {PGHOST: db, PGUSER: shop, PGDATABASE: shop}
  secrets: [db_password]
  networks: [back]

services:
  web:
    image: nginx:1.27-alpine
    ports: ["${PORT:-8080}:80"]
    configs: [{source: site, target: /etc/nginx/conf.d/default.conf}]
    networks: [front]
    healthcheck: {<<: *probes, test: "wget -qO /dev/null http://127.0.0.1/health"}
    depends_on: {app: {condition: service_healthy}}
    deploy:
      replicas: 2
      x-rcon:
        # Served on HTTPS once the cluster has an --acme-email, and the name points to its nodes.
        routes: ["${SHOP_HOST:-shop.example.org}:80"]
        # It answers everybody, but opens no connection outside the stack's networks (docs/network-policy.md).
        allow_to: none

  app:
    build: ./app
    init: true
    networks: [front, back]
    healthcheck: {<<: *probes, test: "wget -qO /dev/null http://127.0.0.1:8000/cgi-bin/shop/health"}
    depends_on: {redis: {condition: service_healthy}}
    deploy:
      replicas: 2
      x-rcon: {allow_from: ["web:8000"], allow_to: none}

  worker:
    <<: *database-client
    entrypoint: sh /worker
    init: true
    configs: [worker]
    depends_on: {migrate: {condition: service_completed_successfully}}

  migrate:
    <<: *database-client
    entrypoint: sh -c
    command:
      - >-
        PGPASSWORD=$$(cat /run/secrets/db_password)
        psql -c 'CREATE TABLE IF NOT EXISTS orders (id uuid PRIMARY KEY, item text NOT NULL)'
    depends_on: {db: {condition: service_healthy}}

  redis:
    image: redis:7-alpine
    command: redis-server --appendonly yes --protected-mode no
    volumes: ["queue:/data"]
    networks: [back]
    healthcheck: {<<: *probes, test: "redis-cli ping | grep -q PONG"}
    deploy:
      x-rcon: {allow_from: ["app:6379", "worker:6379"]}

  db:
    image: *postgres
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["orders:/var/lib/postgresql/data"]
    networks: [back]
    healthcheck: {<<: *probes, test: "pg_isready -q -h 127.0.0.1 -U shop"}
    deploy:
      x-rcon: {allow_from: ["worker:5432", "migrate:5432"]}

networks:
  front: {driver_opts: {encrypted: "true"}}
  back: {driver_opts: {encrypted: "true"}, internal: true}

# A task with a volume stays on the node that has it.
volumes:
  orders:
  queue:

secrets:
  db_password: {file: ./db_password}

configs:
  site: {file: ./nginx.conf}
  worker: {file: ./worker.sh}
