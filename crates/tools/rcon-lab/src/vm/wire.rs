//! What the caller of a command and a virtual machine say to each other: frames of a kind, a length and bytes, over TCP.

use std::io::{self, Read, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Where the machine listens, on an interface and in a network namespace that are for this alone.
pub const PORT: u16 = 1;
/// The most that a frame carries, in bytes; only requests come near.
const LARGEST: u32 = 4 << 20;

/// A command to be run; the first frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// All of its environment.
    pub environment: Vec<(String, String)>,
    /// Where it starts, if that is there.
    pub directory: PathBuf,
    /// Leave it to run as the host's daemon, with its output in the host's log.
    pub detach: bool,
}

/// What is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// To the machine: the command.
    Request(Vec<u8>),
    /// To the machine: input of the command; none ends it.
    Input(Vec<u8>),
    /// To the machine: a signal for the command.
    Signal(i32),
    /// From the machine: what the command printed.
    Output(Vec<u8>),
    /// From the machine: what it complained of.
    Complaint(Vec<u8>),
    /// From the machine: the exit status; the last frame.
    Ended(i32),
}

impl Frame {
    /// Writes it whole.
    pub fn write(&self, mut to: impl Write) -> io::Result<()> {
        let number;
        let (kind, bytes): (u8, &[u8]) = match self {
            Self::Request(bytes) => (0, bytes),
            Self::Input(bytes) => (1, bytes),
            Self::Output(bytes) => (2, bytes),
            Self::Complaint(bytes) => (3, bytes),
            Self::Signal(value) | Self::Ended(value) => {
                number = value.to_be_bytes();
                (if matches!(self, Self::Signal(_)) { 4 } else { 5 }, &number)
            }
        };
        let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= LARGEST).ok_or(io::ErrorKind::InvalidInput)?;
        let mut whole = Vec::with_capacity(5 + bytes.len());
        whole.push(kind);
        whole.extend_from_slice(&length.to_be_bytes());
        whole.extend_from_slice(bytes);
        to.write_all(&whole)
    }

    /// Reads the next one; `None` when the other side has closed.
    pub fn read(mut from: impl Read) -> io::Result<Option<Self>> {
        let mut kind = [0];
        if from.read(&mut kind)? == 0 {
            return Ok(None);
        }
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let length = Some(u32::from_be_bytes(length)).filter(|length| *length <= LARGEST).ok_or(io::ErrorKind::InvalidData)?;
        let mut bytes = vec![0; length as usize];
        from.read_exact(&mut bytes)?;
        let number = |bytes: Vec<u8>| bytes.try_into().map(i32::from_be_bytes).map_err(|_| io::ErrorKind::InvalidData);
        Ok(Some(match kind[0] {
            0 => Self::Request(bytes),
            1 => Self::Input(bytes),
            2 => Self::Output(bytes),
            3 => Self::Complaint(bytes),
            4 => Self::Signal(number(bytes)?),
            5 => Self::Ended(number(bytes)?),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_come_as_they_went_and_half_a_frame_is_an_error() {
        let frames = [
            Frame::Request(b"{}".to_vec()),
            Frame::Input(Vec::new()),
            Frame::Output(vec![0, 255, 10]),
            Frame::Complaint(b"no".to_vec()),
            Frame::Signal(15),
            Frame::Ended(-1),
        ];
        let mut line = Vec::new();
        frames.iter().for_each(|frame| frame.write(&mut line).unwrap());
        let mut rest = &line[..];
        for frame in &frames {
            assert_eq!(Frame::read(&mut rest).unwrap().as_ref(), Some(frame));
        }
        assert_eq!(Frame::read(&mut rest).unwrap(), None);
        assert!(Frame::read(&line[..3]).is_err());
        assert!(Frame::read(&[1, 255, 255, 255, 255][..]).is_err());
    }
}
