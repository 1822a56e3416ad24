//! The addresses of Git repositories and of downloads, in `ADD` and in additional contexts. No message repeats one: it may have a password.

use percent_encoding::percent_decode_str;
use rcon_types::{Failure, boolean};

use super::paths;
use crate::{
    excerpt,
    graph::{GitSource, HttpSource},
    invalid,
};

/// The flags of `ADD` that the query of a Git address can also set.
#[derive(Clone, Copy, Default)]
pub(super) struct GitFlags<'a> {
    pub checksum: Option<&'a str>,
    pub keep_git_dir: Option<bool>,
}

pub(super) fn is_http(source: &str) -> bool {
    source.starts_with("http://") || source.starts_with("https://")
}

/// Whether a source is a `git` or `ssh` URL, a web URL whose path ends in `.git`, or `USER@HOST:PATH`.
pub(super) fn is_git(source: &str) -> bool {
    let is_word = |text: &str, others: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
    let login = source.split_once(':').and_then(|(login, _)| login.split_once('@'));
    source.starts_with("git://")
        || source.starts_with("ssh://")
        || (is_http(source) && url_path(source).ends_with(".git"))
        || login.is_some_and(|(user, host)| is_word(user, "-_") && is_word(host, "-."))
}

pub(super) fn http(url: &str, checksum: Option<&str>) -> Result<HttpSource, Failure> {
    if let Some(checksum) = checksum {
        let (algorithm, digits) = checksum.split_once(':').unwrap_or_default();
        if !matches!((algorithm, digits.len()), ("sha256", 64) | ("sha384", 96) | ("sha512", 128)) || !is_hex(digits) {
            return Err(invalid(format!("invalid checksum `{}`", excerpt(checksum)))
                .hint("write `sha256:` and the 64 digits that sha256sum prints"));
        }
    }
    let path = percent_decode_str(url_path(url)).decode_utf8_lossy();
    let file_name = Some(paths::base_name(&path)).filter(|name| paths::is_file_name(name)).unwrap_or("__unnamed__");
    Ok(HttpSource { url: url.to_owned(), file_name: file_name.to_owned(), checksum: checksum.map(str::to_owned) })
}

/// Reads `REMOTE[?QUERY][#[REFERENCE][:DIRECTORY]]`.
pub(super) fn git(address: &str, flags: GitFlags<'_>) -> Result<GitSource, Failure> {
    let (remote, query, fragment) = split(address);
    let fragment = percent_decode_str(fragment).decode_utf8_lossy();
    let (reference, subdirectory) = fragment.split_once(':').unwrap_or((&fragment, ""));
    let [mut reference, mut subdirectory] = [reference, subdirectory].map(|text| (!text.is_empty()).then(|| text.to_owned()));
    let (mut checksum, mut keep_git_dir, mut submodules) = (None, flags.keep_git_dir, None);
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        let malformed = || invalid(format!("`{}` in the query of the Git address has no valid value", excerpt(&key)));
        let switch = || if value.is_empty() { Ok(true) } else { boolean::parse(&value).ok_or_else(malformed) };
        let text = |prefix: &str| {
            (!value.is_empty()).then(|| [prefix, value.strip_prefix(prefix).unwrap_or(&value)].concat()).ok_or_else(malformed)
        };
        match &*key {
            "ref" => set_once(&mut reference, text("")?, "ref")?,
            "tag" => set_once(&mut reference, text("refs/tags/")?, "ref")?,
            "branch" => set_once(&mut reference, text("refs/heads/")?, "ref")?,
            "subdir" => set_once(&mut subdirectory, text("")?, "subdir")?,
            "checksum" | "commit" => set_once(&mut checksum, text("")?, "checksum")?,
            "keep-git-dir" => set_once(&mut keep_git_dir, switch()?, "keep-git-dir")?,
            "submodules" => set_once(&mut submodules, switch()?, "submodules")?,
            _ => {
                return Err(invalid(format!("unknown key `{}` in the query of the Git address", excerpt(&key)))
                    .hint("the keys are ref, tag, branch, subdir, checksum, commit, keep-git-dir and submodules"));
            }
        }
    }
    // A commit in the query selects what is checked out. One in the flag only verifies it.
    let reference = reference.or_else(|| checksum.clone()).unwrap_or_default();
    if let Some(flag) = flags.checksum {
        set_once(&mut checksum, flag.to_owned(), "checksum")?;
    }
    let checksum = checksum.map(|checksum| checksum.to_ascii_lowercase());
    if checksum.as_ref().is_some_and(|checksum| checksum.len() > 64 || !is_hex(checksum)) {
        return Err(invalid("the checksum of a Git repository must be the hash of a commit, or its first digits"));
    }
    if remote.starts_with('-') || reference.starts_with('-') {
        return Err(invalid("the address and the reference of a Git repository cannot start with `-`"));
    }
    Ok(GitSource {
        remote: remote.to_owned(),
        reference,
        subdirectory: paths::absolute("/", &subdirectory.unwrap_or_default()).split_off(1),
        keep_git_dir: keep_git_dir.unwrap_or(false),
        submodules: submodules.unwrap_or(true),
        checksum,
    })
}

fn set_once<T: PartialEq>(option: &mut Option<T>, value: T, name: &str) -> Result<(), Failure> {
    if option.as_ref().is_some_and(|known| *known != value) {
        return Err(invalid(format!("the Git source has conflicting values for `{name}`")));
    }
    *option = Some(value);
    Ok(())
}

/// An address without its query and its fragment, and those.
fn split(address: &str) -> (&str, &str, &str) {
    let (rest, fragment) = address.split_once('#').unwrap_or((address, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    (rest, query, fragment)
}

fn url_path(url: &str) -> &str {
    split(url).0.splitn(4, '/').nth(3).unwrap_or_default()
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
