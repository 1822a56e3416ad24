<Server port="-1">
  <Service name="Catalina">
    <!-- The port opens when the application has started. -->
    <Connector port="8080" bindOnInit="false"/>
    <Engine name="Catalina" defaultHost="localhost">
      <Host name="localhost" appBase="webapps" autoDeploy="false"/>
    </Engine>
  </Service>
</Server>
