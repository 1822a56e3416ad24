//! `images`: how long it takes to pull an image of many small files from a registry on the same host, and to unpack it.
//!
//! The peers pull the same image from the same registry, in turns with us.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::Context;
use rcon_lab::wait;

use super::contest::{in_turns_after, row};
use super::engine::Engine;
use super::site::Site;
use super::start::everybody;
use super::{Effort, Row};

const REGISTRY: &str = "127.0.0.1:5000";
const IMAGE: &str = "127.0.0.1:5000/bench";
const LAYERS: usize = 10;
/// Files of a layer, and bytes of a file: 1 GB in all.
const FILES: usize = 4000;
const FILE_BYTES: usize = 25_000;
/// One step of making the image.
const DEADLINE: Duration = Duration::from_secs(300);
/// A daemon, until it answers.
const READY: Duration = Duration::from_secs(30);

/// A server on the host; ended when dropped.
pub struct Server(pub Child);

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Measures on one host that is in no cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::hosts(1)?;
    let _registry = Server(registry(&site, REGISTRY)?);
    let files = effort.of(FILES, FILES / 20);
    push(&site, files)?;
    let engines = Engine::all_on(&site, "h1", "h1")?;
    // Nobody's turn pays for what the one before has left to be written.
    let mut all = everybody(&engines, &format!("ENGINE pull -q {IMAGE}"), &format!("ENGINE rmi {IMAGE} && sync"));
    for podman in all.iter_mut().filter(|puller| puller.name == "podman") {
        podman.line.push_str(" --tls-verify=false");
    }
    let runs = in_turns_after(&site, 0, effort.of(5, 1), &all)?;
    let megabytes = LAYERS * files * FILE_BYTES / 1_000_000;
    let what = format!("pull and unpack {LAYERS} layers of {files} files, {megabytes} MB, from a registry on the same host, median");
    Ok(vec![row(("image.pull", &what, "s"), &all, &runs, |ms| ms / 1e3)])
}

fn listens(site: &Site, address: &str) -> Result<Option<()>, rcon_lab::LabError> {
    let connect = format!(": < /dev/tcp/{}", address.replace(':', "/"));
    Ok(site.lab.run("h1", &["bash", "-c", &connect])?.status.success().then_some(()))
}

/// Starts a registry without TLS at an address of h1.
pub fn registry(site: &Site, address: &str) -> anyhow::Result<Child> {
    let directory = site.lab.directory().join("registry");
    fs::create_dir_all(&directory)?;
    let config = directory.join("config.yml");
    let data = directory.join("data");
    fs::write(
        &config,
        format!("version: 0.1\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: {address}}}\n", data.display()),
    )?;
    let mut command = site.lab.command("h1", "docker-registry")?;
    command.arg("serve").arg(&config).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let child = command.spawn().context("Debian's docker-registry is needed")?;
    wait::until("the registry answers", READY, || listens(site, address))?;
    Ok(child)
}

/// An image of random files, which no compression makes smaller.
fn push(site: &Site, files: usize) -> anyhow::Result<()> {
    let directory = site.lab.directory().join("source");
    let (layout, layer) = (directory.join("layout"), directory.join("layer"));
    fs::create_dir_all(&directory)?;
    let tagged = format!("{}:bench", layout.display());
    let umoci = |arguments: &[&str]| site.lab.run_within("h1", &[&["umoci"], arguments].concat(), DEADLINE)?.success();
    umoci(&["init", "--layout", &layout.display().to_string()])?;
    umoci(&["new", "--image", &tagged])?;
    for number in 0..LAYERS {
        fill(&layer, files)?;
        umoci(&["insert", "--image", &tagged, &layer.display().to_string(), &format!("/layer{number}")])?;
        fs::remove_dir_all(&layer)?;
    }
    let to = format!("docker://{IMAGE}");
    let from = format!("oci:{tagged}");
    site.lab.run_within("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &from, &to], DEADLINE)?.success()?;
    Ok(())
}

fn fill(layer: &Path, files: usize) -> anyhow::Result<()> {
    let mut random = fs::File::open("/dev/urandom")?;
    let mut bytes = vec![0; FILE_BYTES];
    for number in 0..files {
        let parent = layer.join((number / 100).to_string());
        fs::create_dir_all(&parent)?;
        random.read_exact(&mut bytes)?;
        fs::File::create(parent.join(number.to_string()))?.write_all(&bytes)?;
    }
    Ok(())
}
