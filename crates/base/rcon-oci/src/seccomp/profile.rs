//! A profile of the user's own, in the JSON that Docker takes: the OCI's format with conditions on rules.

use oci_spec::{
    OciSpecError,
    runtime::{
        Arch, LinuxSeccomp, LinuxSeccompAction, LinuxSeccompArg, LinuxSeccompArgBuilder, LinuxSeccompBuilder, LinuxSeccompOperator,
        LinuxSyscallBuilder,
    },
};
use rcon_types::go_json;
use serde::{Deserialize, Serialize};

use super::{architectures, has};
use crate::{Architecture, HostFacts, KernelVersion, SpecError, capability::CapabilityNumbers};

/// Longest profile, bytes; Docker's own has 14,000.
const MAX_PROFILE_BYTES: usize = 256 * 1024;

/// A profile as it was given.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeccompProfile {
    default_action: LinuxSeccompAction,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    default_errno_ret: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    architectures: Vec<Arch>,
    #[serde(default)]
    syscalls: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    /// Profiles of old have one name a rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    names: Vec<String>,
    action: LinuxSeccompAction,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    errno_ret: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    args: Option<Vec<Argument>>,
    #[serde(default, skip_serializing_if = "Conditions::is_empty")]
    includes: Conditions,
    #[serde(default, skip_serializing_if = "Conditions::is_empty")]
    excludes: Conditions,
}

/// A comparison of one argument. Go's tools leave out the numbers that are 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    #[serde(default)]
    index: usize,
    #[serde(default)]
    value: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_two: Option<u64>,
    op: LinuxSeccompOperator,
}

impl Argument {
    fn to_oci(&self) -> LinuxSeccompArg {
        let builder = LinuxSeccompArgBuilder::default().index(self.index).value(self.value).op(self.op);
        let builder = if let Some(value) = self.value_two { builder.value_two(value) } else { builder };
        builder.build().expect("every field has a default")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Conditions {
    /// Names with `CAP_`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    caps: Vec<String>,
    /// Go's names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    arches: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    min_kernel: Option<String>,
}

impl SeccompProfile {
    /// From the text of a profile.
    ///
    /// # Errors
    /// When it is none, or has actions that need another process to answer for each call.
    pub fn parse(text: &str) -> Result<Self, SpecError> {
        let refuse = |reason: String| SpecError::Refused { what: "seccomp profile", reason };
        if text.len() > MAX_PROFILE_BYTES {
            return Err(refuse(format!("it has {} bytes, at most {MAX_PROFILE_BYTES} are allowed", text.len())));
        }
        let profile: Self = go_json::from_slice(text.as_bytes()).map_err(|error| refuse(error.to_string()))?;
        let needs_somebody = |action| matches!(action, LinuxSeccompAction::ScmpActNotify | LinuxSeccompAction::ScmpActTrace);
        if profile.syscalls.iter().map(|rule| rule.action).chain([profile.default_action]).any(needs_somebody) {
            return Err(refuse("SCMP_ACT_NOTIFY and SCMP_ACT_TRACE are not supported".to_owned()));
        }
        let bad_kernel = |conditions: &Conditions| conditions.min_kernel.as_deref().is_some_and(|v| KernelVersion::parse(v).is_none());
        if profile.syscalls.iter().any(|rule| bad_kernel(&rule.includes) || bad_kernel(&rule.excludes)) {
            return Err(refuse("a minKernel is not a version such as 4.8".to_owned()));
        }
        Ok(profile)
    }

    /// The same in JSON, for [`SeccompProfile::parse`].
    #[must_use]
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The rules whose conditions this container on this host meets.
    pub(crate) fn resolve(&self, capabilities: &CapabilityNumbers, host: &HostFacts) -> Result<LinuxSeccomp, OciSpecError> {
        let is_met = |rule: &&Rule| rule.includes.all_hold(capabilities, host) && !rule.excludes.any_holds(capabilities, host);
        let mut rules = Vec::new();
        for rule in self.syscalls.iter().filter(is_met) {
            let names: Vec<String> = rule.names.iter().chain(&rule.name).cloned().collect();
            let mut built = LinuxSyscallBuilder::default().names(names).action(rule.action);
            if let Some(errno) = rule.errno_ret {
                built = built.errno_ret(errno);
            }
            if let Some(args) = rule.args.as_ref().filter(|args| !args.is_empty()) {
                built = built.args(args.iter().map(Argument::to_oci).collect::<Vec<_>>());
            }
            rules.push(built.build()?);
        }
        let mut profile = LinuxSeccompBuilder::default().default_action(self.default_action).syscalls(rules).build()?;
        profile.set_default_errno_ret(self.default_errno_ret);
        let given = Some(self.architectures.clone()).filter(|all| !all.is_empty());
        profile.set_architectures(Some(given.unwrap_or_else(|| architectures(host.architecture))));
        Ok(profile)
    }
}

impl Conditions {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Of `includes`: every one that is named must hold, and one of the architectures.
    fn all_hold(&self, capabilities: &CapabilityNumbers, host: &HostFacts) -> bool {
        self.caps.iter().all(|name| has(capabilities, name))
            && (self.arches.is_empty() || self.arches.iter().any(|name| name == go_name(host.architecture)))
            && self.min_kernel.as_deref().and_then(KernelVersion::parse).is_none_or(|least| host.kernel >= least)
    }

    /// Of `excludes`: a single one is enough.
    fn any_holds(&self, capabilities: &CapabilityNumbers, host: &HostFacts) -> bool {
        self.caps.iter().any(|name| has(capabilities, name))
            || self.arches.iter().any(|name| name == go_name(host.architecture))
            || self.min_kernel.as_deref().and_then(KernelVersion::parse).is_some_and(|least| host.kernel >= least)
    }
}

const fn go_name(architecture: Architecture) -> &'static str {
    match architecture {
        Architecture::X86_64 => "amd64",
        Architecture::Aarch64 => "arm64",
        Architecture::Riscv64 => "riscv64",
        Architecture::Ppc64le => "ppc64le",
        Architecture::S390x => "s390x",
    }
}
