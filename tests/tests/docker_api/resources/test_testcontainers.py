"""Everyday use of the package `testcontainers`. The daemon has the image `busybox`."""

import urllib.request

import docker
from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import HttpWaitStrategy, LogMessageWaitStrategy


def server():
    command = "sh -c 'httpd -p 80 -h /www && echo listening as $ROLE && exec sleep 600'"
    return DockerContainer("busybox").with_command(command).with_env("ROLE", "web").with_exposed_ports(80)


def test_a_container_is_ready_by_its_log_and_serves_on_a_mapped_port():
    with server().waiting_for(LogMessageWaitStrategy("listening as web")) as web:
        url = f"http://{web.get_container_host_ip()}:{web.get_exposed_port(80)}/"
        assert urllib.request.urlopen(url).read() == b"a page\n"
    assert docker.from_env().containers.list(all=True) == []


def test_containers_find_each_other_by_alias_on_a_network():
    with Network() as network:
        web = server().with_network(network).with_network_aliases("site").waiting_for(HttpWaitStrategy(80))
        with web, DockerContainer("busybox").with_command("sleep 600").with_network(network) as peer:
            assert peer.exec(["wget", "-qO-", "http://site/"]) == (0, b"a page\n")
    assert docker.from_env().networks.list(filters={"type": "custom"}) == []
