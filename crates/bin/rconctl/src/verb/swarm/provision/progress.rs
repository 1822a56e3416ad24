//! A line for each host, and the warnings that follow them.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io::{IsTerminal, stdout},
};

use rcon_rules::text::printable;

use crate::{
    output::warnings,
    verb::service::wait::{Frame, Screen},
};

/// The state of each host.
pub struct Progress {
    names: Vec<String>,
    states: RefCell<Vec<String>>,
    screen: RefCell<Screen>,
    /// The hosts that each warning is about.
    warnings: RefCell<BTreeMap<String, Vec<usize>>>,
    /// The hosts whose upgrade is not finished.
    left: RefCell<BTreeSet<usize>>,
}

impl Progress {
    /// Shows nothing until a host has a state.
    pub fn new(names: Vec<String>) -> Self {
        let states = RefCell::new(vec![String::new(); names.len()]);
        Self { names, states, screen: RefCell::default(), warnings: RefCell::default(), left: RefCell::default() }
    }

    /// Shows what a host does now.
    pub fn set(&self, host: usize, state: &str) {
        let mut states = self.states.borrow_mut();
        states[host] = printable(state);
        let lines = self.names.iter().cloned().zip(states.iter().cloned()).filter(|(_, state)| !state.is_empty()).collect();
        // An output that fails is no reason to leave hosts half done. The last line of the command reports it.
        let _ = self.screen.borrow_mut().show(Frame { lines, ..Frame::default() });
    }

    /// The same for a state that is worth showing only where the next one overwrites it.
    pub fn set_briefly(&self, host: usize, state: &str) {
        if stdout().is_terminal() {
            self.set(host, state);
        }
    }

    /// Keeps a warning for the end, so that hosts with the same one share a line.
    pub fn warn(&self, host: usize, text: String) {
        self.warnings.borrow_mut().entry(text).or_default().push(host);
    }

    /// Keeps a warning that names its hosts itself.
    pub fn note(&self, text: &str) {
        self.warnings.borrow_mut().entry(text.to_owned()).or_default();
    }

    /// Sets the hosts that are to be upgraded.
    pub fn expect_upgrades(&self, hosts: &[usize]) {
        self.left.replace(hosts.iter().copied().collect());
    }

    /// Records that a host runs the new version.
    pub fn upgraded(&self, host: usize) {
        self.left.borrow_mut().remove(&host);
    }

    /// Prints the warnings, and the hosts that an upgrade has left.
    pub fn finish(&self) {
        for (text, mut hosts) in self.warnings.take() {
            hosts.sort_unstable();
            let names: Vec<&str> = hosts.into_iter().map(|host| self.names[host].as_str()).collect();
            warnings(&[if names.is_empty() { text } else { format!("{}: {text}", names.join(", ")) }]);
        }
        let left: Vec<&str> = self.left.take().into_iter().map(|host| self.names[host].as_str()).collect();
        if !left.is_empty() {
            let hint = "containers keep running; run the same command again to finish";
            warnings(&[format!("the upgrade is not finished; these hosts are left: {}\n  hint: {hint}", left.join(", "))]);
        }
    }
}
