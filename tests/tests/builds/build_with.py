"""Builds the working directory with a client that has no flags of its own.

    build_with.py sdk|testcontainers|PATH_OF_COMPOSE IMAGE [FLAG...]

The flags are those of `docker build`.
"""

import argparse
import json
import subprocess

import docker

parser = argparse.ArgumentParser()
parser.add_argument("client")
parser.add_argument("image")
parser.add_argument("--target")
parser.add_argument("--platform")
for flag in ["--build-arg", "--label", "--add-host"]:
    parser.add_argument(flag, action="append", default=[])
given = parser.parse_args()
arguments = dict(pair.split("=", 1) for pair in given.build_arg)
labels = dict(pair.split("=", 1) for pair in given.label)
hosts = dict(pair.split(":", 1) for pair in given.add_host)

if given.client == "sdk":
    client = docker.from_env()
    image, _ = client.images.build(
        path=".", tag=given.image, target=given.target, platform=given.platform, buildargs=arguments, labels=labels, extra_hosts=hosts
    )
    assert image.id == client.images.get(given.image).id
elif given.client == "testcontainers":
    from testcontainers.core.image import DockerImage

    DockerImage(path=".", tag=given.image, clean_up=False, buildargs=arguments).build()
else:
    build = {"context": ".", "args": arguments, "labels": labels, "extra_hosts": given.add_host}
    if given.target:
        build["target"] = given.target
    project = json.dumps({"version": "3.9", "services": {"app": {"image": given.image, "build": build}}})
    subprocess.run([given.client, "-p", "test", "-f", "-", "build"], input=project, text=True, check=True)
