//! Limits of processes (`ulimit`): names as Docker has them, and none above the daemon's own.

use std::str::FromStr;

use oci_spec::runtime::{PosixRlimit, PosixRlimitBuilder, PosixRlimitType};
use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, HostFacts, SpecError};

/// A resource limit (`setrlimit(2)`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// Of what.
    pub kind: LimitKind,
    /// What is enforced; the largest number is no limit.
    pub soft: u64,
    /// How far a process may raise it; never above the host's own.
    pub hard: u64,
}

/// What a [`Limit`] limits; named as in `setrlimit(2)` without `RLIMIT_`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum LimitKind {
    As,
    Core,
    Cpu,
    Data,
    Fsize,
    Locks,
    Memlock,
    Msgqueue,
    Nice,
    Nofile,
    Nproc,
    Rss,
    Rtprio,
    Rttime,
    Sigpending,
    Stack,
}

/// Every kind, by the name that `--ulimit` has for it.
const NAMES: [(&str, LimitKind, PosixRlimitType); 16] = [
    ("as", LimitKind::As, PosixRlimitType::RlimitAs),
    ("core", LimitKind::Core, PosixRlimitType::RlimitCore),
    ("cpu", LimitKind::Cpu, PosixRlimitType::RlimitCpu),
    ("data", LimitKind::Data, PosixRlimitType::RlimitData),
    ("fsize", LimitKind::Fsize, PosixRlimitType::RlimitFsize),
    ("locks", LimitKind::Locks, PosixRlimitType::RlimitLocks),
    ("memlock", LimitKind::Memlock, PosixRlimitType::RlimitMemlock),
    ("msgqueue", LimitKind::Msgqueue, PosixRlimitType::RlimitMsgqueue),
    ("nice", LimitKind::Nice, PosixRlimitType::RlimitNice),
    ("nofile", LimitKind::Nofile, PosixRlimitType::RlimitNofile),
    ("nproc", LimitKind::Nproc, PosixRlimitType::RlimitNproc),
    ("rss", LimitKind::Rss, PosixRlimitType::RlimitRss),
    ("rtprio", LimitKind::Rtprio, PosixRlimitType::RlimitRtprio),
    ("rttime", LimitKind::Rttime, PosixRlimitType::RlimitRttime),
    ("sigpending", LimitKind::Sigpending, PosixRlimitType::RlimitSigpending),
    ("stack", LimitKind::Stack, PosixRlimitType::RlimitStack),
];

impl LimitKind {
    /// Its name for `--ulimit`.
    #[must_use]
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(_, kind, _)| *kind == self).map_or("", |(name, ..)| name)
    }
}

impl FromStr for LimitKind {
    type Err = SpecError;

    fn from_str(text: &str) -> Result<Self, SpecError> {
        let found = NAMES.iter().find(|(name, ..)| *name == text).map(|(_, kind, _)| *kind);
        found.ok_or_else(|| {
            let known = NAMES.map(|(name, ..)| name).join(", ");
            SpecError::Refused { what: "ulimit", reason: format!("unknown ulimit `{text}`; valid ulimits: {known}") }
        })
    }
}

/// Refuses what could not be set.
pub(crate) fn check(limits: &[Limit], host: &HostFacts) -> Result<(), SpecError> {
    for Limit { kind, soft, hard } in limits {
        if soft > hard {
            return Err(SpecError::LimitInverted { kind: *kind, soft: *soft, hard: *hard });
        }
        if let Some(allowed) = host.hard_limits.get(kind).filter(|allowed| hard > allowed) {
            return Err(SpecError::LimitAboveOwn { kind: *kind, wanted: *hard, allowed: *allowed });
        }
    }
    Ok(())
}

/// The processes' limits, none above the host's own hard limit.
pub(crate) fn limits(spec: &ContainerSpec, host: &HostFacts) -> Result<Vec<PosixRlimit>, SpecError> {
    check(&spec.limits, host)?;
    let build = |Limit { kind, soft, hard }: &Limit| {
        let typ = NAMES.iter().find(|(_, known, _)| known == kind).map_or(PosixRlimitType::RlimitNofile, |(.., typ)| *typ);
        PosixRlimitBuilder::default().typ(typ).soft(*soft).hard(*hard).build()
    };
    spec.limits.iter().map(build).collect::<Result<_, _>>().map_err(|source| SpecError::Oci { id: spec.id.clone(), source })
}
