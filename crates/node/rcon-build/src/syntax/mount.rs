//! `RUN --mount`.
//!
//! Any value but `from` may have variables, even the type, so the options are checked when the step is planned.

use rcon_expand::Expander;
use rcon_types::{ByteSize, boolean, csv};

use super::SyntaxError;

/// The options without their aliases.
const KEYS: &[&str] =
    &["type", "from", "source", "target", "id", "readonly", "rw", "required", "sharing", "size", "env", "mode", "uid", "gid"];

const KINDS: &[(&str, MountKind)] = &[
    ("bind", MountKind::Bind),
    ("cache", MountKind::Cache),
    ("tmpfs", MountKind::Tmpfs),
    ("secret", MountKind::Secret),
    ("ssh", MountKind::Ssh),
];

const SHARING: &[(&str, Sharing)] = &[("shared", Sharing::Shared), ("private", Sharing::Private), ("locked", Sharing::Locked)];

/// The value of one `--mount`, before expansion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountFlag {
    /// The stage, context or image that is mounted. It has no variables.
    pub from: Option<String>,
    /// Keys in lower case, with their values.
    options: Vec<(String, Option<String>)>,
}

/// An expanded mount whose options fit its type. An absent text is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mount {
    /// The value of `type`.
    pub kind: MountKind,
    /// The stage, context or image that is mounted.
    pub from: Option<String>,
    /// A path in `from`, or the id of a secret.
    pub source: String,
    /// The mount point, which may be relative.
    pub target: String,
    /// The id of a cache, secret or SSH agent.
    pub id: String,
    /// By default, only `cache` and `tmpfs` are writable.
    pub read_only: bool,
    /// Whether a missing secret or SSH agent fails the step.
    pub required: bool,
    /// How concurrent steps use a cache.
    pub sharing: Sharing,
    /// The size limit of a tmpfs.
    pub size_bytes: Option<u64>,
    /// The variable that gets a secret.
    pub env: Option<String>,
    /// The permissions of a cache, secret or socket.
    pub mode: Option<u32>,
    /// The owner of a cache, secret or socket.
    pub uid: Option<u32>,
    /// The group of a cache, secret or socket.
    pub gid: Option<u32>,
}

/// What a mount provides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MountKind {
    /// Files of a context, stage or image.
    #[default]
    Bind,
    /// A directory that persists between builds.
    Cache,
    /// An empty directory in memory.
    Tmpfs,
    /// A secret, as a file or a variable.
    Secret,
    /// The socket of the client's SSH agent.
    Ssh,
}

/// How concurrent steps use a cache mount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, serde::Serialize)]
pub enum Sharing {
    /// All use the same directory.
    #[default]
    Shared,
    /// A step gets another directory if the first is in use.
    Private,
    /// A step waits until the directory is free.
    Locked,
}

impl MountFlag {
    pub(super) fn parse(text: &str) -> Result<Self, SyntaxError> {
        let fields = csv::fields(text).ok_or_else(|| {
            SyntaxError::new(format!("failed to parse csv mounts: {text:?}")).hint("write options such as type=cache,target=/root/.cache")
        })?;
        let mut flag = Self { from: None, options: Vec::new() };
        for field in &fields {
            let (key, value) = field.split_once('=').map_or((field.as_str(), None), |(key, value)| (key, Some(value)));
            match (key.to_ascii_lowercase().as_str(), value) {
                ("from", Some(name)) if name.contains('$') => {
                    return Err(SyntaxError::new("'from' doesn't support variable expansion, define alias stage instead")
                        .hint("add `FROM $VARIABLE AS NAME`, and mount from=NAME"));
                }
                ("from", Some(name)) => flag.from = (!name.is_empty()).then(|| name.to_owned()),
                (key, _) => flag.options.push((key.to_owned(), value.map(str::to_owned))),
            }
        }
        Ok(flag)
    }

    /// Expands and checks the options. The last of a repeated option wins.
    ///
    /// # Errors
    /// An unknown option, an invalid value, or an option that the type does not have.
    pub fn resolve(&self, expander: Expander<'_>) -> Result<Mount, SyntaxError> {
        let mut mount = Mount { from: self.from.clone(), ..Mount::default() };
        let mut read_only = None;
        for (key, value) in &self.options {
            let value = match (key.as_str(), value) {
                (_, Some(value)) => expander.word(value)?,
                ("readonly" | "ro" | "readwrite" | "rw" | "required", None) => "true".to_owned(),
                (_, None) => return Err(SyntaxError::new(format!("invalid field '{key}' must be a key=value pair"))),
            };
            let invalid = |expected: &str| SyntaxError::new(format!("invalid value for {key}: {value}")).hint(format!("write {expected}"));
            let boolean = || boolean::parse(&value).ok_or_else(|| invalid("true or false"));
            match key.as_str() {
                "type" => mount.kind = choice("mount type", &value, KINDS)?,
                "sharing" => mount.sharing = choice("sharing value", &value, SHARING)?,
                "readonly" | "ro" => read_only = Some(boolean()?),
                "readwrite" | "rw" => read_only = Some(!boolean()?),
                "required" => mount.required = boolean()?,
                "size" => mount.size_bytes = Some(value.parse::<ByteSize>().map_err(|_| invalid("a size such as 64m"))?.0),
                "mode" => mount.mode = Some(u32::from_str_radix(&value, 8).map_err(|_| invalid("an octal mode such as 0400"))?),
                "uid" => mount.uid = Some(value.parse().map_err(|_| invalid("a numeric id"))?),
                "gid" => mount.gid = Some(value.parse().map_err(|_| invalid("a numeric id"))?),
                "source" | "src" => mount.source = value,
                "target" | "dst" | "destination" => mount.target = value,
                "id" => mount.id = value,
                "env" => mount.env = Some(value),
                _ => {
                    let message = format!("unexpected key '{key}' in '{key}={value}'");
                    return Err(SyntaxError::unknown(&message, key, KEYS).hint(format!("the options are {}", KEYS.join(", "))));
                }
            }
        }
        mount.read_only = read_only.unwrap_or(!matches!(mount.kind, MountKind::Cache | MountKind::Tmpfs));
        self.options.iter().try_for_each(|(key, _)| check_option(key, mount.kind))?;
        if mount.kind == MountKind::Secret {
            check_secret(&mount)?;
        }
        Ok(mount)
    }
}

fn check_option(key: &str, kind: MountKind) -> Result<(), SyntaxError> {
    let allowed: &[MountKind] = match key {
        "required" => &[MountKind::Secret, MountKind::Ssh],
        "mode" | "uid" | "gid" => &[MountKind::Cache, MountKind::Secret, MountKind::Ssh],
        "sharing" => &[MountKind::Cache],
        "size" => &[MountKind::Tmpfs],
        _ => return Ok(()),
    };
    if allowed.contains(&kind) {
        return Ok(());
    }
    let names =
        |kinds: &[MountKind]| KINDS.iter().filter(|(_, kind)| kinds.contains(kind)).map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    Err(SyntaxError::new(format!("unexpected key '{key}' for mount type '{}'", names(&[kind])))
        .hint(format!("it is an option of: {}", names(allowed))))
}

fn check_secret(mount: &Mount) -> Result<(), SyntaxError> {
    let message = match (mount.id.is_empty(), mount.source.is_empty()) {
        _ if mount.from.is_some() => "secret mount should not have a from",
        (true, true) if mount.target.is_empty() => "invalid secret mount. one of source, target required",
        (false, false) => "both source and id can't be set",
        _ => return Ok(()),
    };
    Err(SyntaxError::new(message).hint("write --mount=type=secret,id=NAME, and build with --secret id=NAME,src=FILE"))
}

fn choice<T: Copy>(what: &str, word: &str, choices: &[(&str, T)]) -> Result<T, SyntaxError> {
    choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(word)).map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        SyntaxError::unknown(&format!("unsupported {what} {word:?}"), word, &names).hint(format!("use one of {}", names.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str) -> Result<Mount, SyntaxError> {
        let variables = vec![("TYPE".to_owned(), "cache".to_owned()), ("DIR".to_owned(), "/a,ro".to_owned())];
        MountFlag::parse(text)?.resolve(Expander::new('\\', &variables))
    }

    #[test]
    fn options_are_split_before_they_are_expanded() {
        let mount = resolve(r#"Type=$TYPE,dst=$DIR,"id=x,y",sharing=Locked,mode=750,uid=1,gid=2,from=base"#).unwrap();
        assert_eq!((mount.kind, mount.sharing, mount.read_only), (MountKind::Cache, Sharing::Locked, false));
        assert_eq!([mount.target, mount.id, mount.from.unwrap()], ["/a,ro", "x,y", "base"]);
        assert_eq!([mount.mode, mount.uid, mount.gid], [0o750, 1, 2].map(Some));
        assert_eq!(resolve("type=tmpfs,size=1m").unwrap().size_bytes, Some(1 << 20));
    }

    #[test]
    fn the_type_decides_whether_a_mount_is_writable_by_default() {
        for (text, read_only) in [("dst=a", true), ("rw", false), ("rw=0", true), ("type=tmpfs", false), ("ro,type=cache", true)] {
            assert_eq!(resolve(text).unwrap().read_only, read_only, "{text}");
        }
    }

    #[test]
    fn options_that_do_not_fit_are_refused() {
        for (text, message) in [
            ("type=cahce", r#"unsupported mount type "cahce" (did you mean cache?)"#),
            ("traget=/a", "unexpected key 'traget' in 'traget=/a' (did you mean target?)"),
            ("dst=/a,", "invalid field '' must be a key=value pair"),
            ("dst=/a,uid=1", "unexpected key 'uid' for mount type 'bind'"),
            ("type=cache,uid=app", "invalid value for uid: app"),
            ("type=secret,env=A", "invalid secret mount"),
            ("type=secret,id=a,src=b", "both source and id"),
            ("from=$DIR", "'from' doesn't support variable expansion"),
            ("dst=\"a\"", "failed to parse csv mounts"),
        ] {
            let error = resolve(text).unwrap_err();
            assert!(error.message.starts_with(message), "{text}: {error}");
        }
    }
}
