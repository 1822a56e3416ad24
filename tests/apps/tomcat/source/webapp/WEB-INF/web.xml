<web-app xmlns="https://jakarta.ee/xml/ns/jakartaee" version="6.0">
  <servlet>
    <servlet-name>catalog</servlet-name>
    <jsp-file>/WEB-INF/catalog.jsp</jsp-file>
    <load-on-startup>5</load-on-startup>
  </servlet>
  <servlet-mapping>
    <servlet-name>catalog</servlet-name>
    <url-pattern>/</url-pattern>
  </servlet-mapping>
</web-app>
