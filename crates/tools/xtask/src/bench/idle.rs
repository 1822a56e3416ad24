//! `idle`: what a cluster costs in which nothing happens: three managers and a worker, each with a container on one encrypted network.
//!
//! Of each host's `rcond` alone: its processor time by the scheduler's own count, how often its threads were woken, and its memory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::Context;

use super::node_scale::wait;
use super::site::{Another, IMAGE, Site};
use super::{Effort, Row};

const NETWORK: &str = "idle";
/// After the last change: sessions, snapshots and looks that come with it are over.
const SETTLED: Duration = Duration::from_secs(15);

/// What a thread has used since it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    processor_ns: u64,
    wakeups: u64,
}

/// The threads of a process by their numbers.
type Threads = BTreeMap<OsString, Usage>;

/// Watches the daemons of a leader, a follower and a worker.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers_and(3, &[Another::Worker])?;
    site.run("h1", &["network", "create", "--driver", "overlay", "--opt", "encrypted", "--attachable", NETWORK])?;
    for host in ["h1", "h2", "h3", "h4"] {
        site.import_image(host)?;
        site.run(host, &["run", "-d", "--network", NETWORK, IMAGE, "sleep", "100000"])?;
    }
    wait(SETTLED);
    let leader = site.wait_until_whole()?;
    let follower = if leader == "h1" { "h2" } else { "h1" };
    let hosts = [("leader", leader.as_str()), ("follower", follower), ("worker", "h4")];
    let daemons = hosts.map(|(role, host)| site.daemon(host).map(|daemon| (role, daemon)));
    let daemons: Vec<(&str, i32)> = daemons.into_iter().collect::<anyhow::Result<_>>()?;
    let usage = || daemons.iter().map(|(_, daemon)| usage(*daemon)).collect::<anyhow::Result<Vec<Threads>>>();

    let time = Duration::from_secs(effort.of(60, 5) as u64);
    let before = usage()?;
    wait(time);
    let after = usage()?;
    let mut rows = Vec::new();
    for ((role, daemon), (before, after)) in daemons.iter().zip(before.into_iter().zip(after)) {
        let seconds = time.as_secs_f64();
        let used = between(&before, &after);
        let processor = used.processor_ns as f64 / 1e9 * 3600.0 / seconds;
        let wakeups = used.wakeups as f64 / seconds;
        let row = |what: &str, words: &str, unit: &str, value| {
            Row::new(&format!("idle.{what}.{role}"), &format!("{words} of rcond on a {role} of 4 idle hosts"), unit, vec![value])
        };
        rows.push(row("cpu", "CPU time", "s per hour", processor));
        rows.push(row("wakeups", "wake-ups of all threads", "per s", wakeups));
        rows.push(row("memory", "private memory", "MB", private_memory(*daemon)?));
    }
    Ok(rows)
}

fn usage(process: i32) -> anyhow::Result<Threads> {
    let directory = format!("/proc/{process}/task");
    let threads = fs::read_dir(&directory).with_context(|| format!("could not read `{directory}`"))?.flatten();
    let of_thread = |thread: fs::DirEntry| {
        let read = |name: &str| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
        let processor_ns = read("schedstat").split(' ').next().and_then(|text| text.parse().ok()).unwrap_or(0);
        let wakeups = number(&read("status"), "voluntary_ctxt_switches:").unwrap_or(0);
        (thread.file_name(), Usage { processor_ns, wakeups })
    };
    Ok(threads.map(of_thread).collect())
}

/// What all threads have used in between. One that has ended takes its share with it.
fn between(before: &Threads, after: &Threads) -> Usage {
    let mut all = Usage::default();
    for (thread, now) in after {
        let then = before.get(thread).copied().unwrap_or_default();
        all.processor_ns += now.processor_ns.saturating_sub(then.processor_ns);
        all.wakeups += now.wakeups.saturating_sub(then.wakeups);
    }
    all
}

/// Megabytes that nobody else has.
fn private_memory(process: i32) -> anyhow::Result<f64> {
    let path = format!("/proc/{process}/smaps_rollup");
    let text = fs::read_to_string(&path).with_context(|| format!("could not read `{path}`"))?;
    let kilobytes = number(&text, "Private_Clean:").unwrap_or(0) + number(&text, "Private_Dirty:").unwrap_or(0);
    Ok(kilobytes as f64 / 1e3)
}

/// The number in the line that begins with `name`.
fn number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_come_and_go_while_they_are_counted() {
        let threads = |all: &[(&str, u64)]| -> Threads {
            all.iter().map(|(thread, used)| (OsString::from(thread), Usage { processor_ns: *used, wakeups: *used })).collect()
        };
        let used = between(&threads(&[("1", 10), ("2", 50)]), &threads(&[("1", 15), ("3", 2)]));
        assert_eq!(used, Usage { processor_ns: 7, wakeups: 7 });
    }

    #[test]
    fn the_number_of_a_line_is_found_by_its_whole_name() {
        let text = "Threads:\t7\nvoluntary_ctxt_switches:\t12\nnonvoluntary_ctxt_switches:\t3\nPrivate_Dirty:      5420 kB\n";
        assert_eq!(number(text, "voluntary_ctxt_switches:"), Some(12));
        assert_eq!(number(text, "Private_Dirty:"), Some(5420));
        assert_eq!(number(text, "Swap:"), None);
    }
}
