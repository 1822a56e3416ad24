//! The settings of alerts, and the problems that were reported.

use std::sync::Arc;

use rcon_proto::v1;

use super::{Halt, Transition};
use crate::{State, error::Refusal};

impl State {
    /// Absent until alerts or the heartbeat are first configured. Its URLs are secrets.
    #[must_use]
    pub fn alerting(&self) -> Option<&v1::Alerting> {
        self.workloads.alerting.as_deref()
    }
}

impl Transition {
    /// Marks nothing as dirty, as no node and no event depends on it.
    pub(super) fn put_alerting(&mut self, asked: &v1::Alerting) -> Result<(), Halt> {
        self.cluster()?;
        if self.state.alerting().map_or(0, |old| old.version) != asked.version {
            return Err(Refusal::conflict("the alert settings were modified concurrently").hint("read them again and retry").into());
        }
        self.state.workloads.alerting = Some(Arc::new(v1::Alerting { version: self.index, ..asked.clone() }));
        Ok(())
    }
}
