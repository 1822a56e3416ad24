"""WordPress on PHP-FPM and nginx, which share a volume, with MariaDB, under a browser."""

import json
import uuid
from urllib.parse import urlsplit

from harness.application import Application
from harness.browser import Browser
from harness.client import Operation
from harness.lab import eventually


class Test(Application):
    host = "blog.test"
    service = "nginx"
    update = ("plugins/footer.php", "release 1", "release 2")
    breakage = ("nginx.conf", "index index.php;", "index index.php;\n    brotli on;")
    breakage_log = 'unknown directive "brotli"'
    # PHP-FPM writes to the volume, so it stops first and stays on its node. nginx only reads it, and starts first.
    outages = {"update": 15, "rollback": 15, "drain": 60, "reboot": 60, "power-failure": 120}

    def start(self) -> list[Operation]:
        self.uploads: list[str] = []
        self.browser = Browser(self)
        # MariaDB has no health check, so the deploy cannot know when it has initialised its volume.
        eventually("the installer has its database", lambda: self.request("/wp-admin/install.php"))
        self.install(password=uuid.uuid4().hex)
        return [self.front_page]

    def check(self, release: str) -> None:
        self.browser.open("/")
        self.browser.see(release)
        self.upload()
        # MariaDB lists the files, PHP has written them, and nginx reads them.
        media = json.loads(self.request("/?rest_route=/wp/v2/media&per_page=100"))
        served = [self.request(urlsplit(item["source_url"]).path) for item in media]
        assert sorted(served) == sorted(self.uploads), (served, self.uploads)

    def front_page(self) -> None:
        assert "Hello world!" in self.request("/")

    def install(self, password: str) -> None:
        browser = self.browser
        browser.open("/")
        for field, text in {"#weblog_title": "Blog", "#user_login": "editor", "#admin_email": "editor@blog.test", "#pass1": password}.items():
            browser.fill(field, text)
        browser.click("#submit")
        browser.see("Success!")
        browser.open("/wp-login.php")
        browser.fill("#user_login", "editor")
        browser.fill("#user_pass", password)
        browser.click("#wp-submit")
        browser.see("Dashboard")

    def upload(self) -> None:
        name = uuid.uuid4().hex
        file = self.lab.scratch / f"{name}.txt"
        file.write_text(name)
        self.browser.open("/wp-admin/media-new.php?browser-uploader")
        self.browser.attach("#async-upload", file)
        self.browser.click("#html-upload")
        self.browser.see("Media Library")
        self.uploads.append(name)
