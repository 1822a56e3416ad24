"""Everyday use of the package `docker`. The daemon has the image `busybox`."""

import io
import tarfile
import urllib.request

import docker
import pytest

SERVER = ["sh", "-c", "httpd -p 80 -h /www && echo listening && exec sleep 600"]


@pytest.fixture
def client():
    client = docker.from_env()
    yield client
    for container in client.containers.list(all=True):
        container.remove(force=True, v=True)
    client.networks.prune()
    client.close()


def test_run_returns_the_output_or_raises_with_the_exit_status(client):
    assert client.containers.run("busybox", ["sh", "-c", "echo $A"], environment={"A": "b"}, remove=True) == b"b\n"
    with pytest.raises(docker.errors.ContainerError) as failure:
        client.containers.run("busybox", ["sh", "-c", "echo no >&2; exit 3"])
    assert (failure.value.exit_status, failure.value.stderr) == (3, b"no\n")


def test_a_server_is_reached_on_its_mapped_port_and_by_its_name(client):
    network = client.networks.create("front", labels={"tier": "front"})
    web = client.containers.run("busybox", SERVER, name="web", detach=True, network="front", ports={"80/tcp": None})
    next(line for line in web.logs(stream=True, follow=True) if b"listening" in line)
    web.reload()
    assert urllib.request.urlopen(f"http://127.0.0.1:{web.ports['80/tcp'][0]['HostPort']}/").read() == b"a page\n"

    peer = client.containers.run("busybox", ["sleep", "600"], detach=True)
    network.connect(peer, aliases=["peer"])
    assert peer.exec_run(["wget", "-qO-", "http://web/"]) == (0, b"a page\n")
    network.reload()
    assert set(network.containers) == {web, peer}
    assert web.stats(stream=False)["memory_stats"]["usage"] > 0

    network.disconnect(peer)
    web.stop(timeout=0)
    assert web.wait()["StatusCode"] == 137
    network.remove()
    assert client.networks.list(filters={"label": "tier"}) == []


def test_files_go_into_a_volume_and_into_an_image_that_is_saved_and_loaded(client):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo("note")
        entry.size = 5
        tar.addfile(entry, io.BytesIO(b"hello"))
    volume = client.volumes.create("data")
    writer = client.containers.create("busybox", ["true"], volumes={"data": {"bind": "/data", "mode": "rw"}})
    assert writer.put_archive("/data", archive.getvalue()) and writer.put_archive("/root", archive.getvalue())
    assert client.containers.run("busybox", ["cat", "/data/note"], volumes=["data:/data:ro"], remove=True) == b"hello"

    image = writer.commit("team/notes", "1")
    saved = b"".join(image.save(named=True))
    client.images.remove("team/notes:1")
    with pytest.raises(docker.errors.ImageNotFound):
        client.images.get("team/notes:1")
    assert [loaded.id for loaded in client.images.load(saved)] == [image.id]
    assert client.containers.run("team/notes:1", ["cat", "/root/note"], remove=True) == b"hello"
    writer.remove()
    volume.remove()


def test_events_arrive_as_they_happen(client):
    events = client.events(decode=True, filters={"type": "container", "label": "watched"})
    client.containers.run("busybox", ["true"], labels=["watched"], detach=True)
    actions = [next(events)["Action"] for _ in range(3)]
    events.close()
    assert actions == ["create", "start", "die"]
