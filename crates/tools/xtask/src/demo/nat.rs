//! Two workers behind different NATs, whose containers talk through a relay.

use std::time::Duration;

use anyhow::ensure;
use rcon_lab::{HostOptions, Nat, Site};

use super::Step;
use super::story::{IMAGE, Story};

/// How long the two may take to be members with a path.
const CONNECTED: Duration = Duration::from_secs(30);

/// The chapter. It needs [`hosts`] as h4 and h5.
pub const BEHIND_NAT: &[Step] = &[
    Step {
        title: "two workers behind NAT joined",
        about: "h4 and h5 have private addresses, each behind its own router that lets nothing in. They join with the usual command.",
        run: join,
    },
    Step {
        title: "page read across two NATs",
        about: "These routers choose ports at random, so hole punching fails. A manager relays WireGuard's packets, for which it has no key.",
        run: read,
    },
];

/// Two hosts, each at a site of its own.
pub fn hosts() -> [HostOptions; 2] {
    [1, 2].map(|site| Site::new(site, Nat::FullyRandom).host())
}

fn join(story: &mut Story<'_>) -> anyhow::Result<String> {
    let token = story.on("h1", "rconctl swarm join-token --quiet worker")?;
    for host in ["h4", "h5"] {
        story.on(host, &format!("rconctl swarm join --token {token} 10.99.0.11:2377"))?;
        story.quietly(host, &format!("tar -C {} -c . | rconctl image import - {IMAGE}", story.rootfs().display()))?;
    }
    let inspect = "rconctl node inspect h4 h5 --format '{{.Description.Hostname}} is seen at {{.Status.TranslatedAddr}}'";
    story.eventually("the managers see both behind NAT", CONNECTED, || {
        let seen = story.quietly("h1", inspect)?;
        ensure!(seen.matches("203.0.113.").count() == 2, "{seen}");
        Ok(())
    })?;
    story.on("h1", inspect)?;
    Ok("both are members, with no flag and no forwarded port".into())
}

fn read(story: &mut Story<'_>) -> anyhow::Result<String> {
    story.on("h4", &format!("rconctl run -d --name home --network backend {IMAGE} httpd -f -h /www"))?;
    story.on("h5", &format!("rconctl run -d --name office --network backend {IMAGE} sleep 1000"))?;
    let mut path = String::new();
    story.eventually("h5 has a path to h4", CONNECTED, || {
        let rows = story.rows("h5", "rconctl network top --no-stream")?;
        path = rows.iter().find(|row| row["Name"] == "h4").and_then(|row| row["Path"].as_str()).unwrap_or_default().to_owned();
        ensure!(path.starts_with("relay "), "{rows:?}");
        Ok(())
    })?;
    let page = story.on("h5", "rconctl exec office wget -qO- http://home/")?;
    ensure!(page.contains(&story.secret), "the page was `{page}`");
    story.on("h5", "rconctl network top --no-stream")?;
    Ok(format!("h5 has read the page that h4 serves, through {path}"))
}
