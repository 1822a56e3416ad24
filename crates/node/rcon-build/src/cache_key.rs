//! Texts without effect that are put into instructions, because Buildah's cache goes by an instruction's text and misses these changes.
//!
//! - It reuses `ENV B=$A`, `WORKDIR $A` and the like when the value of `ARG A` has changed (seen in 1.28 and 1.43).
//! - It reuses `COPY` and `ADD` when a variable in the destination directory has changed, or the owner of that directory (both releases).
//! - It reuses `RUN --mount=type=bind` when the mounted files have changed (seen in 1.28, and in 1.43 behind a symbolic link).
//!
//! The keys are taken out again of the output and of the image's history.

const VARIABLE: (&str, &str) = ("${rcon_cache_", "}");
const MOUNT: (&str, &str) = ("--mount=type=tmpfs,target=/dev/.rcon-cache-", " ");
const DIGITS: usize = 16;

/// FNV-1a, which stays the same from release to release. Each part ends with a byte that UTF-8 does not have.
pub fn hash<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let bytes = parts.into_iter().flat_map(|part| part.bytes().chain([0xff]));
    format!("{:016x}", bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)))
}

/// A variable that is not set, and so expands to nothing.
pub fn variable(hash: &str) -> String {
    [VARIABLE.0, hash, VARIABLE.1].concat()
}

/// A flag of `RUN` whose mount point is in no layer.
pub fn mount(hash: &str) -> String {
    [MOUNT.0, hash, MOUNT.1].concat()
}

/// A text without the keys in it.
pub fn remove(text: &str) -> String {
    [VARIABLE, MOUNT].iter().fold(text.to_owned(), |text, &(start, end)| {
        let mut parts = text.split(start);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |done, part| match part.get(DIGITS..).and_then(|rest| rest.strip_prefix(end)) {
            Some(rest) => done + rest,
            None => done + start + part,
        })
    })
}
