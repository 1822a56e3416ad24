FROM busybox:1.37
COPY shop.sh /www/cgi-bin/shop
# The mode is that of the checkout, which may not let others run the file.
RUN chmod 755 /www/cgi-bin/shop
USER nobody
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
