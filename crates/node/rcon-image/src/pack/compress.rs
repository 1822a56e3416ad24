//! Compressing a stream while it is written.

use std::io::{self, Write};

/// How a stream is to be packed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Packing {
    /// As it is.
    #[default]
    Plain,
    /// For old readers.
    Gzip,
    /// Smaller and several times faster.
    Zstd,
}

/// A stream that is compressed on its way; [`Compressor::finish`] ends it.
pub enum Compressor<W: Write> {
    /// As it is.
    Plain(W),
    /// RFC 1952.
    Gzip(flate2::write::GzEncoder<W>),
    /// RFC 8878.
    Zstd(zstd::stream::write::Encoder<'static, W>),
}

impl<W: Write> Compressor<W> {
    /// Packs what is written into `output`.
    ///
    /// # Errors
    /// When there is no memory for it.
    pub fn new(packing: Packing, output: W) -> io::Result<Self> {
        Ok(match packing {
            Packing::Plain => Self::Plain(output),
            Packing::Gzip => Self::Gzip(flate2::write::GzEncoder::new(output, flate2::Compression::default())),
            Packing::Zstd => {
                let mut encoder = zstd::stream::write::Encoder::new(output, zstd::DEFAULT_COMPRESSION_LEVEL)?;
                encoder.include_checksum(true)?;
                Self::Zstd(encoder)
            }
        })
    }

    /// Writes the end of the stream.
    ///
    /// # Errors
    /// When the output takes no more.
    pub fn finish(self) -> io::Result<W> {
        let mut output = match self {
            Self::Plain(output) => output,
            Self::Gzip(encoder) => encoder.finish()?,
            Self::Zstd(encoder) => encoder.finish()?,
        };
        output.flush()?;
        Ok(output)
    }
}

impl<W: Write> Write for Compressor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(output) => output.write(bytes),
            Self::Gzip(encoder) => encoder.write(bytes),
            Self::Zstd(encoder) => encoder.write(bytes),
        }
    }

    /// Nothing: a flush in the middle would only make the stream larger.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::compression::decompress;

    #[test]
    fn what_is_packed_is_read_back() {
        for packing in [Packing::Plain, Packing::Gzip, Packing::Zstd] {
            let mut compressor = Compressor::new(packing, Vec::new()).unwrap();
            compressor.write_all(&[7; 100_000]).unwrap();
            let packed = compressor.finish().unwrap();
            assert_eq!(packed.len() < 1000, packing != Packing::Plain);
            let mut plain = Vec::new();
            decompress(&packed[..]).unwrap().1.read_to_end(&mut plain).unwrap();
            assert_eq!(plain, [7; 100_000]);
        }
    }
}
