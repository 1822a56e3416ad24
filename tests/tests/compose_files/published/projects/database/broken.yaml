services:
  setup:
    command: "false"
