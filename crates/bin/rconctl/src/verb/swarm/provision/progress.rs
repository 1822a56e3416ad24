//! A line for each host, and the warnings that follow them.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{IsTerminal, stdout},
};

use rcon_compat::text::printable;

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
}

impl Progress {
    /// Shows nothing until a host has a state.
    pub fn new(names: Vec<String>) -> Self {
        Self { states: RefCell::new(vec![String::new(); names.len()]), names, screen: RefCell::default(), warnings: RefCell::default() }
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

    /// Prints the warnings.
    pub fn finish(&self) {
        for (text, mut hosts) in self.warnings.take() {
            hosts.sort_unstable();
            let names: Vec<&str> = hosts.into_iter().map(|host| self.names[host].as_str()).collect();
            warnings(&[if names.is_empty() { text } else { format!("{}: {text}", names.join(", ")) }]);
        }
    }
}
