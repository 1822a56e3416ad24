"""What the scenario needs to know of an application, and HTTPS requests to it."""

import http.client
import shutil
import socket
import ssl
from collections.abc import Sequence
from pathlib import Path

from .client import Operation
from .lab import MANAGER, Lab

REQUEST_DEADLINE_S = 30


class Application:
    """The base of the class `Test` in each application's test.py."""

    # The host name of its route, and the service that has the route.
    host: str
    service: str
    # Edits of its source, each as (file, old text, new text). The first turns "release 1" into "release 2".
    update: tuple[str, str, str]
    breakage: tuple[str, str, str]
    # A line that the broken version logs, and that the failed deploy must show.
    breakage_log: str
    # The steps in which no other task can serve, with the longest outage in seconds. In all others, no request may fail.
    outages = {"power-failure": 120}
    # Further services whose nodes are drained.
    also_drained: Sequence[str] = ()

    def __init__(self, lab: Lab, directory: Path, cache: Path) -> None:
        self.lab, self.directory, self.cache = lab, directory, cache
        self.source = shutil.copytree(directory / "source", lab.scratch / "source")
        self.address = lab.hosts[MANAGER]["address"]
        self.certificate = lab.scratch / "certificate.pem"

    def start(self) -> list[Operation]:
        """Does what a user does after the first deploy. Returns the clients: functions that are repeated, and raise on a failure."""
        raise NotImplementedError

    def check(self, release: str) -> None:
        """Checks after a step that the application works, serves that release, and has all its data."""
        raise NotImplementedError

    def after_power_failure(self) -> None:
        """Forgets work that a power failure may interrupt."""

    def edit(self, name: str, old: str, new: str) -> None:
        text = (self.source / name).read_text()
        assert old in text, f"{name} does not contain {old!r}"
        (self.source / name).write_text(text.replace(old, new))

    def request(self, path: str, body: bytes | None = None) -> str:
        """Sends one GET, or a POST of `body`, without a retry. Returns the body of a response with status 200."""
        tls = ssl.create_default_context(cafile=self.certificate)
        with tls.wrap_socket(socket.create_connection((self.address, 443), REQUEST_DEADLINE_S), server_hostname=self.host) as stream:
            connection = http.client.HTTPConnection(self.host)
            connection.sock = stream
            connection.request("GET" if body is None else "POST", path, body)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        assert response.status == 200, f"{path}: {response.status} {text[:200]}"
        return text
