# Backs up the shop's PostgreSQL to S3 with restic. Deploy it together with compose.yaml, as docs/backups.md describes.

x-backup: &backup
  # pg_basebackup must not be older than the server.
  image: postgres:17-alpine
  user: postgres
  entrypoint: sh /backup
  init: true
  environment: {PGHOST: db, PGUSER: shop}
  configs: [backup]
  secrets: [db_password, restic]
  volumes: ["tools:/tools:ro"]
  networks: [back, egress]
  depends_on:
    db: {condition: service_healthy}
    tools: {condition: service_completed_successfully}
    migrate: {condition: service_completed_successfully}

services:
  backup:
    <<: *backup
    deploy:
      mode: replicated-job
      restart_policy: {condition: on-failure, max_attempts: 5}
      x-rcon: {schedule: "${BACKUP_SCHEDULE:-0 * * * *}"}

  # Runs when it is deployed, and again with `rconctl service update --force shop_backup-now`.
  backup-now:
    <<: *backup
    deploy:
      mode: replicated-job
      restart_policy: {condition: none}

  # No official image has both PostgreSQL and restic, so this job copies the program to a volume. The backups run on that volume's node.
  tools:
    image: restic/restic:0.18.0
    entrypoint: sh -c
    command: ["cp /usr/bin/restic /tools/new && mv /tools/new /tools/restic && sync /tools/restic /tools"]
    volumes: ["tools:/tools"]
    network_mode: none

  # The server must accept replication connections, and keep its WAL until a backup has fetched it.
  db:
    command: postgres -c hba_file=/etc/pg_hba.conf -c wal_keep_size=256MB
    configs: [{source: hba, target: /etc/pg_hba.conf}]
    deploy:
      # These are added to the entries of compose.yaml.
      x-rcon: {allow_from: ["backup:5432", "backup-now:5432"]}

networks:
  # `back` is internal, so S3 is reached through this one.
  egress: {driver_opts: {encrypted: "true"}}

volumes:
  tools:

secrets:
  restic: {file: ./restic.env}

configs:
  backup: {file: ./backup.sh}
  hba:
    content: |
      local all all trust
      host all all all scram-sha-256
      host replication shop all scram-sha-256
