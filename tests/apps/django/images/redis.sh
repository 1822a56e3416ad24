# shellcheck shell=bash
# Redis, which accepts clients from other containers.
packages redis-tools
unpack redis-server
user redis 999 data
instructions 'USER redis' 'WORKDIR /data' 'VOLUME /data' 'EXPOSE 6379' 'CMD ["redis-server", "--protected-mode", "no"]'
