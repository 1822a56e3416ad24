<%@ page contentType="text/plain" session="false" %>
<%!
  // Takes as long as the start of a large application, without its CPU time.
  public void jspInit() {
    try {
      Thread.sleep(12_000);
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }
%>
<% if (request.getServletPath().equals("/report")) Thread.sleep(4_000); %>
release 1
