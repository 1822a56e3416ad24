//! The generated references.

use std::{fs, process::Command};

use rcon_lab::Binaries;

use super::read;

#[test]
fn the_generated_references_are_current() {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(Binaries::find().unwrap().program("xtask")).arg("reference").arg(directory.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    for name in ["commands.md", "settings.md", "metrics.md"] {
        let (generated, committed) = (fs::read_to_string(directory.path().join(name)).unwrap(), read(format!("docs/reference/{name}")));
        let difference = generated.lines().zip(committed.lines()).find(|(new, old)| new != old);
        assert!(generated == committed, "docs/reference/{name} is stale: run `./dev reference`. First difference: {difference:#?}");
    }
}

/// The reference is rendered from sample values, which could miss a metric that only a real cluster has.
pub fn assert_metrics_are_documented(scraped: &str) {
    let reference = read("docs/reference/metrics.md");
    let metrics: Vec<(&str, &str)> = scraped.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    assert!(metrics.len() > 20, "{scraped}");
    for (name, kind) in metrics {
        assert!(reference.contains(&format!("| `{name}` | {kind} |")), "{name} is not in the reference: add it to `sample_metrics`");
    }
}
