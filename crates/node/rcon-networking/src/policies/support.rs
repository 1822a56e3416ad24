//! Which allow lists this host can enforce. A probe may fail for a passing reason, such as a lack of memory, so a failed one is repeated.

use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use rcon_proto::v1;
use rcon_types::Backoff;
use tokio::{task::spawn_blocking, time::sleep};
use tracing::info;

use crate::limits;

/// The best result of the probes so far. Clones share it.
#[derive(Debug, Clone)]
pub struct Support(Arc<ArcSwap<v1::PolicySupport>>);

/// That of this host's kernel. The first call probes it.
#[must_use]
pub fn support() -> Support {
    static SUPPORT: LazyLock<Support> = LazyLock::new(|| probe().into());
    SUPPORT.clone()
}

impl From<v1::PolicySupport> for Support {
    fn from(support: v1::PolicySupport) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(support)))
    }
}

impl Support {
    /// The lists that can be enforced now.
    #[must_use]
    pub fn current(&self) -> v1::PolicySupport {
        v1::PolicySupport::clone(&self.0.load())
    }

    /// Probes with a backoff until both lists can be enforced, and calls `gained` for each improvement.
    pub(crate) async fn retry(self, gained: impl Fn()) {
        let mut pause = Backoff::new(limits::POLICY_PROBE_RETRY.0, limits::POLICY_PROBE_RETRY.1);
        while !self.current().allow_from {
            sleep(pause.advance()).await;
            if spawn_blocking(probe).await.is_ok_and(|probed| self.improve(probed)) {
                info!("this host can now enforce allow lists that it could not before");
                gained();
            }
        }
    }

    /// A worse result is ignored: it would take the interfaces of containers whose lists are enforced. `allow_from` implies `allow_to`.
    fn improve(&self, probed: v1::PolicySupport) -> bool {
        let known = self.current();
        let is_better = (probed.allow_to, probed.allow_from) > (known.allow_to, known.allow_from);
        if is_better {
            self.0.store(Arc::new(probed));
        }
        is_better
    }
}

fn probe() -> v1::PolicySupport {
    let probed = rcon_net::policy_support();
    let lacking = [&probed.allow_to, &probed.allow_from].into_iter().find_map(|list| list.as_ref().err());
    let reason = lacking.map(|failure| failure.message.clone()).unwrap_or_default();
    v1::PolicySupport { allow_from: probed.allow_from.is_ok(), allow_to: probed.allow_to.is_ok(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_probe_adds_lists_and_never_takes_one_away() {
        let probed = |lists: u8| v1::PolicySupport { allow_to: lists > 0, allow_from: lists > 1, reason: String::new() };
        let support = Support::from(probed(0));
        let reader = support.clone();
        for (lists, is_better, known) in [(0, false, 0), (1, true, 1), (0, false, 1), (2, true, 2)] {
            assert_eq!((support.improve(probed(lists)), reader.current()), (is_better, probed(known)));
        }
    }
}
