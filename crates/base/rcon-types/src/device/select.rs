//! Chooses the devices for requests. The engine does so at each start, and the replicated state when it assigns a task: a change of the
//! choice needs a new format.

use std::collections::BTreeSet;

use thiserror::Error;

use super::{
    name::{ALL, split_name},
    request::DeviceRequest,
};

/// Where a request fits several kinds, these vendors come first, and then the others by name.
const PREFERRED_VENDORS: [&str; 2] = ["nvidia.com/", "amd.com/"];

/// A name under which a host offers a device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CdiDevice {
    /// `VENDOR/CLASS=NAME`.
    pub name: String,
    /// Of a second name or a group: the devices that it stands for. Empty for a device that counts by itself.
    pub parts: Vec<String>,
}

impl CdiDevice {
    /// The devices that are taken by who has this one.
    #[must_use]
    pub fn held(&self) -> &[String] {
        if self.parts.is_empty() { std::slice::from_ref(&self.name) } else { &self.parts }
    }

    /// `VENDOR/CLASS`.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.name.split_once('=').map_or("", |(kind, _)| kind)
    }
}

/// Why a request gets no devices.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Unavailable {
    /// No host could grant it.
    #[error("invalid device request: {0}")]
    Invalid(String),
    /// The host has no device of this name.
    #[error("unresolvable CDI device `{0}`")]
    Unknown(String),
    /// The host has no kind that fits. It starts with Docker's words, which scripts look for.
    #[error("could not select device driver {driver:?} with capabilities: [{capabilities}]: no CDI device matches")]
    NoKind {
        /// The request's.
        driver: String,
        /// The request's, as Go prints them.
        capabilities: String,
    },
    /// The host has fewer devices of the kind.
    #[error("too few CDI devices of the kind `{kind}`: {wanted} requested, {present} present")]
    TooFew {
        /// `VENDOR/CLASS`.
        kind: String,
        /// The request's count.
        wanted: usize,
        /// Those that no other request of the same container has.
        present: usize,
    },
    /// The host has the devices, but they are taken.
    #[error("other tasks have reserved `{0}`")]
    Reserved(String),
}

/// The devices for `requests` among those `offered`, apart from those `taken` by others. A count gets the first that are free.
///
/// # Errors
/// When one request cannot be granted.
pub fn select(requests: &[DeviceRequest], offered: &[CdiDevice], taken: &BTreeSet<&str>) -> Result<Vec<CdiDevice>, Unavailable> {
    requests.iter().try_for_each(DeviceRequest::check).map_err(Unavailable::Invalid)?;
    let is_free = |device: &CdiDevice| device.held().iter().all(|name| !taken.contains(name.as_str()));
    let singles = |kind: &str| offered.iter().filter(|device| device.parts.is_empty() && device.kind() == kind).collect::<Vec<_>>();
    let named = |name: &str| offered.iter().find(|device| device.name == name);
    let mut chosen: Vec<&CdiDevice> = Vec::new();
    // Names come first, so that no count takes a device that another request names.
    for request in requests {
        for id in &request.device_ids {
            let name = if split_name(id).is_some() { id.clone() } else { format!("{}={id}", kind_for(request, offered)?) };
            chosen.push(named(&name).ok_or_else(|| Unavailable::Unknown(name.escape_debug().to_string()))?);
        }
    }
    for request in requests.iter().filter(|request| request.count > 0) {
        let (kind, wanted) = (kind_for(request, offered)?, usize::try_from(request.count).unwrap_or(usize::MAX));
        let mut left = singles(kind);
        left.retain(|device| !chosen.iter().any(|own| own.held().contains(&device.name)));
        if left.len() < wanted {
            return Err(Unavailable::TooFew { kind: kind.to_owned(), wanted, present: left.len() });
        }
        left.sort_by_key(|device| !is_free(device));
        chosen.extend(&left[..wanted]);
    }
    for request in requests.iter().filter(|request| request.count < 0) {
        let kind = kind_for(request, offered)?;
        chosen.extend(named(&format!("{kind}={ALL}")).map_or_else(|| singles(kind), |all| vec![all]));
    }
    if let Some(device) = chosen.iter().find(|device| !is_free(device)) {
        return Err(Unavailable::Reserved(device.name.clone()));
    }
    let mut seen = BTreeSet::new();
    Ok(chosen.into_iter().filter(|device| seen.insert(device.name.clone())).cloned().collect())
}

fn kind_for<'a>(request: &DeviceRequest, offered: &'a [CdiDevice]) -> Result<&'a str, Unavailable> {
    let rank = |kind: &str| PREFERRED_VENDORS.iter().position(|vendor| kind.starts_with(vendor)).unwrap_or(PREFERRED_VENDORS.len());
    let kinds = offered.iter().map(CdiDevice::kind).filter(|kind| request.accepts(kind));
    kinds.min_by_key(|kind| (rank(kind), *kind)).ok_or_else(|| {
        let alternatives: Vec<String> = request.capabilities.iter().map(|words| format!("[{}]", words.join(" ").escape_debug())).collect();
        Unavailable::NoKind { driver: request.driver.clone(), capabilities: alternatives.join(" ") }
    })
}
