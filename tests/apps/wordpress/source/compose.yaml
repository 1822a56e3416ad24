services:
  nginx:
    image: nginx
    configs: [{source: site, target: /etc/nginx/conf.d/default.conf}]
    volumes: ["html:/var/www/html:ro"]
    depends_on: [wordpress]
    deploy:
      x-rcon:
        routes: ["blog.test:80"]

  wordpress:
    build: .
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: blog
      WORDPRESS_DB_USER: blog
      WORDPRESS_DB_PASSWORD: example
      WORDPRESS_CONFIG_EXTRA: define('WPMU_PLUGIN_DIR', '/usr/src/plugins');
    volumes: ["html:/var/www/html"]
    depends_on: [db]

  db:
    image: mariadb
    environment:
      MARIADB_DATABASE: blog
      MARIADB_USER: blog
      MARIADB_PASSWORD: example
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
    volumes: ["db:/var/lib/mysql"]

volumes:
  html:
  db:

configs:
  site: {file: ./nginx.conf}
