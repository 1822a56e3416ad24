//! `exec.remote`: a command in a container of another node, beside the same on the manager itself.

use super::contest::{Contender, in_turns, row};
use super::engine::idler;
use super::site::Site;
use super::{Effort, Row};

/// Measures on the first of three managers.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers(3)?;
    for host in ["h1", "h2"] {
        site.import_image(host)?;
        site.lab.run(host, &["sh", "-c", &format!("rconctl run -d --network none --name long {}", idler())])?.success()?;
    }
    let contender = |name, container| Contender { name, host: "h1", line: format!("rconctl exec {container} true"), after: String::new() };
    let both = [contender("ours", "h2/long"), contender("local", "long")];
    let runs = in_turns(&site, effort.of(100, 5), &both)?;
    Ok(vec![row(("exec.remote", "`rconctl exec NODE/CONTAINER true`, whole command, median", "ms"), &both, &runs, |ms| ms)])
}
