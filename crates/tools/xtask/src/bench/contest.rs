//! Whole commands of several engines, timed in turns: what a noisy machine does to one of them, it does to all.
//!
//! Each host has one shell that stays, and times what it starts: there is nothing around a command but its own fork.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_lab::wait;

use super::Row;
use super::site::Site;

/// Runs before those that count.
const WARM_UPS: usize = 3;
/// Longest that one command may take.
const DEADLINE: Duration = Duration::from_secs(300);

/// Reads commands, and answers each with its microseconds, its status and the beginning of what it said.
const SHELL: &str = r#"
while IFS= read -r line; do
    a=${EPOCHREALTIME/./}
    said=$(eval "$line" 2>&1 </dev/null)
    status=$?
    b=${EPOCHREALTIME/./}
    said=${said//$'\n'/; }
    printf '%s %s %s\n' $((b - a)) $status "${said:0:400}"
done
"#;

/// Somebody who does the same as the others.
#[derive(Clone, Debug)]
pub struct Contender {
    /// What it is called in the row; the first one is us.
    pub name: &'static str,
    /// Where it runs.
    pub host: &'static str,
    /// What is timed: a line for bash.
    pub line: String,
    /// What puts things back afterwards, and is not timed; nothing where nothing is left.
    pub after: String,
}

/// Milliseconds of each contender, in the order they were measured; a peer that failed once has none.
pub fn in_turns(site: &Site, count: usize, contenders: &[Contender]) -> anyhow::Result<Vec<Vec<f64>>> {
    in_turns_after(site, WARM_UPS, count, contenders)
}

/// The same with another number of runs before those that count.
pub fn in_turns_after(site: &Site, warm_ups: usize, count: usize, contenders: &[Contender]) -> anyhow::Result<Vec<Vec<f64>>> {
    let mut shells = BTreeMap::new();
    for contender in contenders {
        if !shells.contains_key(contender.host) {
            shells.insert(contender.host, Shell::on(site, contender.host)?);
        }
    }
    let mut runs = vec![Some(Vec::new()); contenders.len()];
    for number in 0..warm_ups + count {
        for (index, contender) in contenders.iter().enumerate() {
            let (Some(shell), Some(done)) = (shells.get_mut(contender.host), &mut runs[index]) else { continue };
            match shell.time(&contender.line).and_then(|took| shell.clean(&contender.after).map(|()| took)) {
                Ok(took) if number >= warm_ups => done.push(took),
                Ok(_) => {}
                Err(error) if index == 0 || wait::interrupted() => return Err(error.context(format!("run {number}"))),
                Err(error) => {
                    eprintln!("peer {}: no number: {error:#}", contender.name);
                    runs[index] = None;
                }
            }
        }
    }
    Ok(runs.into_iter().map(Option::unwrap_or_default).collect())
}

/// A row of what [`in_turns`] gave, each number by `value`. It has an id, words, and a unit.
pub fn row((id, what, unit): (&str, &str, &str), contenders: &[Contender], runs: &[Vec<f64>], value: impl Fn(f64) -> f64) -> Row {
    let values = |runs: &Vec<f64>| runs.iter().map(|ms| value(*ms)).collect::<Vec<_>>();
    let mut each = contenders.iter().zip(runs);
    let row = Row::new(id, what, unit, each.next().map(|(_, runs)| values(runs)).unwrap_or_default());
    each.fold(row, |row, (contender, runs)| row.beside(contender.name, &values(runs)))
}

/// A shell on a host; ended when dropped.
struct Shell {
    process: Child,
    input: ChildStdin,
    answers: Receiver<String>,
}

impl Shell {
    fn on(site: &Site, host: &str) -> anyhow::Result<Self> {
        let mut command = site.lab.command(host, "bash")?;
        command.args(["-c", SHELL]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().context("could not start bash")?;
        let (input, output) = process.stdin.take().zip(process.stdout.take()).context("bash has no pipes")?;
        let (sender, answers) = sync_channel(1);
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Ok(Self { process, input, answers })
    }

    /// Milliseconds from a command's start to its end.
    fn time(&mut self, line: &str) -> anyhow::Result<f64> {
        ensure!(!wait::interrupted(), "interrupted");
        writeln!(self.input, "{}", line.replace('\n', " "))?;
        let answer = self.answers.recv_timeout(DEADLINE).with_context(|| format!("`{line}` did not end"))?;
        let mut words = answer.splitn(3, ' ');
        let micros: f64 = words.next().unwrap_or_default().parse()?;
        ensure!(words.next() == Some("0"), "`{line}` failed: {}", words.next().unwrap_or_default());
        Ok(micros / 1e3)
    }

    fn clean(&mut self, line: &str) -> anyhow::Result<()> {
        if line.is_empty() { Ok(()) } else { self.time(line).map(drop) }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
