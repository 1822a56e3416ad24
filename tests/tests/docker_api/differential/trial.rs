//! Tries a set of flags on both engines, once.

use std::{
    collections::{BTreeMap, HashMap},
    rc::Rc,
};

use serde_json::Value;

use super::{
    document,
    engine::{Container, Engine, Refusal},
    recorder::{Recorder, Request},
};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Depth {
    /// A container is started only if the other engine has refused it.
    Create,
    /// Every container is started.
    Start,
}

#[derive(Default)]
pub struct Outcome {
    /// Whether both engines refused the flags.
    pub is_refused: bool,
    /// What differs, such as `rcon: create 400, Engine: runs` or `inspect Config.User`, with the messages or values.
    pub differences: BTreeMap<String, String>,
}

pub struct Trials {
    recorder: Recorder,
    rcon: Engine,
    reference: Engine,
    outcomes: HashMap<(String, Depth), Result<Rc<Outcome>, String>>,
}

impl Trials {
    pub fn new(recorder: Recorder, rcon: Engine, reference: Engine) -> Self {
        Self { recorder, rcon, reference, outcomes: HashMap::new() }
    }

    /// The outcome, or the reason for which the CLI sends no request.
    pub fn outcome(&mut self, flags: &[&str], depth: Depth) -> Result<Rc<Outcome>, String> {
        let key = (flags.join(" "), depth);
        if !self.outcomes.contains_key(&key) {
            let outcome = self.recorder.request(flags).map(|request| Rc::new(self.run(&request, depth)));
            self.outcomes.insert(key.clone(), outcome);
        }
        self.outcomes[&key].clone()
    }

    fn run(&self, request: &Request, depth: Depth) -> Outcome {
        let (ours, theirs) = (self.rcon.create(request), self.reference.create(request));
        let mut differences = BTreeMap::new();
        if let (Ok(ours), Ok(theirs)) = (&ours, &theirs) {
            for (path, (ours, theirs)) in document::differences(&ours.inspect().unwrap(), &theirs.inspect().unwrap()) {
                differences.insert(format!("inspect {path}"), format!("rcon: {ours}\n    Engine: {theirs}"));
            }
        }
        let starts = depth == Depth::Start || ours.is_err() || theirs.is_err();
        let (ours, theirs) = (started_if(starts, ours), started_if(starts, theirs));
        let ((our_verdict, our_message), (their_verdict, their_message)) = (verdict(&ours), verdict(&theirs));
        if our_verdict != their_verdict {
            differences.insert(
                format!("rcon: {our_verdict}, Engine: {their_verdict}"),
                format!("rcon: {our_message}\n    Engine: {their_message}"),
            );
        }
        let is_refused = ours.is_err() && theirs.is_err();
        if let Some(inspected) = ours.ok().and_then(|container| container.inspect()) {
            differences.extend(self.recreate(&inspected, starts));
        }
        Outcome { is_refused, differences }
    }

    /// What changes when rcon creates a container from the document of one that it has removed.
    fn recreate(&self, inspected: &Value, starts: bool) -> Vec<(String, String)> {
        match started_if(starts, self.rcon.create(&document::recreation(inspected))) {
            Err(refusal) => vec![(format!("recreate: {refusal}"), refusal.message)],
            Ok(container) => {
                let changes = container.inspect().into_iter().flat_map(|again| document::differences(inspected, &again));
                changes
                    .map(|(path, (before, after))| (format!("recreate {path}"), format!("before: {before}\n    after: {after}")))
                    .collect()
            }
        }
    }
}

fn started_if(starts: bool, created: Result<Container<'_>, Refusal>) -> Result<Container<'_>, Refusal> {
    created.and_then(|container| if starts { container.start().map(|()| container) } else { Ok(container) })
}

fn verdict(result: &Result<Container<'_>, Refusal>) -> (String, String) {
    match result {
        Ok(_) => ("runs".to_owned(), String::new()),
        Err(refusal) => (refusal.to_string(), refusal.message.clone()),
    }
}
