#!/usr/bin/env python3
"""inventory.py VERSION TO TARGET…: lists what the programs of a release contain, in LICENSES.txt and as CycloneDX.

It runs in the root of the repository, and fails if it finds no licence text for a component.
"""

import html
import json
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from pathlib import Path
from urllib.parse import quote

SYSTEMS = {"linux": ("unknown-linux-gnu", ["rcond", "rconctl", "rcon-shim"]), "macos": ("apple-darwin", ["rconctl"])}
LICENSE_FILE = re.compile(r"(?i)(licen[sc]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh)$)")
DASHBOARD = Path("crates/clients/rcon-dashboard")
# Debian's packages whose static libraries are in rcon-shim.
STATIC = {"libc6-dev": "LGPL-2.1-or-later", "libseccomp-dev": "LGPL-2.1-only"}
ROOT = "rcon"
SOURCES = """The programs contain the components below. Their source code is published under these names and versions in the registries of Cargo and npm, by
the Rust project and by Debian. Modified ones are in rcon's source code, with which rcon-shim can also be linked against other libraries."""


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout.strip()


def read(path):
    return Path(path).read_text(encoding="utf-8", errors="replace").strip()


def rust_documents():
    return Path(output("rustc", "--print", "sysroot"), "share/doc/rust")


class Inventory:
    def __init__(self):
        self.components = {}
        self.dependencies = defaultdict(set)
        self.users_of_text = defaultdict(set)

    def add(self, kind, name, version, expression, texts, parent=ROOT):
        if not texts:
            sys.exit(f"error: found no licence for {name} {version}; add its text to a copy in vendor/, or use another library")
        purl = f"pkg:{kind}/{name}@{quote(version)}"
        component = {"type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version}
        self.components[purl] = component | {"licenses": [{"expression": expression}]}
        self.dependencies[parent].add(purl)
        for text in texts:
            self.users_of_text[text].add(f"{name} {version} ({expression})")
        return purl

    def add_crates(self, triple, programs):
        """Cargo's metadata has the features of the whole workspace, so `cargo tree` says what is linked."""
        metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={triple}"))
        crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
        checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in tomllib.loads(read("Cargo.lock"))["package"]}
        packages = [f"--package={name}" for name in programs]
        tree = output("cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", f"--target={triple}", *packages)
        parents, texts = [ROOT], {}
        for depth, name, version in re.findall(r"(?m)^(\d+)(\S+) v(\S+)", tree):
            del parents[int(depth) + 1 :]
            crate = crates[name, version]
            if crate["id"] in metadata["workspace_members"]:
                parents.append(ROOT)
                continue
            expression = re.sub(r"\s*/\s*", " OR ", crate["license"] or f"LicenseRef-{name}")
            if crate["id"] not in texts:
                texts[crate["id"]] = crate_texts(crate, expression)
            parents.append(self.add("cargo", name, version, expression, texts[crate["id"]], parents[-1]))
            checksum = checksums[name, version]
            changed = {"pedigree": {"notes": f"Modified; see vendor/{name}/CHANGES.md in the source code."}}
            self.components[parents[-1]] |= {"hashes": [{"alg": "SHA-256", "content": checksum}]} if checksum else changed

    def add_dashboard(self):
        text = read(DASHBOARD / "web/vendor/LICENSES.txt")
        for path, package in json.loads(read(DASHBOARD / "package-lock.json"))["packages"].items():
            name = path.removeprefix("node_modules/")
            if (DASHBOARD / f"web/vendor/{name}.js").exists():
                self.add("npm", name, package["version"], package["license"], [text])

    def add_standard_library(self):
        page = html.unescape(re.sub(r"<[^>]*>", "", read(rust_documents() / "COPYRIGHT-library.html")))
        text = re.sub(r"\n\s*\n", "\n\n", page).strip()
        self.add("generic", "rust-std", output("rustc", "--version").split()[1], "MIT OR Apache-2.0", [text])

    def add_static_libraries(self, machine):
        for name, expression in STATIC.items():
            if name == "libc6-dev" and machine != output("uname", "-m"):
                name += "-arm64-cross"
            texts = [read(f"/usr/share/doc/{name}/copyright"), read("/usr/share/common-licenses/LGPL-2.1")]
            self.add("deb/debian", name, output("dpkg-query", "--show", "--showformat=${Version}", name), expression, texts)

    def licenses(self, version):
        others = sorted(("\n".join(sorted(users)), text) for text, users in self.users_of_text.items())
        own = (f"rcon {version}", f"{read('LICENSE')}\n\n{SOURCES}")
        rule = "=" * 80
        return "".join(f"{rule}\n{users}\n{rule}\n\n{text}\n\n" for users, text in [own, *others])

    def cyclonedx(self, version):
        """It has neither a serial number nor a time, which would differ between runs."""
        own = {"type": "application", "bom-ref": ROOT, "name": "rcon", "version": version, "licenses": [{"expression": "Apache-2.0"}]}
        return {
            "bomFormat": "CycloneDX",
            "specVersion": "1.5",
            "version": 1,
            "metadata": {"component": own},
            "components": [self.components[purl] for purl in sorted(self.components)],
            "dependencies": [{"ref": ref, "dependsOn": sorted(self.dependencies[ref])} for ref in [ROOT, *sorted(self.components)]],
        }


def crate_texts(crate, expression):
    """Its licence files, also those of bundled C code. For a crate without any, the standard text of a licence that it offers."""
    files = Path(crate["manifest_path"]).parent.rglob("*")
    if texts := [read(path) for path in files if LICENSE_FILE.match(path.name) and path.is_file()]:
        return texts
    patterns = [f"{rust_documents()}/licenses/%s.txt", "/usr/share/common-licenses/%s"]
    places = [Path(pattern % name) for name in sorted(expression.split(" OR ")) for pattern in patterns]
    authors = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
    return [f"By {authors}.\n\n{read(path)}" for path in places if path.is_file()][:1]


def main(version, to, *targets):
    inventory = Inventory()
    inventory.add_dashboard()
    inventory.add_standard_library()
    for system, machine in (target.split("-") for target in targets):
        suffix, programs = SYSTEMS[system]
        inventory.add_crates(f"{machine}-{suffix}", programs)
        if system == "linux":
            inventory.add_static_libraries(machine)
    Path(to, "LICENSES.txt").write_text(inventory.licenses(version), encoding="utf-8")
    Path(to, f"rcon-{version}.cdx.json").write_text(json.dumps(inventory.cyclonedx(version), indent=1) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
