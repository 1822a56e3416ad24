FROM tomcat
COPY server.xml conf/
COPY webapp webapps/ROOT
