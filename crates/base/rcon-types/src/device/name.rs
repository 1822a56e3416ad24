//! Names of CDI devices: `VENDOR/CLASS=NAME`, of which `VENDOR/CLASS` is the kind.

/// By convention, the device that stands for all others of its kind.
pub const ALL: &str = "all";

/// The longest name with its kind.
pub const MAX_NAME_BYTES: usize = 255;

/// Whether a text is a kind, such as `nvidia.com/gpu`.
#[must_use]
pub fn is_kind(text: &str) -> bool {
    let is_part = |part: &str| part.starts_with(|first: char| first.is_ascii_alphabetic()) && is_word(part, "_-.");
    text.len() < MAX_NAME_BYTES && text.split_once('/').is_some_and(|(vendor, class)| is_part(vendor) && is_part(class))
}

/// The kind and the name within it, if a text names a device, such as `nvidia.com/gpu=0`.
#[must_use]
pub fn split_name(text: &str) -> Option<(&str, &str)> {
    text.split_once('=').filter(|(kind, name)| text.len() <= MAX_NAME_BYTES && is_kind(kind) && is_word(name, "_-.:"))
}

/// Letters and digits, with `punctuation` between them.
fn is_word(text: &str, punctuation: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric();
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.chars().all(|letter| is_plain(letter) || punctuation.contains(letter))
}
