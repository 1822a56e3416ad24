//! Files of containers as tar streams.

use rcon_engine::{ChangeKind, CommitRequest, FileInfo, FileKind, FileOwner, ReadFiles};
use rcon_networking::attachments::Notes;
use rcon_proto::v1;
use rcon_types::{ContainerId, Failure, FailureKind};

use super::Containers;
use crate::{
    Messages,
    archive::{self, Upload, pieces},
};

impl Containers {
    /// The type and size of a path in a container; a missing path is not an error.
    pub async fn stat(&self, path: v1::FilePath) -> Result<v1::FileView, Failure> {
        let (id, path, follow) = self.place(Some(path))?;
        let found = self.engine.file_info(id, &path, follow).await?;
        let view = found.map_or_else(v1::FileView::default, |info| {
            let kind = match info.kind {
                FileKind::File => v1::FileKind::File,
                FileKind::Directory => v1::FileKind::Directory,
                FileKind::Symlink => v1::FileKind::Symlink,
                FileKind::Other => v1::FileKind::Other,
            };
            let FileInfo { size_bytes, mode, modified_ns, .. } = info;
            v1::FileView { exists: true, kind: kind.into(), size_bytes, mode, modified_ns, link_target: String::new() }
        });
        let link_target = self.engine.link_target(id, &path).await?.unwrap_or_default();
        Ok(v1::FileView { link_target: link_target.display().to_string(), ..view })
    }

    /// A file or directory of a container as an archive.
    pub fn read_files(&self, asked: v1::ReadFilesRequest) -> Result<Messages<v1::TarPiece>, Failure> {
        let v1::ReadFilesRequest { from, name } = asked;
        let (id, path, follow) = self.place(from)?;
        Ok(pieces(self.engine.read_files(id, ReadFiles { path, follow, name })?))
    }

    /// Unpacks an archive into a directory of a container.
    pub async fn write_files(&self, head: v1::WriteFilesHead, upload: Upload) -> Result<(), Failure> {
        let (id, path, _) = self.place(head.into)?;
        archive::with_queue(upload, |queue| self.engine.write_files(id, &path, head.keep_owners, queue)).await
    }

    /// Unpacks an archive into a directory of a container, with any choice of owner.
    pub async fn write_files_as(&self, into: v1::FilePath, owner: FileOwner, upload: Upload) -> Result<(), Failure> {
        let (id, path, _) = self.place(Some(into))?;
        archive::with_queue(upload, |queue| self.engine.write_files_as(id, &path, owner, queue)).await
    }

    /// The paths that a container has added, changed or deleted.
    pub async fn diff(&self, container: &str) -> Result<v1::DiffResponse, Failure> {
        let id = self.target(container)?;
        let changes = self.engine.diff(id).await?.into_iter().map(|change| {
            let kind = match change.kind {
                ChangeKind::Changed => v1::FileChangeKind::Changed,
                ChangeKind::Added => v1::FileChangeKind::Added,
                ChangeKind::Deleted => v1::FileChangeKind::Deleted,
            };
            v1::FileChange { path: change.path, kind: kind.into() }
        });
        Ok(v1::DiffResponse { changes: changes.collect() })
    }

    /// Creates an image from a container's files.
    pub async fn commit(&self, asked: v1::CommitRequest) -> Result<v1::CommitResponse, Failure> {
        let v1::CommitRequest { container, reference, changes, author, message, pause } = asked;
        let id = self.target(&container)?;
        let reference = Some(reference).filter(|reference| !reference.is_empty());
        let exposed_ports = Notes::parse(&self.engine.inspect(id)?.notes).exposed(&[]).iter().map(ToString::to_string).collect();
        let asked = CommitRequest { reference, changes, author, message, pause, exposed_ports };
        let made = self.engine.commit(id, asked).await?;
        Ok(v1::CommitResponse { id: made.id.to_string() })
    }

    /// A container's whole file system as an archive.
    pub fn export(&self, container: &str) -> Result<Messages<v1::TarPiece>, Failure> {
        let id = self.target(container)?;
        Ok(pieces(self.engine.export(id)?))
    }

    /// The container of a path, and the path as it is from its root.
    fn place(&self, place: Option<v1::FilePath>) -> Result<(ContainerId, String, bool), Failure> {
        let v1::FilePath { container, path, follow } =
            place.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "the container path is missing"))?;
        let id = self.target(&container)?;
        Ok((id, if path.starts_with('/') { path } else { format!("/{path}") }, follow))
    }
}
