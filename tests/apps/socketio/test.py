"""Node.js with Socket.IO: two replicas that exit at once on SIGTERM, under a WebSocket and slow requests."""

import json
import uuid
from pathlib import Path
from subprocess import PIPE
from urllib.request import urlopen

from harness.application import REQUEST_DEADLINE_S, Application
from harness.client import Operation


class Test(Application):
    host = "chat.test"
    service = "chat"
    update = ("server.js", "release 1", "release 2")
    breakage = ("server.js", "const release", 'require("dotenv").config();\nconst release')
    breakage_log = "Cannot find module 'dotenv'"

    def start(self) -> list[Operation]:
        command: list[str | Path] = ["node", self.directory / "client.js", self.host, self.address, self.certificate]
        self.client = self.lab.spawn("env", f"NODE_PATH={self.cache}/node/node_modules", *command, stdin=PIPE, stdout=PIPE)
        return [self.message, self.page, self.export, self.export_by_mesh]

    def check(self, release: str) -> None:
        served = {self.socket_release, *(self.request("/") for _ in range(4))}
        assert served == {release}, served

    def message(self) -> None:
        assert self.client.stdout
        text = uuid.uuid4().hex
        print(text, file=self.client.stdin, flush=True)
        outcome = json.loads(self.client.stdout.readline())
        assert not outcome["errors"] and outcome["answer"].endswith(text), outcome
        self.socket_release = outcome["answer"].split(":")[0]

    def page(self) -> None:
        self.request("/")

    def export(self) -> None:
        self.request("/export", b"all")

    def export_by_mesh(self) -> None:
        with urlopen(f"http://{self.address}:3000/export", b"all", REQUEST_DEADLINE_S) as response:
            assert response.read().startswith(b"release")
