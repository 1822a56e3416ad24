//! Devices of the Container Device Interface (CDI): their names, Docker's requests for them, and which devices a request gets.

mod name;
mod request;
mod select;
#[cfg(test)]
mod tests;

pub use name::{ALL, MAX_NAME_BYTES, is_kind, split_name};
pub use request::{CDI_DRIVER, DeviceRequest, MAX_REQUESTS, check_limits};
pub use select::{CdiDevice, Unavailable, select};
