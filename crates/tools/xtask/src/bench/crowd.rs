//! A hundred peers on twenty networks for a tunnel that has one: told to it as its agent would, by way of the tables that it has.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::site::Site;

/// Peers and networks, those included that are real.
const PEERS: u32 = 100;
const NETWORKS: u32 = 20;
/// For the tunnel's answer.
const DEADLINE: Duration = Duration::from_secs(20);
/// Ahead of whatever the agent says meanwhile.
const REVISIONS_AHEAD: u64 = 1_000_000;

/// Fills the tables of a host's tunnel. Its agent's are too old for it from then on.
pub fn gather(site: &Site, host: &str) -> anyhow::Result<()> {
    let status =
        site.lab.status()?.hosts.into_iter().find(|status| status.name == host).with_context(|| format!("there is no host `{host}`"))?;
    let daemon = status.socket.with_context(|| format!("`{host}` is off"))?;
    let file = status.data_dir.join("tunnel/tables.json");
    let text = std::fs::read_to_string(&file).with_context(|| format!("could not read `{}`", file.display()))?;
    let mut tables: Value = serde_json::from_str(&text)?;
    fill(&mut tables).context("the tunnel's tables have another form")?;
    let answer = ask(&daemon.with_file_name("tunnel.sock"), &json!({"version": 1, "command": {"set_tables": tables}}))?;
    ensure!(answer.get("applied").is_some(), "the tunnel of {host} answered {answer}");
    Ok(())
}

fn fill(tables: &mut Value) -> Option<()> {
    let revision = tables["revision"].as_u64()?;
    tables["revision"] = json!(revision + REVISIONS_AHEAD);
    let real = tables["peers"].as_array()?.len() as u32;
    // Ids have 25 characters; these are nobody's.
    let nodes: Vec<String> = (real..PEERS).map(|number| format!("0{number:0>24}")).collect();
    let peers = tables["peers"].as_array_mut()?;
    for (number, node) in (real..PEERS).zip(&nodes) {
        // Nobody is there: a handshake every few seconds goes nowhere, as to nodes that are down.
        peers.push(json!({
            "node": node, "public_key": format!("{:0>64x}", number + 2),
            "endpoint": format!("10.99.0.{}:2377", 100 + number), "vtep": format!("100.111.0.{number}"),
        }));
    }
    let networks = tables["networks"].as_array_mut()?;
    for number in networks.len() as u32..NETWORKS {
        let stations: Vec<Value> = nodes
            .iter()
            .zip(0..)
            .map(|(node, at): (_, u32)| json!({"mac": format!("02:43:00:00:{number:02x}:{at:02x}"), "node": node}))
            .collect();
        networks.push(json!({
            "vni": 900_000 + number, "tap": format!("crowd{number}"), "mtu": 1370, "stations": stations, "replicate_to": nodes,
        }));
    }
    Some(())
}

/// One request on a tunnel's socket: its length in four bytes, then JSON, and back the same way.
fn ask(socket: &Path, request: &Value) -> anyhow::Result<Value> {
    let mut stream = UnixStream::connect(socket).with_context(|| format!("could not reach `{}`", socket.display()))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let body = serde_json::to_vec(request)?;
    stream.write_all(&u32::try_from(body.len())?.to_be_bytes())?;
    stream.write_all(&body)?;
    let mut len = [0; 4];
    stream.read_exact(&mut len)?;
    let mut body = vec![0; u32::from_be_bytes(len) as usize];
    stream.read_exact(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_peers_and_networks_count_among_the_many() {
        let mut tables = json!({"revision": 7, "peers": [{"node": "x"}], "networks": [{"vni": 4096}]});
        fill(&mut tables).unwrap();
        assert_eq!((tables["peers"].as_array().unwrap().len(), tables["networks"].as_array().unwrap().len()), (100, 20));
        assert!(tables["revision"].as_u64().unwrap() > 7);
        assert_eq!(fill(&mut json!({})), None);
    }
}
