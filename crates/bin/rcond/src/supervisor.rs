//! What the service manager hears of the agent (sd_notify(3)): that it is ready, that it still answers, that it stops. Where none has started it,
//! nothing happens.

use std::{path::PathBuf, time::Duration};

use rcon_proto::v1;
use rcon_rpc::v1::system_client::SystemClient;
use sd_notify::NotifyState;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tracing::{info, warn};

/// Between two looks whether the agent answers already.
const START_LOOK: Duration = Duration::from_millis(20);

/// Says that the agent is ready once it answers on its own socket, and then that it lives, as long as it does answer. Does not return while a
/// service manager wants to hear that.
pub async fn attend(socket: PathBuf) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let mut agent = SystemClient::new(rcon_rpc::connect_unix(&socket));
    while agent.info(v1::InfoRequest {}).await.is_err() {
        sleep(START_LOOK).await;
    }
    tell(&[NotifyState::Ready, NotifyState::Status("containers can be started")]);
    let Some(patience) = sd_notify::watchdog_enabled() else { return };
    info!(patience_s = patience.as_secs(), "sending watchdog notifications to the service manager");
    let mut beats = interval(patience / 4);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        beats.tick().await;
        match agent.info(v1::InfoRequest {}).await {
            Ok(_) => tell(&[NotifyState::Watchdog]),
            Err(status) => {
                warn!(
                    failure = status.message(),
                    "the daemon fails its own health check; the service manager restarts it if this continues"
                )
            }
        }
    }
}

/// Says that the agent is about to end.
pub fn stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("containers, networks and DNS keep running")]);
}

/// Sends a notification, if a service manager listens.
pub fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "could not notify the service manager");
    }
}
