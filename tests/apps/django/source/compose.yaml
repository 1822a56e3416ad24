x-app: &app
  build: .
  environment:
    DATABASE_PASSWORD: example
    SECRET_KEY: example
  depends_on:
    migrate: {condition: service_completed_successfully}
    redis: {condition: service_started}

x-on-manager: &on-manager
  placement:
    constraints: [node.role == manager]

services:
  web:
    <<: *app
    deploy:
      replicas: 2
      x-rcon:
        routes: ["archive.test:8000"]

  worker:
    <<: *app
    command: celery --app archive worker --concurrency 2 --loglevel info
    deploy:
      placement:
        constraints: [node.role == worker]

  migrate:
    <<: *app
    command: python -m django migrate
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres
    environment:
      POSTGRES_PASSWORD: example
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -U postgres
      interval: 5s
      retries: 5
    deploy: *on-manager

  redis:
    image: redis
    deploy: *on-manager

volumes:
  db:
