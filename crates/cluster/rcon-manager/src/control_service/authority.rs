//! The cluster's root, and another one in its place, as people ask for it.

use std::time::{Duration, SystemTime};

use rcon_identity::CertificateAuthority;
use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

use super::settings::certificate_life;
use crate::{
    authority::authority,
    rotation::{self, Next},
    shared::Shared,
};

pub(super) async fn rotate(shared: &Shared, request: v1::RotateAuthorityRequest) -> Result<v1::AuthorityView, Failure> {
    let mut next = None;
    let now = SystemTime::now();
    let decide = |state: &State| {
        if next.is_none() {
            next = Some(made(state, &request, now)?);
        }
        next.as_ref().map(|next| rotation::begin(state, next, now)).transpose()
    };
    shared.replica.change(decide).await?;
    tracing::info!("root CA rotation started");
    rotation::view(&shared.replica.state())
}

/// The root that people bring, or a new one.
fn made(state: &State, request: &v1::RotateAuthorityRequest, now: SystemTime) -> Result<Next, Failure> {
    let text = |bytes: &[u8]| {
        std::str::from_utf8(bytes)
            .map(str::to_owned)
            .map_err(|_| Failure::new(FailureKind::InvalidArgument, "the certificate or key is not in PEM format"))
    };
    let cluster = authority(state)?.cluster_id();
    let life_s = match request.certificate_life_s {
        0 => state.cluster().map_or(0, |cluster| cluster.certificate_life_s),
        asked => certificate_life(asked)?,
    };
    let authority = if request.root_certificate_pem.is_empty() {
        CertificateAuthority::generate(cluster, now)?
    } else {
        let (root, key) = (text(&request.root_certificate_pem)?, zeroize::Zeroizing::new(text(&request.key_pem)?));
        CertificateAuthority::from_pem(cluster, &root, &key, Duration::from_secs(life_s), now)?
    };
    Next::new(authority, life_s)
}

pub(super) async fn get(shared: &Shared) -> Result<v1::AuthorityView, Failure> {
    rotation::view(&shared.replica.read().await?)
}
