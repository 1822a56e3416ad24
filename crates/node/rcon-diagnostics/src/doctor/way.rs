//! Probes from one container's network to another's: what arrives, how large, and how it looks.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use rcon_proto::{
    convert,
    v1::{HearRequest, Heard, SendRequest, heard},
};
use rcon_rpc::{status_to_failure, tonic::Streaming};
use tokio::time::{Instant, timeout_at};

use super::{colleagues::Client, judge::Way};

/// Small packets, each one byte larger than the one before: that is how they are told apart.
const SMALL: std::ops::Range<u32> = 100..110;
/// The first one, repeated until it is heard: a tunnel may have to shake hands first.
const KNOCK: u32 = 99;
const KNOCKS: u32 = 12;
const BETWEEN_KNOCKS: Duration = Duration::from_millis(150);
/// The largest sizes are looked for from here on: what IPv4 demands of every host (RFC 791 §3.2).
const SMALLEST_MTU: u32 = 576;
/// Sizes that are tried at once.
const STEPS: u32 = 16;
/// Packets are on their way for no longer than this.
const ON_THE_WAY: Duration = Duration::from_millis(700);

/// A container as an end of a way.
#[derive(Clone)]
pub struct End {
    /// Its node.
    pub client: Client,
    /// Which.
    pub container_id: String,
    /// On which network.
    pub network_id: Vec<u8>,
    /// Where there.
    pub address: IpAddr,
}

/// Sends probes and listens for them.
struct Line<'a> {
    from: &'a End,
    to: &'a End,
    secret: Vec<u8>,
    port: u32,
    heard: Streaming<Heard>,
    whole: BTreeSet<u32>,
    damaged: BTreeSet<u32>,
    refused: String,
}

/// What gets from one container to the other on a network of this MTU.
pub async fn probe(from: &End, to: &End, mtu: u32) -> Way {
    match open(from, to).await {
        Ok(line) => line.run(mtu).await,
        Err(error) => Way { error, ..Way::default() },
    }
}

async fn open<'a>(from: &'a End, to: &'a End) -> Result<Line<'a>, String> {
    let mut secret = vec![0; rcon_net::PROBE_SECRET];
    getrandom::fill(&mut secret).map_err(|error| error.to_string())?;
    let asked = HearRequest {
        container_id: to.container_id.clone(),
        network_id: to.network_id.clone().into(),
        address: convert::ip_bytes(to.address),
        secret: secret.clone().into(),
    };
    let failed = |status| status_to_failure(status).to_string().replace('\n', ";");
    let mut heard = to.client.clone().hear(asked).await.map_err(failed)?.into_inner();
    let first = heard.message().await.map_err(failed)?.and_then(|first| first.heard);
    let Some(heard::Heard::Port(port)) = first else { return Err("the other node is not listening".into()) };
    Ok(Line { from, to, secret, port, heard, whole: BTreeSet::new(), damaged: BTreeSet::new(), refused: String::new() })
}

impl Line<'_> {
    /// Repeats one packet until it arrives, and returns whether it has.
    async fn first_packet(&mut self) -> bool {
        for _ in 0..KNOCKS {
            self.send(vec![KNOCK], BETWEEN_KNOCKS).await;
            if self.whole.contains(&KNOCK) || self.damaged.contains(&KNOCK) || !self.refused.is_empty() {
                break;
            }
        }
        !self.whole.is_empty() || !self.damaged.is_empty()
    }

    async fn run(mut self, mtu: u32) -> Way {
        if !self.first_packet().await {
            return Way { small: (KNOCKS, 0), refused: self.refused, ..Way::default() };
        }
        // Never two of a size in a row: they might travel as one.
        self.send([mtu].into_iter().chain(SMALL).chain([mtu]).collect(), ON_THE_WAY).await;
        let arrived = SMALL.filter(|size| self.whole.contains(size)).count();
        let mut largest = self.largest();
        if largest < mtu {
            // Twice finer: from hundreds of bytes to a few.
            let mut range = (SMALLEST_MTU.min(mtu), mtu);
            while range.1 - range.0 > 1 {
                let step = (range.1 - range.0).div_ceil(STEPS);
                let sizes = (range.0..range.1).step_by(step as usize);
                self.send(sizes.clone().chain(sizes).collect(), ON_THE_WAY).await;
                largest = self.largest();
                range = (largest.max(range.0), (largest.max(range.0) + step).min(range.1));
            }
        }
        let small = SMALL.end - SMALL.start;
        Way {
            small: (small, u32::try_from(arrived).unwrap_or(small)),
            largest,
            damaged: u32::try_from(self.damaged.len()).unwrap_or(u32::MAX),
            refused: self.refused,
            error: String::new(),
        }
    }

    fn largest(&self) -> u32 {
        self.whole.last().copied().unwrap_or_default()
    }

    /// Sends packets of these sizes, and listens until all are there or none can come any more.
    async fn send(&mut self, sizes: Vec<u32>, patience: Duration) {
        let mut missing: BTreeSet<u32> = sizes.iter().copied().collect();
        let request = SendRequest {
            container_id: self.from.container_id.clone(),
            network_id: self.from.network_id.clone().into(),
            from: convert::ip_bytes(self.from.address),
            to: convert::ip_bytes(self.to.address),
            port: self.port,
            secret: self.secret.clone().into(),
            sizes,
        };
        match self.from.client.clone().send(request).await {
            Ok(answer) => self.refused = answer.into_inner().error,
            Err(status) => self.refused = status_to_failure(status).message,
        }
        let deadline = Instant::now() + patience;
        while !missing.is_empty() {
            match timeout_at(deadline, self.heard.message()).await {
                Ok(Ok(Some(Heard { heard: Some(heard::Heard::Whole(size)) }))) => {
                    self.whole.insert(size);
                    missing.remove(&size);
                }
                Ok(Ok(Some(Heard { heard: Some(heard::Heard::Damaged(size)) }))) => {
                    self.damaged.insert(size);
                    missing.remove(&size);
                }
                Ok(Ok(Some(_))) => {}
                Ok(Ok(None) | Err(_)) | Err(_) => return,
            }
        }
    }
}
