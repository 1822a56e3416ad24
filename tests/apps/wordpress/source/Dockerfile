FROM wordpress
COPY plugins /usr/src/plugins
