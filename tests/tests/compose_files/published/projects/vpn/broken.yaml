services:
  wireguard:
    healthcheck:
      test: "false"
      retries: 1
