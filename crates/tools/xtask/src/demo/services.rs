//! A service of nginx: published on every host, updated under load, and healed after a power loss.

use std::time::Duration;

use anyhow::ensure;
use rcon_lab::{Load, Nginx, network::GATEWAY_IPV4, nginx::HEALTH_CHECK};

use super::Step;
use super::story::Story;

const REPLICAS: usize = 6;
/// The published port on h1, h2 and h3.
const URLS: [&str; 3] = ["http://10.99.0.11:8080/", "http://10.99.0.12:8080/", "http://10.99.0.13:8080/"];
/// Shorter than the defaults, so that nobody has to wait for the demo.
const TIMING: &str = "--update-parallelism 3 --update-monitor 500ms --reschedule-after 5s";
/// How long the cluster may take to reach a desired state.
const CONVERGED: Duration = Duration::from_secs(30);

const STEPS: &[Step] = &[
    Step {
        title: "service of six replicas created",
        about: "Only h1 has Debian's nginx as an image. The scheduler spreads the tasks, and the other hosts fetch the image from h1.",
        run: create,
    },
    Step {
        title: "service reached on every host",
        about: "The routing mesh publishes port 8080 on all nodes, encrypts between them, and keeps the client's address.",
        run: reach,
    },
    Step {
        title: "service updated under load",
        about: "A load generator sends requests to all hosts. Each old task stops only after all nodes have stopped sending to it.",
        run: update,
    },
    Step {
        title: "replicas of a host without power replaced",
        about: "Traffic avoids h3 once its heartbeats are missed, and its tasks start on the other hosts.",
        run: heal,
    },
];

/// The chapter; empty, with a notice, on a machine without nginx or the load generator.
pub fn chapter() -> &'static [Step] {
    match Load::check_installed().and_then(|()| Nginx::find()) {
        Ok(_) => STEPS,
        Err(error) => {
            eprintln!("SKIPPED: the chapter on services: {error}");
            &[]
        }
    }
}

fn create(story: &mut Story<'_>) -> anyhow::Result<String> {
    story.on("h2", "rconctl rm --force web asker")?;
    let nginx = Nginx::find()?;
    for tag in Nginx::TAGS {
        story.on("h1", &nginx.import_command(story.lab, "rconctl", tag)?)?;
    }
    let flags = format!("--name web --replicas {REPLICAS} --network backend -p 8080:80");
    story.on("h1", &format!("rconctl service create --quiet {flags} {TIMING} {HEALTH_CHECK} nginx"))?;
    story.on("h1", "rconctl service ps web")?;
    let nodes = running_on(story)?;
    ensure!(nodes == ["h1", "h1", "h2", "h2", "h3", "h3"], "tasks run on {nodes:?}");
    Ok("two tasks run on each host".into())
}

fn reach(story: &mut Story<'_>) -> anyhow::Result<String> {
    expect_pages(story, &URLS, "latest")?;
    story.eventually("nginx logs the client's address", CONVERGED, || {
        let log = story.quietly("h1", "rconctl service logs --raw web")?;
        ensure!(log.lines().filter(|line| line.starts_with(&format!("{GATEWAY_IPV4} "))).count() == URLS.len(), "{log}");
        Ok(())
    })?;
    story.on("h1", "rconctl service logs web")?;
    Ok(format!("nginx has logged the client's own address, {GATEWAY_IPV4}"))
}

fn update(story: &mut Story<'_>) -> anyhow::Result<String> {
    let load = Load::start(story.lab, &URLS.map(String::from))?;
    story.on("h1", "rconctl service update --quiet --image nginx:next web")?;
    let report = load.stop()?;
    ensure!(report.failed == 0, "{} requests failed: {}", report.failed, report.failures.join("; "));
    expect_pages(story, &URLS, "next")?;
    Ok(format!("all tasks were replaced, and none of {} requests failed", report.succeeded))
}

fn heal(story: &mut Story<'_>) -> anyhow::Result<String> {
    story.lab_command("off h3", |lab| lab.off("h3"))?;
    story.eventually("all replicas run on h1 and h2", CONVERGED, || {
        let nodes = running_on(story)?;
        ensure!(nodes.len() == REPLICAS && nodes.iter().all(|node| node != "h3"), "tasks run on {nodes:?}");
        Ok(())
    })?;
    story.on("h1", "rconctl service ps --filter desired-state=running web")?;
    expect_pages(story, &URLS[..2], "next")?;
    story.lab_command("on h3", |lab| lab.on("h3"))?;
    Ok("six tasks run again; `rconctl service rebalance web` would move some back to h3".into())
}

/// The hosts of the running tasks, sorted.
fn running_on(story: &Story<'_>) -> anyhow::Result<Vec<String>> {
    let rows = story.rows("h1", "rconctl service ps --filter desired-state=running web")?;
    let running = rows.iter().filter(|row| row["CurrentState"].as_str().is_some_and(|state| state.starts_with("Running")));
    let mut nodes: Vec<String> = running.filter_map(|row| Some(row["Node"].as_str()?.to_owned())).collect();
    nodes.sort();
    Ok(nodes)
}

/// Requests each URL from outside the cluster. A page begins with the tag of the image that served it.
fn expect_pages(story: &Story<'_>, urls: &[&str], tag: &str) -> anyhow::Result<()> {
    for url in urls {
        let page = story.on("fabric", &format!("busybox wget -qO- {url}"))?;
        ensure!(page.starts_with(tag), "{url} gave `{page}`");
    }
    Ok(())
}
