"""Debian's Chromium on the lab's fabric, driven by WebDriver."""

import http.client
import json
import subprocess
from pathlib import Path
from typing import Any

from .application import Application
from .lab import eventually

PORT = 9515
# The key of an element's id in WebDriver's answers.
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"


class Browser:
    def __init__(self, application: Application) -> None:
        lab = application.lab
        self.origin, self.session = f"https://{application.host}", ""
        directories = [f"{name}={lab.scratch}" for name in ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_CACHE_HOME"]]
        lab.spawn("env", *directories, "chromedriver", f"--port={PORT}", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        eventually("chromedriver listens", lambda: self.call("/status", method="GET"))
        flags = "--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-proxy-server --window-size=1280,900".split()
        flags.append(f"--host-resolver-rules=MAP {application.host} {application.address}, MAP * ~NOTFOUND")
        capabilities = {"acceptInsecureCerts": True, "timeouts": {"implicit": 30_000}, "goog:chromeOptions": {"args": flags}}
        self.session = "/session/" + self.call("/session", {"capabilities": {"alwaysMatch": capabilities}})["sessionId"]
        lab.cleanup.callback(self.call, "", method="DELETE")

    def open(self, path: str) -> None:
        self.call("/url", {"url": self.origin + path})

    def evaluate(self, expression: str) -> Any:
        return self.call("/execute/sync", {"script": f"return {expression}", "args": []})

    def fill(self, selector: str, text: str) -> None:
        """Sets a field at once: scripts that move the focus would divert typed keys."""
        self.find(selector)
        field = f"Object.assign(document.querySelector({json.dumps(selector)}), {{value: {json.dumps(text)}}})"
        self.evaluate(f"{field}.dispatchEvent(new Event('input'))")

    def attach(self, selector: str, path: Path) -> None:
        self.call(f"{self.find(selector)}/value", {"text": str(path)})

    def click(self, selector: str) -> None:
        self.call(f"{self.find(selector)}/click", {})

    def see(self, text: str) -> None:
        """Waits until the page shows `text`. It never loads the page again."""

        def is_shown() -> bool:
            shown = self.evaluate("document.body.innerText")
            assert text in shown, shown[:1000]
            return True

        eventually(f"the page shows {text!r}", is_shown)

    def find(self, selector: str) -> str:
        found = self.call("/element", {"using": "css selector", "value": selector})
        return f"/element/{found[ELEMENT]}"

    def call(self, path: str, body: object = None, method: str = "POST") -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=120)
        connection.request(method, self.session + path, None if body is None else json.dumps(body))
        response = connection.getresponse()
        value = json.load(response)["value"]
        connection.close()
        assert response.status == 200, f"{path}: {value['message']}"
        return value
