//! The log, security and device options of a container, which flags, Compose files and the Docker Engine API spell alike.

use rcon_proto::v1;
use rcon_types::{ByteSize, Failure};

use crate::{
    invalid,
    log_driver::{FORWARDING_DRIVERS, Forwarding, SELECTORS, check_selectors, check_tag},
};

/// How much waits for a log that is slow, unless it is said: Docker's default, bytes.
const BUFFER_BYTES: u64 = 1024 * 1024;

/// The log drivers that nodes have. The first is the default.
pub const LOG_DRIVERS: [&str; 7] = ["json-file", "local", "journald", "syslog", "gelf", "fluentd", "none"];

/// Checks the name of a log driver; the empty one means the default.
///
/// # Errors
/// When there is no such driver.
pub fn check_log_driver(driver: &str) -> Result<(), Failure> {
    if driver.is_empty() || LOG_DRIVERS.contains(&driver) {
        return Ok(());
    }
    Err(invalid(format!("unknown log driver `{}`", driver.escape_debug()))
        .hint("valid drivers: json-file (the default), journald, syslog, gelf, fluentd and none"))
}

/// Checks settings whoever has made them, and returns those of a driver that forwards to a collector.
///
/// # Errors
/// When there is no such driver, or an option is unknown or malformed.
pub fn check_log_settings(settings: &v1::LogSettings) -> Result<Option<Forwarding>, Failure> {
    check_log_driver(&settings.driver)?;
    let forwards = FORWARDING_DRIVERS.contains(&settings.driver.as_str());
    let is_misplaced = |key: &str| if forwards { ["tag", "labels", "env"].contains(&key) } else { !SELECTORS.contains(&key) };
    if let Some(key) = settings.options.keys().find(|key| is_misplaced(key)) {
        return Err(invalid(format!("--log-opt: `{}` does not belong in the options of this log driver", key.escape_debug())));
    }
    if !forwards {
        return check_selectors(&settings.options).map(|()| None);
    }
    check_tag(&settings.tag)?;
    Forwarding::parse(&settings.driver, &settings.options).map(Some)
}

/// The settings for a log driver and its options.
///
/// # Errors
/// When an option is unknown or malformed.
pub fn log_settings<'a>(driver: &str, options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<v1::LogSettings, Failure> {
    let (is_journal, forwards) = (driver == "journald", FORWARDING_DRIVERS.contains(&driver));
    let mut settings = v1::LogSettings { driver: driver.to_owned(), ..Default::default() };
    let (mut waits, mut buffer) = (true, None);
    for (key, value) in options {
        let words = || value.split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect();
        match key {
            _ if SELECTORS.contains(&key) || (forwards && !matches!(key, "tag" | "labels" | "env")) => {
                settings.options.insert(key.to_owned(), value.to_owned());
            }
            "max-size" | "max-file" if is_journal => {
                return Err(invalid(format!("--log-opt: {key}: the journal's retention is set in the host's journald.conf")));
            }
            "tag" => settings.tag = value.to_owned(),
            // Old files are few and small.
            "compress" if !is_journal => {}
            "mode" if matches!(value, "blocking" | "non-blocking") => waits = value == "blocking",
            "mode" => return Err(invalid(format!("--log-opt: mode: `{value}` is neither blocking nor non-blocking"))),
            "max-buffer-size" => buffer = Some(size(key, value)?),
            // Docker's word for no limit.
            "max-size" if value == "-1" => settings.max_bytes = Some(0),
            "max-size" => settings.max_bytes = Some(size(key, value)?),
            "max-file" => {
                let number = value.parse().ok().filter(|number| (1..=1000).contains(number));
                settings.max_files = number.ok_or_else(|| invalid(format!("--log-opt: max-file: `{value}` is not between 1 and 1000")))?;
            }
            "labels" => settings.labels = words(),
            "env" => settings.env = words(),
            _ => {
                return Err(invalid(format!(
                    "--log-opt: `{key}` is unknown; valid values: max-size, max-file, labels, labels-regex, env, env-regex, tag, mode and max-buffer-size"
                )));
            }
        }
    }
    match (waits, buffer) {
        (true, Some(_)) => return Err(invalid("--log-opt: max-buffer-size needs mode=non-blocking")),
        (false, Some(0)) => return Err(invalid("--log-opt: max-buffer-size must be greater than 0")),
        (true, None) => {}
        (false, _) => settings.buffer_bytes = buffer.unwrap_or(BUFFER_BYTES),
    }
    if forwards || !settings.options.is_empty() {
        check_log_settings(&settings)?;
    }
    Ok(settings)
}

fn size(key: &str, value: &str) -> Result<u64, Failure> {
    let size: ByteSize = value.parse().map_err(|error| invalid(format!("--log-opt: {key}: {error}")))?;
    Ok(size.0)
}

/// Applies one security option. `seccomp_profile` turns the value of `seccomp=` into the text of a profile.
///
/// # Errors
/// When the option is unknown or not supported, or `seccomp_profile` fails or returns no JSON object.
pub fn security_option<E: From<Failure>>(
    option: &str,
    security: &mut v1::Security,
    seccomp_profile: impl FnOnce(&str) -> Result<String, E>,
) -> Result<(), E> {
    // A colon is how it was written of old.
    let (key, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
    let switch = || {
        let refused = || invalid(format!("--security-opt: `{option}`: the value must be true or false"));
        if value.is_empty() { Ok(true) } else { rcon_types::boolean::parse(value).ok_or_else(refused) }
    };
    match (key, value) {
        ("no-new-privileges", _) => security.no_new_privileges = switch()?,
        ("writable-cgroups", _) => {
            if switch()? {
                let failure = invalid(format!("--security-opt: `{option}` is not supported"));
                return Err(failure.hint("--privileged makes a container's cgroups writable").into());
            }
        }
        ("seccomp", "builtin") => security.seccomp.clear(),
        ("seccomp", "unconfined") => security.seccomp = "unconfined".to_owned(),
        ("seccomp", profile) if !profile.is_empty() => security.seccomp = json_profile(profile, seccomp_profile(profile)?)?,
        ("apparmor", profile) if !profile.is_empty() => security.apparmor = profile.to_owned(),
        ("systempaths", "unconfined") => security.system_paths_unconfined = true,
        // There are no labels that could be disabled.
        ("label", "disable") | ("disable", "") => {}
        ("label", _) => return Err(invalid(format!("--security-opt: `{option}`: SELinux labels are not supported")).into()),
        _ => {
            let known = "no-new-privileges, seccomp=unconfined|FILE, apparmor=PROFILE and systempaths=unconfined";
            return Err(invalid(format!("--security-opt: `{option}` is unknown; valid values: {known}")).into());
        }
    }
    Ok(())
}

/// Anything but a JSON object is refused here, because to a node an empty text means the default profile.
fn json_profile(named: &str, text: String) -> Result<String, Failure> {
    if text.trim_start().starts_with('{') {
        return Ok(text);
    }
    let failure = invalid(format!("the seccomp profile `{}` is empty or not a JSON object", named.escape_debug()));
    Err(failure.hint("`seccomp=builtin` is the default profile, and `seccomp=unconfined` allows every system call"))
}

/// A capability as Docker stores it: `ALL`, or its name in upper case after `CAP_`.
#[must_use]
pub fn capability(text: &str) -> String {
    match text.trim().to_ascii_uppercase() {
        name if name == "ALL" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    }
}

/// Parses `HOST[:CONTAINER][:rwm]`. Of two parts, the second is the permissions if it has only those letters.
///
/// # Errors
/// When there are more parts, or the first is no absolute path.
pub fn device(text: &str) -> Result<v1::DeviceMapping, Failure> {
    let is_access = |text: &str| !text.is_empty() && text.chars().all(|letter| "rwm".contains(letter));
    let parts: Vec<&str> = text.split(':').collect();
    let (host, inside, access) = match parts[..] {
        [host] => (host, "", ""),
        [host, access] if is_access(access) => (host, "", access),
        [host, inside] => (host, inside, ""),
        [host, inside, access] => (host, inside, access),
        _ => return Err(invalid(format!("--device: `{text}` is not HOST[:CONTAINER][:rwm]"))),
    };
    if !host.starts_with('/') {
        return Err(invalid(format!("--device: `{text}` does not begin with the path of a device")));
    }
    Ok(v1::DeviceMapping { host: host.to_owned(), inside: inside.to_owned(), access: access.to_owned() })
}
