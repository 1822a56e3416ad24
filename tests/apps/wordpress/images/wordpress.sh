# shellcheck shell=bash
# WordPress on PHP-FPM. It copies itself into an empty /var/www/html, and takes its settings from WORDPRESS_* variables.
packages php-fpm php-mysql php-xml
unpack wordpress wordpress-theme-twentytwentythree libjs-underscore
user www-data 33 var/www/html

ln -sr usr/sbin/php-fpm* usr/local/bin/php-fpm
settings=$(echo etc/php/*/fpm)
printf 'extension=%s\n' mysqlnd mysqli ctype dom xml fileinfo >"$settings/php.ini"
echo zend_extension=opcache >>"$settings/php.ini"
printf '%s\n' '[global]' 'error_log = /proc/self/fd/2' 'daemonize = no' '[www]' 'user = www-data' 'group = www-data' 'listen = 9000' \
    'pm = static' 'pm.max_children = 4' 'clear_env = no' 'catch_workers_output = yes' >"$settings/php-fpm.conf"

# Debian links to files of other packages, which a container that only shares the volume lacks.
mkdir -p usr/src
chroot . /bin/sh -ec 'find /usr/share/wordpress -type l ! -exec test -e {} \; -exec rm {} \; ; cp -rL /usr/share/wordpress /usr/src/'
rm -r usr/share/wordpress
cat >usr/src/wordpress/wp-config.php <<'END'
<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
    define($name, getenv("WORDPRESS_$name"));
}
$table_prefix = 'wp_';
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') {
    $_SERVER['HTTPS'] = 'on';
}
// A lab has no internet and no DNS record for the site.
define('WP_HTTP_BLOCK_EXTERNAL', true);
$wp_filter['pre_http_request'][10][] = ['function' => fn() => new WP_Error('offline', 'offline'), 'accepted_args' => 0];
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
require_once ABSPATH . 'wp-settings.php';
END
chown -R 33:33 usr/src/wordpress

entrypoint <<'END'
#!/bin/sh -e
[ -e index.php ] || cp -a /usr/src/wordpress/. .
exec "$@"
END
instructions 'WORKDIR /var/www/html' 'VOLUME /var/www/html' 'STOPSIGNAL SIGQUIT' 'EXPOSE 9000' 'CMD ["php-fpm"]'
