//! Connections that are open when a list changes.

use std::{
    io::{ErrorKind, Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::Path,
};

use rcon_lab::network::{OUTSIDE_IPV4, OUTSIDE_IPV6};
use rcon_tests::{Cluster, inside};

use super::{
    probe::{DEADLINE, any_address, probes},
    setup::{Container, Setup},
};

/// Both ends of a TCP connection, with the one that will send next in front.
struct Connection {
    what: String,
    ends: [TcpStream; 2],
    _listener: TcpListener,
}

impl Connection {
    /// For each address, one in which the client sends next and one in which the server does. The listeners stay open, as a server's do.
    fn open(what: &str, client: &Path, server: &Path, addresses: &[IpAddr]) -> Vec<Self> {
        let open = |address: IpAddr, first: &str| {
            let listener = inside(server, || TcpListener::bind((address, 0)).unwrap());
            let connected = inside(client, || TcpStream::connect_timeout(&listener.local_addr().unwrap(), DEADLINE));
            let mut ends = [connected.unwrap_or_else(|error| panic!("{what}, {address}: {error}")), listener.accept().unwrap().0];
            if first == "server" {
                ends.reverse();
            }
            let connection = Self { what: format!("{what}, {address}, the {first} sends first"), ends, _listener: listener };
            connection.assert_works();
            connection
        };
        addresses.iter().flat_map(|address| ["client", "server"].map(|first| open(*address, first))).collect()
    }

    #[track_caller]
    fn assert_works(&self) {
        let [first, second] = &self.ends;
        for (mut from, mut to) in [(first, second), (second, first)] {
            to.set_read_timeout(Some(DEADLINE)).unwrap();
            let passed = from.write_all(b"x").and_then(|()| to.read_exact(&mut [0]));
            assert!(passed.is_ok(), "{}: {passed:?}", self.what);
        }
    }

    /// Whether a byte has arrived at an end.
    fn has_received(&self, end: usize) -> bool {
        self.ends[end].set_nonblocking(true).unwrap();
        matches!((&self.ends[end]).read(&mut [0]), Ok(1))
    }
}

struct Scene {
    db: Container,
    web: Container,
    other: Container,
    setup: Setup,
}

impl Scene {
    fn connect(what: &str, client: &Container, server: &Container) -> Vec<Connection> {
        Connection::open(what, &client.namespace, &server.namespace, &[server.addresses("plain"), server.addresses("sealed")].concat())
    }

    /// Returns when what the two hosts have sent each other so far has arrived.
    fn flush(&self) {
        let addresses = [self.web.addresses("plain"), self.web.addresses("sealed")].concat();
        self.setup.servers.assert("from db to web", &self.db.namespace, &probes(&addresses, |_, _| true));
    }

    /// No byte passes in either direction.
    #[track_caller]
    fn assert_ended(&self, connections: &[Connection]) {
        for end in 0..2 {
            for connection in connections {
                // It may have been reset already.
                let _ = (&connection.ends[end]).write_all(b"x");
            }
            self.flush();
        }
        let alive = connections.iter().filter(|connection| connection.has_received(0) || connection.has_received(1));
        let alive: Vec<&String> = alive.map(|connection| &connection.what).collect();
        assert!(alive.is_empty(), "these denied connections still carry data: {alive:#?}");
    }
}

#[test]
fn a_new_list_and_a_removed_rule_end_the_open_connections_that_they_deny_and_no_others() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    let [db, web, other] =
        [("db", "h2"), ("web", "h1"), ("other", "h1")].map(|(name, host)| setup.service(name, host, "--network plain --network sealed"));
    let scene = Scene { db, web, other, setup };
    let Scene { db, web, other, setup } = &scene;
    setup.wait_until_reached(web, &[db.addresses("plain"), db.addresses("sealed")].concat());
    let fabric = setup.namespace("fabric");
    let lan: [IpAddr; 2] = ["10.99.0.1", "fd00:99::1"].map(|address| address.parse().unwrap());

    // The node has tracked no connection of its overlays so far.
    let from_web = Scene::connect("from web", web, db);
    let from_other = Scene::connect("from other", other, db);
    let to_web = Scene::connect("to web", db, web);
    let to_other = Scene::connect("to other", db, other);
    let to_internet = Connection::open("to the internet", &db.namespace, &fabric, &[OUTSIDE_IPV4.into(), OUTSIDE_IPV6.into()]);
    let to_lan = Connection::open("to the LAN", &db.namespace, &fabric, &lan);
    setup.update("db", "--allow-from-add web --allow-to-add internet");
    scene.assert_ended(&from_other);
    scene.assert_ended(&to_lan);
    [&from_web, &to_web, &to_other, &to_internet].into_iter().flatten().for_each(Connection::assert_works);

    let newer = Scene::connect("from web, under the list", web, db);
    let server = inside(&db.namespace, || UdpSocket::bind(SocketAddr::new(db.addresses("plain")[0], 0)).unwrap());
    let target = server.local_addr().unwrap();
    let client = inside(&web.namespace, || UdpSocket::bind((any_address(target.ip()), 0)).unwrap());
    server.set_read_timeout(Some(DEADLINE)).unwrap();
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    client.send_to(b"x", target).unwrap();
    server.send_to(b"x", server.recv_from(&mut [0]).unwrap().1).unwrap();
    client.recv(&mut [0]).unwrap();

    setup.update("db", "--allow-from-rm web --allow-to-rm internet");
    client.send_to(b"x", target).unwrap();
    for connections in [&newer, &from_web, &to_internet] {
        scene.assert_ended(connections);
    }
    server.set_nonblocking(true).unwrap();
    assert_eq!(server.recv(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock), "a denied UDP flow goes on");
    [&to_web, &to_other].into_iter().flatten().for_each(Connection::assert_works);
}
