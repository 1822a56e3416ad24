"""Tomcat: one replica without a health check, which listens only after more than 12 s, under the load generator hey."""

import subprocess

from harness.application import REQUEST_DEADLINE_S, Application
from harness.client import Operation


class Test(Application):
    host = "catalog.test"
    service = "catalog"
    update = ("webapp/WEB-INF/catalog.jsp", "release 1", "release 2")
    breakage = ("compose.yaml", "-Xmx256m", "-Xmx256m -XX:MaxPermSize=128m")
    breakage_log = "Unrecognized VM option"
    # A single replica is replaced start-first, but nothing serves while its host is down.
    outages = {"reboot": 120, "power-failure": 120}

    def start(self) -> list[Operation]:
        return [self.hundred_posts, self.report]

    def check(self, release: str) -> None:
        served = self.request("/").strip()
        assert served == release, served

    def hundred_posts(self) -> None:
        command = f"hey -n 100 -c 4 -q 10 -t {REQUEST_DEADLINE_S} -m POST -d item=tea -host {self.host} https://{self.address}/"
        summary = subprocess.run(command.split(), check=True, capture_output=True, text=True, timeout=2 * REQUEST_DEADLINE_S).stdout
        outcomes = summary.partition("Status code distribution:")[2].split()
        assert outcomes == ["[200]", "100", "responses"], " ".join(outcomes)

    def report(self) -> None:
        self.request("/report", b"all")
