"""The hosts, through `xtask lab`. This process moves into the lab's fabric, so its clients can reach nothing else."""

import ctypes
import json
import os
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

CLONE_NEWNET = 0x40000000  # linux/sched.h
COMMAND_DEADLINE_S = 400
CONDITION_DEADLINE_S = 150
MANAGER = "h1"
WORKERS = ["h2", "h3"]

T = TypeVar("T")


def eventually(what: str, condition: Callable[[], T]) -> T:
    """Returns the first true result of `condition`. An exception counts as false."""
    deadline = time.monotonic() + CONDITION_DEADLINE_S
    while True:
        try:
            if result := condition():
                return result
            last: object = result
        except Exception as error:
            last = error
        assert time.monotonic() < deadline, f"timed out waiting until {what}: {last!r}"
        time.sleep(0.3)


class Lab:
    def __init__(self, programs: Path, name: str | None, cleanup: ExitStack) -> None:
        """Opens the lab `name`, or makes one that `cleanup` removes."""
        self.cleanup = cleanup
        self.scratch = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="rcon-app-", ignore_cleanup_errors=True)))
        outside = f"/proc/{os.getpid()}/fd/{os.open('/proc/self/ns/net', os.O_RDONLY)}"
        self.prefix = ["nsenter", f"--net={outside}", str(programs / "xtask"), "lab", "--lab", name or f"app-{os.getpid()}"]
        if not name:
            cleanup.callback(self.call, "down")
            self.call("up", "--hosts", "3")
        status = json.loads(self.call("status", "--json"))
        self.hosts = {host["name"]: host for host in status["hosts"]}
        with open(status["fabric"]["netns"]) as fabric:
            if ctypes.CDLL(None, use_errno=True).setns(fabric.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "could not enter the lab's network")
        for variable in [variable for variable in os.environ if variable.lower().endswith("_proxy")]:
            del os.environ[variable]

    def call(self, *words: str | Path, status: int | None = 0) -> str:
        """Runs a lab command, which must exit with `status` unless that is None, and returns its output."""
        command = ["timeout", str(COMMAND_DEADLINE_S), *self.prefix, *words]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace")
        line = " ".join(map(str, words))
        assert status in (None, done.returncode), f"`{line}` exited with {done.returncode}:\n{done.stdout}\n{done.stderr}"
        return done.stdout.strip()

    def rconctl(self, *words: str | Path, host: str = MANAGER) -> str:
        return self.call("exec", host, "--", "rconctl", *words)

    def show(self, *words: str | Path, status: int | None = 0) -> str:
        """Runs rconctl without a terminal, as a CI job does. Prints and returns its output with its errors."""
        line = shlex.join(["rconctl", *map(str, words)])
        print("$", line)
        output = self.call("exec", MANAGER, "--", "sh", "-c", f"exec {line} 2>&1", status=status)
        print(output)
        return output

    def rows(self, *words: str | Path) -> list[dict[str, str]]:
        return [json.loads(line) for line in self.rconctl(*words, "--format", "json").splitlines()]

    def spawn(self, *words: str | Path, **options: Any) -> subprocess.Popen[str]:
        """Starts a program on the fabric. It ends with the lab at the latest."""
        return subprocess.Popen([*self.prefix, "exec", "fabric", "--", *words], text=True, **options)

    def shut_down(self, host: str) -> None:
        """Stops a host in order, as its init system would."""
        script = 'pid=$(cat "$0/lock"); kill -s PWR $pid; while grep -qs "^State:.[^Z]" /proc/$pid/status; do sleep 0.1; done'
        self.call("exec", host, "--", "bash", "-ec", script, self.hosts[host]["data_dir"])
        self.call("off", host)

    def boot(self, *hosts: str) -> None:
        for host in hosts:
            self.call("on", host)
        # A lab host has a new MAC address after each boot.
        for neighbour in [*self.hosts, "fabric"]:
            for host in hosts:
                self.call("exec", neighbour, "--", "ip", "neighbour", "flush", "to", self.hosts[host]["address"])
