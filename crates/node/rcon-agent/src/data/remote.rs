//! A task on another node. Its caller keeps asking for the outcome, so that a task of hours outlasts a broken connection.

use std::{
    collections::BTreeMap,
    error::Error,
    sync::{Arc, Mutex},
};

use futures::{FutureExt, future::Shared};
use rcon_membership::members;
use rcon_proto::v1;
use rcon_rpc::{status_to_failure, v1::node_data_client::NodeDataClient};
use rcon_spawn::BoxFuture;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::DataTasks;
use crate::limits::{DATA_POLL, DATA_RETRY, DATA_SILENCE};

type Work = Shared<BoxFuture<'static, Result<v1::DataOutcome, Failure>>>;

/// The tasks of other nodes, and when each was last asked for.
#[derive(Clone, Default)]
pub(crate) struct Calls(Arc<Mutex<BTreeMap<u64, (Work, Instant)>>>);

impl DataTasks {
    pub(super) async fn call(&self, node: NodeId, task: v1::DataTask) -> Result<v1::DataOutcome, Failure> {
        let all = self.peers.members().refreshed_for_manager("access the data").await?;
        let mut client = NodeDataClient::new(self.peers.connect(members::find(&all, &node.to_string())?)?);
        let added = client.run(v1::DataCall { task: Some(task), ..Default::default() }).await.map_err(status_to_failure)?;
        let (running_id, ended, mut last, mut heard) =
            (added.get_ref().running_id, CancellationToken::new(), client.clone(), Instant::now());
        let _ending = ended.clone().drop_guard();
        drop(rcon_spawn::task(async move {
            ended.cancelled().await;
            let _ = last.run(v1::DataCall { running_id, ends: true, task: None }).await;
        }));
        loop {
            match client.run(v1::DataCall { running_id, ..Default::default() }).await {
                Ok(answer) if answer.get_ref().running_id == 0 => return Ok(answer.into_inner()),
                Ok(_) => heard = Instant::now(),
                // A status that the node has sent has no source.
                Err(status) if status.source().is_some() && heard.elapsed() < DATA_SILENCE => sleep(DATA_RETRY).await,
                Err(status) => return Err(status_to_failure(status)),
            }
        }
    }

    pub(crate) async fn answer(&self, call: v1::DataCall) -> Result<v1::DataOutcome, Failure> {
        let Some(task) = call.task else { return self.calls.follow(call.running_id, call.ends).await };
        let node = self.clone();
        let running_id = self.calls.add(rcon_spawn::boxed(async move { node.run_on(None, task).await }).shared());
        Ok(v1::DataOutcome { running_id, ..Default::default() })
    }
}

impl Calls {
    /// The work begins when it is first followed.
    fn add(&self, work: Work) -> u64 {
        let (calls, mut all) = (self.0.clone(), self.0.locked());
        // The time keeps it apart from those before a restart.
        let id = rcon_clock::now_ms().max(all.last_key_value().map_or(1, |(last, _)| last + 1));
        all.insert(id, (work, Instant::now()));
        drop(rcon_spawn::task(async move {
            while calls.locked().get(&id).is_some_and(|(_, asked)| asked.elapsed() < DATA_SILENCE) {
                sleep(DATA_RETRY).await;
            }
            calls.locked().remove(&id);
        }));
        id
    }

    async fn follow(&self, running_id: u64, ends: bool) -> Result<v1::DataOutcome, Failure> {
        if ends {
            self.0.locked().remove(&running_id);
        }
        let work = self.0.locked().get_mut(&running_id).map(|(work, asked)| {
            *asked = Instant::now();
            work.clone()
        });
        let gone = || Failure::new(FailureKind::Unavailable, "the node has restarted, or was cut off during the task").hint("try again");
        timeout(DATA_POLL, work.ok_or_else(gone)?).await.unwrap_or_else(|_| Ok(v1::DataOutcome { running_id, ..Default::default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_outlasts_a_dropped_call_and_ends_on_request() {
        let (calls, finish) = (Calls::default(), CancellationToken::new());
        let add = || calls.add(rcon_spawn::boxed(finish.clone().cancelled_owned().map(|()| Ok(v1::DataOutcome::default()))).shared());
        let (kept, ended) = (add(), add());
        assert!(calls.follow(kept, false).now_or_never().is_none());
        assert!(calls.follow(ended, true).await.is_err());
        finish.cancel();
        assert_eq!(calls.follow(kept, false).await.unwrap().running_id, 0);
        assert!(calls.follow(ended, false).await.is_err());
    }
}
