#!/usr/bin/env python3
"""A network and IPAM plugin for Docker Engine and rcon: `network.py NAME`, as root.

Each network is a Linux bridge, each endpoint a veth pair. Addresses come from 10.88.N.0/24, highest first,
or from 10.89.0.0/24 with `--ipam-driver null`.
Every request is printed as one line: the method, then its JSON.

Options: `-o route=PREFIX` gives containers a static route, and the endpoint option `refuse=METHOD` makes that method fail.
"""

import http.server
import ipaddress
import json
import os
import socketserver
import subprocess
import sys

networks, refusals, pools = {}, {}, {}


def ip(*arguments):
    subprocess.run(["ip", *arguments], check=True)


def link(prefix, identifier):
    return prefix + identifier[:10]


def create_network(request):
    bridge, gateway = link("pbr", request["NetworkID"]), request["IPv4Data"][0].get("Gateway") or "10.89.0.1/24"
    ip("link", "add", bridge, "up", "type", "bridge")
    ip("address", "add", gateway, "dev", bridge)
    options = request["Options"].get("com.docker.network.generic", {})
    networks[request["NetworkID"]] = (gateway.split("/")[0], options.get("route"))


def create_endpoint(request):
    refusals[request["EndpointID"]] = request["Options"].get("refuse")
    outside, inside = link("pout", request["EndpointID"]), link("pin", request["EndpointID"])
    ip("link", "add", outside, "up", "master", link("pbr", request["NetworkID"]), "type", "veth", "peer", "name", inside)
    if not request["Interface"]["Address"]:
        return {"Interface": {"Address": f"10.89.0.{1 + len(refusals)}/24"}}
    return None


def join(request):
    gateway, route = networks[request["NetworkID"]]
    routes = [{"Destination": route, "RouteType": 0, "NextHop": gateway}] if route else None
    name = {"SrcName": link("pin", request["EndpointID"]), "DstPrefix": "eth"}
    return {"InterfaceName": name, "Gateway": gateway, "StaticRoutes": routes}


def request_pool(request):
    pool = request["Pool"] or next(p for n in range(256) if (p := f"10.88.{n}.0/24") not in pools)
    pools[pool] = set()
    return {"PoolID": pool, "Pool": pool}


def request_address(request):
    pool, taken = ipaddress.ip_network(request["PoolID"]), pools[request["PoolID"]]
    address = request["Address"] or next(str(a) for a in reversed(list(pool.hosts())) if str(a) not in taken)
    if address in taken:
        raise ValueError(f"{address} is in use")
    taken.add(address)
    return {"Address": f"{address}/{pool.prefixlen}"}


METHODS = {
    "Plugin.Activate": lambda _: {"Implements": ["NetworkDriver", "IpamDriver"]},
    "NetworkDriver.GetCapabilities": lambda _: {"Scope": "local"},
    "NetworkDriver.CreateNetwork": create_network,
    "NetworkDriver.DeleteNetwork": lambda r: ip("link", "delete", link("pbr", r["NetworkID"])),
    "NetworkDriver.CreateEndpoint": create_endpoint,
    "NetworkDriver.DeleteEndpoint": lambda r: ip("link", "delete", link("pout", r["EndpointID"])),
    "NetworkDriver.EndpointOperInfo": lambda _: {"Value": {}},
    "NetworkDriver.Join": join,
    "NetworkDriver.Leave": lambda _: None,
    "NetworkDriver.ProgramExternalConnectivity": lambda _: None,
    "NetworkDriver.RevokeExternalConnectivity": lambda _: None,
    "IpamDriver.GetDefaultAddressSpaces": lambda _: {"LocalDefaultAddressSpace": "here", "GlobalDefaultAddressSpace": "all"},
    "IpamDriver.RequestPool": request_pool,
    "IpamDriver.ReleasePool": lambda r: pools.__delitem__(r["PoolID"]),
    "IpamDriver.RequestAddress": request_address,
    "IpamDriver.ReleaseAddress": lambda r: pools[r["PoolID"]].remove(r["Address"]),
}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        method = self.path.lstrip("/")
        request = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null") or {}
        print(method, json.dumps(request), flush=True)
        try:
            if method == f"NetworkDriver.{refusals.get(request.get('EndpointID'))}":
                raise ValueError("refused as asked")
            status, answer = (200, METHODS[method](request) or {}) if method in METHODS else (404, {})
        except (KeyError, ValueError, subprocess.CalledProcessError) as error:
            # The two protocols name their error field differently.
            status, answer = 200, {"Error" if method.startswith("Ipam") else "Err": str(error)}
        body = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


os.makedirs("/run/docker/plugins", exist_ok=True)
socketserver.UnixStreamServer(f"/run/docker/plugins/{sys.argv[1]}.sock", Handler).serve_forever()
