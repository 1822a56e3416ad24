//! Docker's `DeviceRequest`, and the kinds of CDI devices that it refers to.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::name::{MAX_NAME_BYTES, split_name};

/// The driver of requests that list CDI devices by their full names.
pub const CDI_DRIVER: &str = "cdi";
/// The most requests of a container or a service.
pub const MAX_REQUESTS: usize = 256;
/// The most ids, capabilities and options of all its requests together.
const MAX_WORDS: usize = 1024;

const GPU: &str = "gpu";
/// The capabilities of Docker's NVIDIA driver. A CDI specification has the libraries for all of them.
const GPU_CAPABILITIES: [&str; 6] = ["compute", "compat32", "display", "graphics", "utility", "video"];

/// A request for devices: `--gpus`, or `--device` with a CDI name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceRequest {
    /// [`CDI_DRIVER`], a vendor (`nvidia`, `nvidia.com`), a kind (`nvidia.com/gpu`), or empty for any vendor.
    pub driver: String,
    /// How many devices; negative for all.
    pub count: i64,
    /// Instead of a count: full names, or names within the kind.
    pub device_ids: Vec<String>,
    /// Alternatives, each a list of capabilities that must all be met.
    pub capabilities: Vec<Vec<String>>,
    /// Options for Docker's drivers, which CDI has no use for.
    pub options: BTreeMap<String, String>,
}

impl DeviceRequest {
    /// The request for devices by their full names.
    #[must_use]
    pub fn of_names(device_ids: Vec<String>) -> Self {
        Self { driver: CDI_DRIVER.to_owned(), device_ids, ..Self::default() }
    }

    /// Checks what does not depend on a host's devices.
    ///
    /// # Errors
    /// The reason why no host could grant it.
    pub fn check(&self) -> Result<(), String> {
        if self.driver == CDI_DRIVER {
            if self.count != 0 || !self.options.is_empty() {
                return Err("the driver `cdi` takes device names only, and no count or options".to_owned());
            }
            if let Some(id) = self.device_ids.iter().find(|id| split_name(id).is_none()) {
                return Err(format!("`{}` is not a CDI device name such as vendor.com/gpu=0", id.escape_debug()));
            }
        }
        if self.count != 0 && !self.device_ids.is_empty() {
            return Err(r#"it has both a count and device ids; a list of ids needs quotes, as in --gpus '"device=0,1"'"#.to_owned());
        }
        if self.driver.is_empty() && self.capabilities.iter().all(Vec::is_empty) {
            return Err("it has neither a driver nor a capability such as `gpu`".to_owned());
        }
        Ok(())
    }

    /// Whether the driver and the capabilities allow devices of this kind.
    pub(super) fn accepts(&self, kind: &str) -> bool {
        if self.driver.contains('/') {
            return self.driver == kind;
        }
        let Some((vendor, class)) = kind.split_once('/') else { return false };
        let is_vendor = |word: &str| word == vendor || vendor.split('.').next() == Some(word);
        let is_class = |word: &str| word == class || (class == GPU && GPU_CAPABILITIES.contains(&word));
        let is_met = |words: &Vec<String>| {
            words.iter().all(|word| is_class(word) || is_vendor(word)) && (class == GPU || words.iter().any(|word| word == class))
        };
        let has_capabilities = if self.capabilities.is_empty() { class == GPU } else { self.capabilities.iter().any(is_met) };
        has_capabilities && (self.driver.is_empty() || is_vendor(&self.driver))
    }
}

/// Checks the size of the requests of one container or service.
///
/// # Errors
/// The limit that they exceed.
pub fn check_limits(requests: &[DeviceRequest]) -> Result<(), String> {
    let mut words: Vec<&String> = Vec::new();
    for request in requests {
        words.extend(request.device_ids.iter().chain(request.capabilities.iter().flatten()));
        words.extend(request.options.iter().flat_map(|(key, value)| [key, value]));
    }
    let alternatives: usize = requests.iter().map(|request| request.capabilities.len()).sum();
    if requests.len() > MAX_REQUESTS || words.len().max(alternatives) > MAX_WORDS {
        return Err(format!("the limit is {MAX_REQUESTS} requests with {MAX_WORDS} ids, capabilities and options in all"));
    }
    if words.into_iter().chain(requests.iter().map(|request| &request.driver)).any(|word| word.len() > MAX_NAME_BYTES) {
        return Err(format!("a driver, id, capability or option has more than {MAX_NAME_BYTES} bytes"));
    }
    Ok(())
}
