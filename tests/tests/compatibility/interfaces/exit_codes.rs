//! The exit codes of the usual successes and failures, on a host that is in no cluster.

use rcon_tests::Cluster;

use super::facts::Facts;

/// Shell commands, run in this order. `missing` names nothing that exists.
const COMMANDS: &[&str] = &[
    "rconctl",
    "rconctl --help",
    "rconctl --version",
    "rconctl no-such-verb",
    "rconctl ps --no-such-flag",
    "rconctl ps --all=true",
    "rconctl ps --filter no-such-filter=1",
    "rconctl ps --format '{{'",
    "rconctl rm",
    "rconctl --host /run/missing.sock ps",
    "rconctl --host /run/missing.sock version",
    "rconctl --host /run/missing.sock run busybox true",
    "rconctl run --rm --network none busybox true",
    "rconctl run --rm --network none busybox sh -c 'exit 7'",
    "rconctl run --rm --network none --init busybox sh -c 'kill -TERM $$'",
    "rconctl run --rm --network none busybox /etc/passwd",
    "rconctl run --rm --network none busybox missing",
    "rconctl run --rm --network missing busybox true",
    "rconctl run --rm --pull never missing",
    "rconctl run --rm --memory plenty busybox true",
    "rconctl create --pull never missing",
    "rconctl run --detach --name running --network none --volume used:/data busybox sleep 1000",
    "rconctl run --name running --network none busybox true",
    "rconctl create --name running busybox true",
    "rconctl exec running sh -c 'exit 7'",
    "rconctl exec running /etc/passwd",
    "rconctl exec running missing",
    "rconctl exec missing true",
    "rconctl create --name ended --network none busybox sh -c 'exit 7'",
    "rconctl start --attach ended",
    "rconctl wait ended",
    "rconctl stop ended",
    "rconctl kill ended",
    "rconctl pause ended",
    "rconctl exec ended true",
    "rconctl start missing",
    "rconctl stop missing",
    "rconctl wait missing",
    "rconctl logs missing",
    "rconctl inspect missing",
    "rconctl inspect running missing",
    "rconctl cp running:/missing -",
    "rconctl rm running",
    "rconctl rm missing",
    "rconctl rm --force missing",
    "rconctl rmi busybox",
    "rconctl rmi missing",
    "rconctl load --input /etc/passwd",
    "rconctl volume rm used",
    "rconctl volume rm missing",
    "rconctl volume rm --force missing",
    "rconctl network create twice && rconctl network create twice",
    "rconctl network rm missing",
    "rconctl network create --driver overlay outside-a-cluster",
    "rconctl node ls",
    "rconctl swarm leave",
    "rconctl swarm join --token malformed 10.99.0.11",
    "rcond --help",
    "rcond --no-such-flag",
    "rcond --config /etc/passwd --data-dir /dev/null/rcond",
    "rcond --config /dev/null --data-dir /dev/null/rcond",
];

/// Runs the commands on h1.
pub fn observe(cluster: &Cluster) -> Facts {
    cluster.import_image("h1");
    let mut facts = Facts::default();
    for command in COMMANDS {
        // The shell turns death by a signal into a code.
        let status = cluster.lab.run("h1", &["sh", "-c", &format!("{command}; exit $?")]).unwrap().status;
        facts.add(*command, status.code().unwrap().to_string());
    }
    facts
}
