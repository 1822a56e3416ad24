services:
  web:
    post_start:
      - command: "false"
