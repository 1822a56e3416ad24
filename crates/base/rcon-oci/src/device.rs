//! Devices of a container: the nodes it gets, and which it may open.

use std::{fmt, path::PathBuf, str::FromStr};

use oci_spec::{
    OciSpecError,
    runtime::{LinuxDevice, LinuxDeviceBuilder, LinuxDeviceCgroup, LinuxDeviceCgroupBuilder, LinuxDeviceType},
};
use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, SpecError};

/// Character devices that may be read and written: null, zero, full, random, urandom, tty, console, ptmx (kernel's devices.txt); and tun,
/// as with runc: its node is not there, and without CAP_NET_ADMIN it is of no use.
const OPEN_DEVICES: [(u32, u32); 9] = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0), (5, 1), (5, 2), (10, 200)];

/// Major number of the pseudo-terminals' slaves.
const PTS_MAJOR: u32 = 136;

/// Reading, writing and making nodes.
const FULL_ACCESS: &str = "rwm";

/// Character or block devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeviceKind {
    /// Character devices.
    Character,
    /// Block devices.
    Block,
}

/// A device node of the host that the container gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Where it is inside, below `/dev`.
    pub path: PathBuf,
    /// Of which kind.
    pub kind: DeviceKind,
    /// Its numbers.
    pub major: u32,
    /// Its numbers.
    pub minor: u32,
    /// Permission bits.
    pub mode: u32,
    /// Who owns it.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// What may be done with it: letters of `rwm`.
    pub access: String,
}

/// A node of the host to be given to a container, as asked for (`--device`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMapping {
    /// On the host; a directory stands for all devices below it.
    pub host: PathBuf,
    /// Inside.
    pub inside: PathBuf,
    /// Letters of `rwm`.
    pub access: String,
}

impl DeviceMapping {
    /// Checks what was asked for; an empty `inside` is the same path, an empty `access` everything.
    ///
    /// # Errors
    /// When a path is not absolute, or the letters are others.
    pub fn new(host: &str, inside: &str, access: &str) -> Result<Self, SpecError> {
        let inside = if inside.is_empty() { host } else { inside };
        let access = if access.is_empty() { FULL_ACCESS } else { access };
        for path in [host, inside] {
            if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
                return Err(refuse(format!("`{path}` is not an absolute path")));
            }
        }
        if !is_access(access) {
            return Err(refuse(format!("`{access}` is not a combination of r, w and m")));
        }
        Ok(Self { host: host.into(), inside: inside.into(), access: access.to_owned() })
    }
}

/// A rule for devices whether or not the container has their nodes, as the kernel's `devices.allow` has it: `c 189:* rmw`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeviceRule {
    /// Absent: both kinds.
    pub kind: Option<DeviceKind>,
    /// Absent: any.
    pub major: Option<u32>,
    /// Absent: any.
    pub minor: Option<u32>,
    /// Letters of `rwm`.
    pub access: String,
}

impl FromStr for DeviceRule {
    type Err = SpecError;

    fn from_str(text: &str) -> Result<Self, SpecError> {
        parse_rule(text).ok_or_else(|| refuse(format!("`{text}` is not a rule such as 'c 189:* rmw'")))
    }
}

fn parse_rule(text: &str) -> Option<DeviceRule> {
    let [kind, numbers, access] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
    let kind = match kind {
        "a" => None,
        "c" => Some(DeviceKind::Character),
        "b" => Some(DeviceKind::Block),
        _ => return None,
    };
    let number = |text: &str| if text == "*" { Some(None) } else { text.parse().ok().map(Some) };
    let (major, minor) = numbers.split_once(':')?;
    is_access(access).then_some(DeviceRule { kind, major: number(major)?, minor: number(minor)?, access: access.to_owned() })
}

impl fmt::Display for DeviceRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            None => 'a',
            Some(DeviceKind::Character) => 'c',
            Some(DeviceKind::Block) => 'b',
        };
        let number = |number: Option<u32>| number.map_or_else(|| "*".to_owned(), |number| number.to_string());
        write!(f, "{kind} {}:{} {}", number(self.major), number(self.minor), self.access)
    }
}

impl TryFrom<String> for DeviceRule {
    type Error = SpecError;

    fn try_from(text: String) -> Result<Self, SpecError> {
        text.parse()
    }
}

impl From<DeviceRule> for String {
    fn from(rule: DeviceRule) -> Self {
        rule.to_string()
    }
}

fn is_access(letters: &str) -> bool {
    let is_once = |letter: char| letters.matches(letter).count() <= 1;
    (1..=3).contains(&letters.len()) && letters.chars().all(|letter| FULL_ACCESS.contains(letter) && is_once(letter))
}

fn refuse(reason: String) -> SpecError {
    SpecError::Refused { what: "device", reason }
}

/// Everything denied, then: any node may be made (mknod is harmless without access), and the open ones and the container's own used.
pub(crate) fn rules(spec: &ContainerSpec) -> Result<Vec<LinuxDeviceCgroup>, OciSpecError> {
    let any = |allow: bool| LinuxDeviceCgroupBuilder::default().allow(allow).typ(LinuxDeviceType::A).access(FULL_ACCESS).build();
    if spec.privileged {
        return Ok(vec![any(true)?]);
    }
    let character = |major, minor| DeviceRule { kind: Some(DeviceKind::Character), major: Some(major), minor, access: FULL_ACCESS.into() };
    let make = |kind| DeviceRule { kind: Some(kind), major: None, minor: None, access: "m".into() };
    let mut allowed = vec![make(DeviceKind::Character), make(DeviceKind::Block)];
    allowed.extend(OPEN_DEVICES.iter().map(|(major, minor)| character(*major, Some(*minor))));
    allowed.push(character(PTS_MAJOR, None));
    allowed.extend(spec.devices.iter().map(|device| DeviceRule {
        kind: Some(device.kind),
        major: Some(device.major),
        minor: Some(device.minor),
        access: device.access.clone(),
    }));
    allowed.extend(spec.device_rules.iter().cloned());
    let mut rules = vec![any(false)?];
    for rule in allowed {
        rules.push(oci_rule(&rule)?);
    }
    Ok(rules)
}

fn oci_rule(rule: &DeviceRule) -> Result<LinuxDeviceCgroup, OciSpecError> {
    let mut built = LinuxDeviceCgroupBuilder::default().allow(true).typ(oci_kind(rule.kind)).access(rule.access.clone());
    if let Some(major) = rule.major {
        built = built.major(i64::from(major));
    }
    if let Some(minor) = rule.minor {
        built = built.minor(i64::from(minor));
    }
    built.build()
}

/// The nodes that are made beside the usual ones.
pub(crate) fn nodes(spec: &ContainerSpec) -> Result<Vec<LinuxDevice>, OciSpecError> {
    let node = |device: &Device| {
        LinuxDeviceBuilder::default()
            .path(device.path.clone())
            .typ(oci_kind(Some(device.kind)))
            .major(device.major)
            .minor(device.minor)
            .file_mode(device.mode)
            .uid(device.uid)
            .gid(device.gid)
            .build()
    };
    spec.devices.iter().map(node).collect()
}

const fn oci_kind(kind: Option<DeviceKind>) -> LinuxDeviceType {
    match kind {
        None => LinuxDeviceType::A,
        Some(DeviceKind::Character) => LinuxDeviceType::C,
        Some(DeviceKind::Block) => LinuxDeviceType::B,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_those_of_the_kernels_device_lists() {
        for text in ["c 189:* rmw", "b 8:0 r", "a *:* rwm", "c *:7 m"] {
            assert_eq!(text.parse::<DeviceRule>().unwrap().to_string(), text);
        }
        for text in ["", "c 1:3", "x 1:3 r", "c 1 r", "c 1:3 q", "c 1:3 rr", "c 1:3 rwmr", "c -1:3 r", "c  1:3 r", "c 1:3 r "] {
            assert!(text.parse::<DeviceRule>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_mapping_has_dockers_defaults() {
        let mapping = DeviceMapping::new("/dev/fuse", "", "").unwrap();
        assert_eq!((mapping.inside, mapping.access.as_str()), (PathBuf::from("/dev/fuse"), "rwm"));
        for (host, inside, access) in [("fuse", "", ""), ("/dev/fuse", "fuse", ""), ("/dev/../x", "", ""), ("/dev/fuse", "", "x")] {
            assert!(DeviceMapping::new(host, inside, access).is_err(), "{host} {inside} {access}");
        }
    }
}
