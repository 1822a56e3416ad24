# An application that runs from its source directory. An anonymous volume hides the node_modules of that directory.
services:
  web:
    image: busybox
    restart: unless-stopped
    stop_signal: SIGKILL
    working_dir: /app
    command: httpd -f -p 3000 -h public
    environment:
      NODE_ENV: ${NODE_ENV:-production}
    volumes:
      - .:/app
      - /app/node_modules
    post_start:
      - command: sh -c 'echo $$NODE_ENV >/tmp/started'
    pre_stop:
      - command: sh -c 'echo stopped >>/app/stops'
