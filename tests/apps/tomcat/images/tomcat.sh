# shellcheck shell=bash
# Tomcat in /usr/local/tomcat, without web applications.
packages default-jre-headless tomcat10-common
unpack tomcat10
mkdir -p usr/local/tomcat/{logs,temp,webapps,work}
cp -r usr/share/tomcat10/etc usr/local/tomcat/conf
ln -s /usr/share/tomcat10/bin/catalina.sh usr/local/bin/
instructions 'ENV JAVA_HOME=/usr/lib/jvm/default-java CATALINA_HOME=/usr/share/tomcat10 CATALINA_BASE=/usr/local/tomcat' \
    'WORKDIR /usr/local/tomcat' 'EXPOSE 8080' 'CMD ["catalina.sh", "run"]'
