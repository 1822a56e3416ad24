"""Serves the current directory and its Git repositories on 127.0.0.1:8000, and with TLS on port 8443, in the background.

Paths below /private/ need the token `sesame`. A request below /stall/ gets no answer, and the file `stalled` exists while it is open.
"""

import base64
import http.server
import os
import ssl
import subprocess
import threading

TOKENS = ["Bearer sesame"] + [f"{scheme} " + base64.b64encode(b"x-access-token:sesame").decode() for scheme in ("basic", "Basic")]


class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/stall/"):
            open("stalled", "w").close()
            try:
                self.rfile.read()
            finally:
                os.remove("stalled")
        elif self.path.startswith("/private/") and self.headers["Authorization"] not in TOKENS:
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="test"')
            self.end_headers()
        elif ".git/" in self.path:
            self.git()
        else:
            super().do_GET()

    do_POST = do_GET

    def git(self):
        path, _, query = self.path.partition("?")
        variables = dict(os.environ, GIT_PROJECT_ROOT=os.getcwd(), GIT_HTTP_EXPORT_ALL="1", PATH_INFO=path, QUERY_STRING=query)
        variables.update(REQUEST_METHOD=self.command, CONTENT_TYPE=self.headers.get("Content-Type", ""))
        # Version 0 of the protocol refuses a commit that no reference points to.
        variables.update(GIT_PROTOCOL="" if path.startswith("/old/") else self.headers.get("Git-Protocol", ""))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.flush_headers()
        self.wfile.write(subprocess.run(["git", "http-backend"], input=body, env=variables, stdout=subprocess.PIPE).stdout)


server = http.server.ThreadingHTTPServer(("127.0.0.1", 8000), Handler)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("../server.crt", "../server.key")
secure = http.server.ThreadingHTTPServer(("127.0.0.1", 8443), Handler)
secure.socket = tls.wrap_socket(secure.socket, server_side=True)
if os.fork() == 0:
    threading.Thread(target=secure.serve_forever).start()
    server.serve_forever()
