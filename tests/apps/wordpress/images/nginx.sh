# shellcheck shell=bash
# nginx, with its sites in /etc/nginx/conf.d.
packages nginx
user www-data 33
sed -i 's/^worker_processes .*/worker_processes 2;/' etc/nginx/nginx.conf
ln -s /dev/stdout var/log/nginx/access.log
ln -s /dev/stderr var/log/nginx/error.log
instructions 'STOPSIGNAL SIGQUIT' 'EXPOSE 80' 'CMD ["nginx", "-g", "daemon off;"]'
