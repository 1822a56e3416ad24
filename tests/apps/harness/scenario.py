"""The steps that every application goes through, with default settings and under its clients' load."""

import subprocess
import time
from collections.abc import Callable

from .application import Application
from .client import Client
from .lab import MANAGER, WORKERS, Lab, eventually

STACK = "app"
STEPS = ["update", "broken-update", "rollback", "drain", "reboot", "power-failure"]


class Scenario:
    def __init__(self, lab: Lab, application: Application) -> None:
        self.lab, self.application = lab, application
        self.clients: list[Client] = []
        self.failures: list[str] = []
        # The text of the release that must serve.
        self.release = "release 1"

    def run(self, steps: list[str]) -> None:
        """Failed requests are collected, so that one run shows those of all steps."""
        try:
            self.form_cluster()
            for step in ["deploy", *steps]:
                began = time.monotonic()
                print(f"\n== {step} at {time.strftime('%T')}")
                getattr(self, step.replace("-", "_"))()
                self.check(step)
                print(f"== {step} took {time.monotonic() - began:.0f} s")
            assert not self.failures, f"{len(self.failures)} operations failed"
        except BaseException:
            self.lab.show("stack", "ps", "--no-trunc", STACK, status=None)
            self.lab.show("stack", "logs", "--timestamps", "--tail", "20", STACK, status=None)
            print(*self.failures[:50], sep="\n")
            raise
        finally:
            for client in self.clients:
                client.stopped.set()

    def form_cluster(self) -> None:
        """Makes a cluster, and gives it what a public CA and a registry would."""
        lab, application = self.lab, self.application
        lab.rconctl("swarm", "init", "--advertise-addr", application.address)
        token = lab.rconctl("swarm", "join-token", "--quiet", "worker")
        for worker in WORKERS:
            lab.rconctl("swarm", "join", "--token", token, f"{application.address}:2377", host=worker)
        key = lab.scratch / "key.pem"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90".split()
        names = ["-subj", f"/CN={application.host}", "-addext", f"subjectAltName=DNS:{application.host}"]
        subprocess.run([*request, *names, "-keyout", key, "-out", application.certificate], check=True, capture_output=True)
        lab.rconctl("certificate", "create", "--cert", application.certificate, "--key", key, "site")
        for recipe in application.directory.glob("images/*.sh"):
            image = application.cache / recipe.stem
            changes = [f"--change={line}" for line in (image / "instructions").read_text().splitlines()]
            lab.rconctl("image", "import", *changes, image / "root.tar", recipe.stem)

    def deploy(self) -> None:
        self.release_with(*self.deploy_command())
        options = self.lab.rconctl("network", "inspect", "--format", "{{json .Options}}", f"{STACK}_default")
        assert '"encrypted"' in options and '"false"' not in options, f"the stack's network is not encrypted: {options}"
        self.clients = [Client(operation) for operation in self.application.start()]

    def update(self) -> None:
        self.application.edit(*self.application.update)
        self.release_with(*self.deploy_command())
        self.release = "release 2"

    def broken_update(self) -> None:
        self.application.edit(*self.application.breakage)
        output = self.lab.show(*self.deploy_command(), status=1)
        for expected in [self.application.breakage_log, "the stack was rolled back to release", "and is serving"]:
            assert expected in output, f"the deploy did not print {expected!r}"

    def rollback(self) -> None:
        """A broken update has been rolled back already, so this goes back further."""
        self.release_with("stack", "rollback", "--to", "1", STACK)
        self.release = "release 1"

    def drain(self) -> None:
        self.drain_node(self.node_of(self.application.service))
        for service in self.application.also_drained:
            # It may just have been moved, and process 1 ignores the stop signal until it has installed its handler.
            self.application.check(self.release)
            self.drain_node(self.node_of(service))

    def drain_node(self, node: str) -> None:
        output = self.lab.show("node", "update", "--availability", "drain", "--wait", node, status=None)
        left = [task["Name"] for task in self.running("stack", STACK) if task["Node"] == node]
        assert ("is unfinished" if left else f"no task runs on {node}") in output, output
        assert all(f"{name}: it stays on the drained node" in output for name in left), f"tasks still run on {node}: {left}"
        self.lab.show("node", "update", "--availability", "active", node)
        self.wait_for_replicas()
        # Both replicas may be on one node now, whose reboot nothing could hide.
        self.lab.show("service", "rebalance", f"{STACK}_{self.application.service}")

    def reboot(self) -> None:
        self.restart([self.node_of(self.application.service)], self.lab.shut_down)

    def power_failure(self) -> None:
        self.restart([MANAGER, *WORKERS], lambda host: self.lab.call("off", host))
        # Tasks start in any order, and a running one may still be waiting for its database.
        eventually("the application answers", lambda: self.application.request("/"))
        self.application.after_power_failure()

    def check(self, step: str) -> None:
        ended = time.monotonic()
        for client in self.clients:
            failures, outage_s = client.failures_until(ended)
            if outage_s > self.application.outages.get(step, 0):
                self.failures += [f"{step}: {failure}" for failure in failures]
        self.application.check(self.release)

    def deploy_command(self) -> list[str]:
        return ["stack", "deploy", "-c", str(self.application.source / "compose.yaml"), STACK]

    def release_with(self, *command: str) -> None:
        output = self.lab.show(*command)
        for expected in [f"https://{self.application.host}: serving", f"of stack {STACK} is serving"]:
            assert expected in output, f"the command did not print {expected!r}"

    def restart(self, hosts: list[str], stop: Callable[[str], object]) -> None:
        print("restarting", *hosts)
        lost = {task["ID"] for task in self.running("stack", STACK) if task["Node"] in hosts}
        for host in hosts:
            stop(host)
        self.lab.boot(*hosts)
        eventually("the lost tasks have ended", lambda: lost.isdisjoint(task["ID"] for task in self.running("stack", STACK)))
        self.wait_for_replicas()

    def running(self, kind: str, name: str) -> list[dict[str, str]]:
        return [task for task in self.lab.rows(kind, "ps", name) if task["CurrentState"].startswith("Running")]

    def node_of(self, service: str) -> str:
        """A node with a task of the service: a worker if there is one, since the clients connect to the manager."""
        return max(task["Node"] for task in self.running("service", f"{STACK}_{service}"))

    def wait_for_replicas(self) -> None:
        def all_run() -> bool:
            for service in self.lab.rows("stack", "services", STACK):
                running, desired = service["Replicas"].split()[0].split("/")
                assert "job" in service["Mode"] or running == desired, service
            return True

        eventually("all replicas run", all_run)
