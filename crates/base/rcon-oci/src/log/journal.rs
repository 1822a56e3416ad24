//! Entries of systemd's journal in its native protocol (systemd.io/JOURNAL_NATIVE_PROTOCOL): fields, each `NAME=VALUE` and a newline, or, where
//! the value has newlines, the name, a newline, the value's length as 64 bits in little-endian order, the value and a newline.

/// Where the journal takes entries, a datagram each.
pub const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";

/// Longest name of a field (journald-native.c, `journal_field_valid`).
const NAME_BYTES: usize = 64;

/// Appends a field.
pub fn encode_field(name: &str, value: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(name.as_bytes());
    if value.contains(&b'\n') {
        out.push(b'\n');
        out.extend_from_slice(&(value.len() as u64).to_le_bytes());
    } else {
        out.push(b'=');
    }
    out.extend_from_slice(value);
    out.push(b'\n');
}

/// The name of a label or variable as that of a field: upper-case letters, digits and underscores, of which none is the first; empty where
/// nothing is left. As Docker does it.
#[must_use]
pub fn field_name(key: &str) -> String {
    let allowed = |letter: char| if letter.is_ascii_alphanumeric() { letter.to_ascii_uppercase() } else { '_' };
    let name: String = key.chars().map(allowed).collect();
    name.trim_start_matches(|first: char| first == '_' || first.is_ascii_digit()).chars().take(NAME_BYTES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_with_newlines_say_their_length() {
        let mut entry = Vec::new();
        encode_field("MESSAGE", b"a=b", &mut entry);
        encode_field("TWO", b"x\ny", &mut entry);
        assert_eq!(entry, b"MESSAGE=a=b\nTWO\n\x03\0\0\0\0\0\0\0x\ny\n");
    }

    #[test]
    fn any_key_becomes_a_name_that_the_journal_takes() {
        for (key, name) in [("com.example.tier", "COM_EXAMPLE_TIER"), ("_HIDDEN", "HIDDEN"), ("1st", "ST"), ("...", ""), ("größe", "GR__E")]
        {
            assert_eq!(field_name(key), name, "{key}");
        }
        assert_eq!(field_name(&"x".repeat(100)).len(), NAME_BYTES);
    }
}
