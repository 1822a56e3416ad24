//! The steps for a volume with a standby.

use std::{slice, thread};

use rand::prelude::*;
use rcon_tests::{eventually, history::faults::Kind};

use super::{LONGEST_FAULT, Route, Trial, pause};
use crate::database::steps::{StandbyStep, Victim};

const REPLICATE: &str = "volume replicate --detach --size 256M --interval 1s data";

impl Trial<'_> {
    /// Gives the volume a standby, which every later check waits for.
    pub fn replicate(&mut self) {
        self.command("h1", REPLICATE);
        self.standby = Some(self.cluster.rconctl("h1").wait_until_replicated("data").node);
        self.check("after the conversion");
    }

    pub(super) fn run_with_standby(&mut self, step: StandbyStep, route: Route, random: &mut StdRng) {
        let (primary, standby) = (self.task.node.clone(), self.standby.clone().unwrap());
        match step {
            StandbyStep::HostLoss { standby_reboots } => self.lose_host(&standby, standby_reboots, random),
            StandbyStep::Unreachable(fault) => {
                let promote = || {
                    let refusal = self.cluster.rconctl(&standby).fail(&["volume", "promote", "--force", "data"]).unwrap();
                    println!("  {refusal}");
                    pause(LONGEST_FAULT, random);
                };
                match fault {
                    Some(kind) => self.during(kind, slice::from_ref(&primary), promote),
                    None => self.cluster.with_frozen_daemon(&primary, promote),
                }
                self.wait_until_whole();
                self.cluster.rconctl(&standby).wait_until_replicated("data");
                self.command(&standby, &format!("volume promote data {standby}"));
            }
            StandbyStep::Drain => {
                self.command(route.coordinator, &format!("node update --availability drain {primary}"));
                assert_eq!(self.database.wait_for_task_after(&self.task.id).node, standby);
                self.command(route.coordinator, &format!("node update --availability active {primary}"));
            }
            StandbyStep::InterruptedConversions(kind) => {
                for line in ["volume replicate --detach --off data", REPLICATE] {
                    let manager = self.cluster.rconctl(&standby);
                    thread::scope(|scope| {
                        scope.spawn(|| println!("  first attempt: {:?}", manager.line(line).map_err(|error| error.to_string())));
                        pause(self.move_time, random);
                        self.during(kind, &self.hosts(Victim::Database, route), || ());
                    });
                    self.wait_until_whole();
                    self.command(&standby, line);
                    self.database.wait_for_task_after("");
                }
            }
        }
    }

    /// The only step that may lose commits: the last ones, from the recovery point on.
    fn lose_host(&mut self, standby: &str, standby_reboots: bool, random: &mut StdRng) {
        let (primary, manager) = (self.task.node.clone(), self.cluster.rconctl(standby));
        pause(LONGEST_FAULT, random);
        let mut promised_ms = manager.wait_for_standby("data", 0).recovery_point_ms;
        let mut off_us = 0;
        let reboot = || {
            if standby_reboots {
                self.during(Kind::PowerOff, &[standby.to_owned()], || ());
            }
        };
        self.during(Kind::PowerOff, slice::from_ref(&primary), || {
            off_us = std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64;
            reboot();
            manager.wait_for_node(&primary, "Down");
            manager.wait_for_node(standby, "Ready");
            // A recovery point that was reported is never taken back.
            promised_ms = manager.wait_for_standby("data", promised_ms - 1).recovery_point_ms;
            self.command(standby, "volume promote --host-is-off --force data");
            reboot();
        });
        self.wait_until_whole();
        let (acknowledged, stored) = self.database.commits("after the promotion");
        // A key is taken before its commit, and after the commit before it. So the last key before the recovery point may be too late.
        let in_doubt = acknowledged.range(..promised_ms * 1000).next_back().copied().unwrap_or(0);
        let lost: Vec<u64> = acknowledged.range(in_doubt..off_us).copied().skip_while(|key| stored.contains(key)).collect();
        assert!(lost.iter().all(|key| !stored.contains(key)), "the promoted copy has a gap in {lost:?}");
        println!("  {} commits after the recovery point are lost", lost.len());
        self.given_up.extend(lost);
        eventually("the old copy is removed", || manager.line(&format!("volume rm --force --node {primary} data")));
    }
}
