"""Django on gunicorn, with PostgreSQL, a migration job, and a Celery worker on Redis, under a browser and a writer."""

import collections
import hashlib
import json
import os

from harness.application import Application
from harness.browser import Browser
from harness.client import Operation
from harness.lab import eventually


class Test(Application):
    host = "archive.test"
    service = "web"
    update = ("archive/templates/index.html", "release 1", "release 2")
    # The migration job fails, so the services that depend on it must keep their tasks.
    breakage = ("archive/views.py", "import time", "import time\nimport magic")
    breakage_log = "No module named 'magic'"
    also_drained = ["worker"]

    def start(self) -> list[Operation]:
        self.committed: list[str] = []
        self.interrupted: set[str] = set()
        self.browser = Browser(self)
        return [self.write, self.export]

    def check(self, release: str) -> None:
        self.upload(release)
        self.check_commits()
        self.check_worker()

    def after_power_failure(self) -> None:
        self.interrupted = self.exports("started")

    def write(self) -> None:
        content = os.urandom(20_000)
        self.request("/api/documents", content)
        self.committed.append(hashlib.sha256(content).hexdigest())

    def export(self) -> str:
        return str(json.loads(self.request("/api/exports", b""))["id"])

    def exports(self, state: str) -> set[str]:
        return {key for key, found in json.loads(self.request("/api/exports")).items() if found == state}

    def upload(self, release: str) -> None:
        file = self.lab.scratch / "scan.bin"
        file.write_bytes(os.urandom(5_000_000))
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        self.browser.open("/")
        self.browser.see(release)
        self.browser.attach("[name=file]", file)
        self.browser.click("button")
        self.browser.see(f"Stored {digest}")
        self.committed.append(digest)

    def check_commits(self) -> None:
        committed = set(self.committed)
        stored = collections.Counter(json.loads(self.request("/api/documents"))["digests"])
        assert committed <= stored.keys(), f"{len(committed - stored.keys())} of {len(committed)} commits are lost"
        assert max(stored.values()) == 1, "a POST was delivered twice"

    def check_worker(self) -> None:
        """Celery acknowledges a task before it runs it, so one whose worker was killed stays `started`."""
        pending = (self.exports("started") - self.interrupted) | {self.export()}
        eventually(f"the exports {pending} are done", lambda: pending <= self.exports("done"))
