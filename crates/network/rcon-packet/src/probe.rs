//! Datagrams that show whether a way carries what it should: each says how large its packet is, and has a body that shows damage.

/// Length of the secret that the ear knows its probes by.
pub const SECRET: usize = 16;
/// The smallest packet that can be a probe over IPv4: its headers, the secret, and the size.
pub const SMALLEST: u32 = headers(true) + SECRET as u32 + 4;

/// What came of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Heard {
    /// It is as it was sent; the size of its packet, with all headers of IP and UDP.
    Whole(u32),
    /// It is not; the size that it claims.
    Damaged(u32),
}

/// Bytes of the headers of IP and UDP.
#[must_use]
pub const fn headers(ipv4: bool) -> u32 {
    if ipv4 { 28 } else { 48 }
}

/// What a packet of `size` bytes carries; `None` where that is too small.
#[must_use]
pub fn payload(secret: [u8; SECRET], size: u32, ipv4: bool) -> Option<Vec<u8>> {
    let length = usize::try_from(size.checked_sub(headers(ipv4))?).ok()?;
    let mut payload = secret.to_vec();
    payload.extend(size.to_be_bytes());
    let body = length.checked_sub(payload.len())?;
    payload.extend((0..body).map(|at| filling(size, at)));
    Some(payload)
}

/// What a datagram says; `None` where it is none of ours.
#[must_use]
pub fn heard(secret: [u8; SECRET], payload: &[u8], ipv4: bool) -> Option<Heard> {
    let rest = payload.strip_prefix(&secret)?;
    let (size, body) = rest.split_first_chunk::<4>()?;
    let size = u32::from_be_bytes(*size);
    let complete = usize::try_from(size).is_ok_and(|size| size == payload.len() + headers(ipv4) as usize);
    let whole = complete && body.iter().enumerate().all(|(at, byte)| *byte == filling(size, at));
    Some(if whole { Heard::Whole(size) } else { Heard::Damaged(size) })
}

/// Any change of place or value shows.
fn filling(size: u32, at: usize) -> u8 {
    (at.wrapping_mul(31) ^ (at >> 8) ^ size as usize).to_le_bytes()[0]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_tells_its_size_and_its_damage() {
        let secret = [7; SECRET];
        for (size, ipv4) in [(SMALLEST, true), (1370, true), (1370, false), (65_000, false)] {
            let mut sent = payload(secret, size, ipv4).unwrap();
            assert_eq!(sent.len() as u32 + headers(ipv4), size);
            assert_eq!(heard(secret, &sent, ipv4), Some(Heard::Whole(size)));
            assert_eq!(heard([8; SECRET], &sent, ipv4), None);
            sent.push(0);
            assert_eq!(heard(secret, &sent, ipv4), Some(Heard::Damaged(size)), "longer than it says");
        }
        let mut sent = payload(secret, 600, true).unwrap();
        sent[300] ^= 1;
        assert_eq!(heard(secret, &sent, true), Some(Heard::Damaged(600)));
        assert_eq!(payload(secret, SMALLEST - 1, true), None);
    }
}
