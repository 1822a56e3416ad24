//! What a build request may contain.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::dockerignore::{IgnoreRules, Verdict};
use rcon_types::{ByteSize, Failure};

use crate::{
    invalid,
    limits::{ARGUMENT_BYTES, DOCKERFILE_BYTES, SECRET_BYTES, SECRETS, TAGS},
    planner::NamedContexts,
    platform,
};

/// Checks a request against the limits.
///
/// # Errors
/// The first part that is malformed or too large. No message has the value of a secret or a build argument.
pub fn check(head: &v1::BuildHead) -> Result<(), Failure> {
    if head.tags.len() > TAGS {
        return Err(invalid(format!("a build may have at most {TAGS} tags")));
    }
    if head.dockerfile_text.as_ref().is_some_and(|text| text.len() > DOCKERFILE_BYTES) {
        return Err(invalid(format!("the Dockerfile is larger than {}", ByteSize(DOCKERFILE_BYTES as u64))));
    }
    check_pairs("build argument", &head.build_args)?;
    if let Some((name, _)) = head.build_args.iter().find(|(name, value)| name.contains(['=', '\0']) || value.contains('\0')) {
        return Err(invalid(format!("build argument `{}` has `=` in its name, or a NUL byte", name.escape_debug())));
    }
    check_pairs("label", &head.labels)?;
    platform::check_single(&head.platform)?;
    NamedContexts::parse(&head.contexts)?;
    if head.secrets.len() > SECRETS {
        return Err(invalid(format!("a build may have at most {SECRETS} secrets")));
    }
    for (id, data) in &head.secrets {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        if id.trim_matches('.').is_empty() || id.len() > 128 || !id.chars().all(is_allowed) {
            return Err(invalid(format!("`{}` is not a valid id of a secret", id.escape_debug()))
                .hint("use up to 128 letters, digits, `_`, `-` and `.`"));
        }
        if data.len() > SECRET_BYTES {
            return Err(invalid(format!("secret `{id}` is larger than {}", ByteSize(SECRET_BYTES as u64))));
        }
    }
    let other_limits = v1::ResourceLimits {
        memory_bytes: None,
        memory_swap_bytes: None,
        cpu_shares: None,
        cpu_period_us: None,
        cpu_quota_us: None,
        cpuset_cpus: None,
        cpuset_mems: None,
        ..head.resources.clone().unwrap_or_default()
    };
    if other_limits != v1::ResourceLimits::default() {
        return Err(invalid("a build can limit only memory, swap, and the shares, period, quota and sets of CPUs"));
    }
    Ok(())
}

/// Whether a `.dockerignore` file excludes a path of the context. Docker's clients send that file and the Dockerfile in any case,
/// and leave it to the daemon to keep them from `COPY`. Malformed rules exclude nothing.
#[must_use]
pub fn is_ignored(rules: &str, path: &str) -> bool {
    let rules = IgnoreRules::parse(rules).unwrap_or_default();
    let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
    ends.fold(Verdict::default(), |parent, end| rules.judge(&path[..end], &parent)).is_excluded
}

fn check_pairs(what: &str, pairs: &BTreeMap<String, String>) -> Result<(), Failure> {
    if pairs.contains_key("") {
        return Err(invalid(format!("a {what} has no name")));
    }
    if pairs.iter().map(|(name, value)| name.len() + value.len() + 1).sum::<usize>() > ARGUMENT_BYTES {
        return Err(invalid(format!("the {what}s have more than {} together", ByteSize(ARGUMENT_BYTES as u64))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_the_limits_are_refused() {
        let secret =
            |id: &str, bytes: usize| v1::BuildHead { secrets: [(id.to_owned(), vec![0; bytes].into())].into(), ..Default::default() };
        let argument = |name: &str, value: String| v1::BuildHead { build_args: [(name.to_owned(), value)].into(), ..Default::default() };
        assert!(check(&secret("npm.rc-1", SECRET_BYTES)).is_ok());
        for (head, message) in [
            (secret("a", SECRET_BYTES + 1), "larger than 500KiB"),
            (secret("a,src=b", 1), "not a valid id"),
            (secret("..", 1), "not a valid id"),
            (argument("", String::new()), "has no name"),
            (argument("A=B", String::new()), "`=` in its name"),
            (argument("A", "x".repeat(ARGUMENT_BYTES)), "more than 120KiB"),
            (v1::BuildHead { resources: Some(v1::ResourceLimits { pids: Some(1), ..Default::default() }), ..Default::default() }, "only"),
        ] {
            assert!(check(&head).unwrap_err().message.contains(message), "{message}");
        }
    }

    #[test]
    fn a_dockerfile_is_ignored_with_its_directory() {
        assert!(is_ignored("docker", "docker/Dockerfile") && is_ignored(".*", ".dockerignore"));
        assert!(!is_ignored("*\n!Dockerfile", "Dockerfile") && !is_ignored("[", "Dockerfile"));
    }
}
