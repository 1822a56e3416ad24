//! An image out of nothing, and a container of it on one host.

use std::time::Duration;

use anyhow::ensure;

use super::Step;
use super::story::{IMAGE, Story};

/// How long a container may take to be removed after its end.
const REMOVED: Duration = Duration::from_secs(5);

/// No network is needed for these.
pub const ON_ONE_HOST: &[Step] = &[
    Step {
        title: "image imported",
        about: "A root file system with Debian's busybox-static is imported as an image. No registry is contacted.",
        run: import,
    },
    Step {
        title: "container run on one host",
        about: "It has its own PID and mount namespaces and cgroup, and Docker's default capabilities and seccomp profile.",
        run: run_one,
    },
];

fn import(story: &mut Story<'_>) -> anyhow::Result<String> {
    for host in ["h1", "h2", "h3"] {
        let (root, is_machine) = (story.rootfs(), story.machines()?.iter().any(|name| name == host));
        let archive = if is_machine { rcon_lab::rootfs::with_own_busybox(&root) } else { format!("tar -C {} -c .", root.display()) };
        story.on(host, &format!("{archive} | rconctl image import - {IMAGE}"))?;
    }
    story.on("h1", "rconctl image ls")?;
    let images = story.rows("h1", "rconctl image ls")?;
    ensure!(images.iter().any(|image| image["Repository"].as_str().is_some_and(|name| name.ends_with(IMAGE))), "{images:?}");
    Ok("every host has the image".into())
}

fn run_one(story: &mut Story<'_>) -> anyhow::Result<String> {
    let printed = story.on("h1", &format!("rconctl run --rm --network none {IMAGE} sh -c 'echo I am process $$ of my own world'"))?;
    ensure!(printed == "I am process 1 of my own world", "it printed `{printed}`");
    let finished = story.lab.run("h1", &["rconctl", "run", "--rm", "--network", "none", IMAGE, "sh", "-c", "exit 42"])?;
    ensure!(finished.status.code() == Some(42), "`exit 42` gave {}", finished.status);
    story.eventually("nothing is left of them", REMOVED, || {
        let left = story.rows("h1", "rconctl ps --all")?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    Ok("it ran, returned its exit status, and was removed".into())
}
