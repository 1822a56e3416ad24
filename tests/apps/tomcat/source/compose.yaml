services:
  catalog:
    build: .
    environment:
      CATALINA_OPTS: -Xmx256m
    deploy:
      x-rcon:
        routes: ["catalog.test:8080"]
