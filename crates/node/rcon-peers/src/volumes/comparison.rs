//! Compares the volumes of one name on two nodes by their archives, which are the same for the same files and metadata.

use std::pin::pin;

use bytes::Buf;
use futures::{Stream, TryStreamExt};
use rcon_image::changed_files;
use rcon_membership::members::Member;
use rcon_proto::v1;
use rcon_rpc::{status_to_failure, tonic::Status};
use rcon_types::Failure;
use tokio::time::{Instant, sleep};

use super::{ClusterVolumes, POLL, RELEASE};

/// What a comparison has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// With the warnings of the original's export, which name what was not compared.
    Equal(Vec<String>),
    /// Also if files changed while they were read.
    Different,
}

impl ClusterVolumes {
    /// Reads an original and its copy up to their first difference.
    pub(super) async fn compare(&self, name: &str, from: &Member, to: &Member) -> Result<Comparison, Failure> {
        let users = (self.count_users(from, name).await?, self.count_users(to, name).await?);
        let export = v1::ExportVolumeRequest { volume: name.to_owned(), ..Default::default() };
        let (mut source, mut target) = (self.client(from)?, self.client(to)?);
        let (original, copy) = tokio::try_join!(source.export(export.clone()), target.export(export)).map_err(status_to_failure)?;
        let comparison = compare_archives(original.into_inner(), copy.into_inner()).await;
        if let Ok(equal @ Comparison::Equal(_)) = comparison {
            return Ok(equal);
        }
        // An export counts as a user until its node sees that it was cancelled, and the caller's next step may be a removal.
        let begun = Instant::now();
        for (node, before) in [(from, users.0), (to, users.1)] {
            while begun.elapsed() < RELEASE && self.count_users(node, name).await.is_ok_and(|now| now > before) {
                sleep(POLL).await;
            }
        }
        comparison.map_err(status_to_failure)
    }

    async fn count_users(&self, node: &Member, name: &str) -> Result<usize, Failure> {
        Ok(self.volume_on(node, name).await?.map_or(0, |volume| volume.users.len()))
    }
}

/// The two may be split into pieces at different places. Only the warnings of their last pieces are about the files.
async fn compare_archives<S: Stream<Item = Result<v1::TarPiece, Status>>>(original: S, copy: S) -> Result<Comparison, Status> {
    let (mut original, mut copy) = (pin!(original), pin!(copy));
    let (mut piece, mut warnings) = (v1::TarPiece::default(), Vec::new());
    while let Some(v1::TarPiece { mut data, warnings: more }) = original.try_next().await? {
        warnings = more;
        while !data.is_empty() {
            if piece.data.is_empty() {
                let Some(next) = copy.try_next().await? else { return Ok(Comparison::Different) };
                piece = next;
            }
            let length = data.len().min(piece.data.len());
            if data[..length] != piece.data[..length] {
                return Ok(Comparison::Different);
            }
            data.advance(length);
            piece.data.advance(length);
        }
    }
    while piece.data.is_empty() {
        match copy.try_next().await? {
            Some(next) => piece = next,
            None if changed_files(&warnings).or(changed_files(&piece.warnings)).is_some() => break,
            None => return Ok(Comparison::Equal(warnings)),
        }
    }
    Ok(Comparison::Different)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::stream;

    use super::*;

    /// Compares archives whose pieces are separated by `|`. The piece `!` is a failure, and `?` a warning.
    async fn compare(original: &str, copy: &str) -> Result<Comparison, Status> {
        let piece = |text: &str| match text {
            "!" => Err(Status::unavailable("the node is gone")),
            "?" => Ok(v1::TarPiece { warnings: vec!["a socket".into()], ..Default::default() }),
            _ => Ok(v1::TarPiece { data: Bytes::copy_from_slice(text.as_bytes()), ..Default::default() }),
        };
        let archive = |text: &str| stream::iter(text.split('|').map(piece).collect::<Vec<_>>());
        compare_archives(archive(original), archive(copy)).await
    }

    #[tokio::test]
    async fn archives_are_equal_however_they_are_split() {
        assert_eq!(compare("ab|cde||f", "|a|bcd|ef|?").await.unwrap(), Comparison::Equal(Vec::new()));
        assert_eq!(compare("abc|?", "abc").await.unwrap(), Comparison::Equal(vec!["a socket".into()]));
        assert_eq!(compare("?|abc", "abc").await.unwrap(), Comparison::Equal(Vec::new()));
    }

    #[tokio::test]
    async fn another_byte_or_length_is_a_difference_and_ends_the_reading() {
        for (one, other) in [("ab|cd|!", "abc|x|!"), ("abc", "ab"), ("ab|c", "ab"), ("ab||c", "a|b|")] {
            assert_eq!(compare(one, other).await.unwrap(), Comparison::Different, "{one} {other}");
            assert_eq!(compare(other, one).await.unwrap(), Comparison::Different, "{other} {one}");
        }
    }

    #[tokio::test]
    async fn an_export_that_fails_at_its_end_is_not_equal() {
        assert!(compare("abc|!", "abc").await.is_err());
        assert!(compare("abc", "abc|!").await.is_err());
    }
}
