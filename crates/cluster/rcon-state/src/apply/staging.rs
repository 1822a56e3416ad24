//! The parts of a release that exceeds one transaction. They have no effect before their commit.

use std::sync::Arc;

use bytes::Bytes;
use rcon_proto::{Message, v1};

use super::{Halt, Transition};
use crate::{
    error::Refusal,
    limits::{MAX_RELEASE_BYTES, MAX_STAGED_BYTES, STAGED_RELEASE_MS},
    validate,
};

impl Transition {
    pub(super) fn stage_release(&mut self, stage: &v1::StageRelease) -> Result<(), Halt> {
        self.cluster()?;
        validate::bytes("upload_id", &stage.upload_id, 16)?;
        let upload = self.take_upload(&stage.upload_id, stage.offset, stage.data.as_ref())?;
        let staged = &mut self.state.workloads.staged;
        // An upload whose manager has died must not block the next ones.
        while staged.values().map(|other| size(other)).sum::<usize>() + size(&upload) > MAX_STAGED_BYTES {
            let Some(oldest) = staged.values().min_by_key(|other| other.time_ms).map(|oldest| oldest.upload_id.clone()) else { break };
            staged.remove(&oldest);
        }
        staged.insert(upload.upload_id.clone(), Arc::new(upload));
        Ok(())
    }

    /// The change of a commit. Its parts are no longer staged.
    pub(super) fn take_change(&mut self, commit: &v1::CommitRelease) -> Result<v1::ReleaseChange, Refusal> {
        let upload = self.take_upload(&commit.upload_id, commit.staged_bytes, commit.data.as_ref())?;
        let parts: Vec<&[u8]> = upload.parts.iter().map(|part| &part.bytes[..]).collect();
        // From a slice, so that no stored id keeps the whole buffer alive.
        v1::ReleaseChange::decode(parts.concat().as_slice()).map_err(|_| Refusal::invalid("the change of the release is malformed"))
    }

    /// The clock of the manager that staged an upload may have been ahead.
    pub(super) fn expire_staged(&mut self) {
        let expired = self.state.workloads.staged.values().filter(|upload| upload.time_ms.abs_diff(self.time_ms) >= STAGED_RELEASE_MS);
        for id in expired.map(|upload| upload.upload_id.clone()).collect::<Vec<_>>() {
            self.state.workloads.staged.remove(&id);
        }
    }

    /// Removes an upload that has `offset` bytes, and returns it with `data` as its last part.
    fn take_upload(&mut self, id: &Bytes, offset: u64, data: Option<&v1::ReleaseData>) -> Result<v1::StagedRelease, Refusal> {
        let new = || v1::StagedRelease { upload_id: Bytes::copy_from_slice(id), time_ms: self.time_ms, parts: Vec::new() };
        let mut upload = self.state.workloads.staged.remove(id).map_or_else(new, Arc::unwrap_or_clone);
        if size(&upload) as u64 != offset {
            return Err(Refusal::conflict("the staged parts of the release are incomplete or have expired").hint("try again"));
        }
        upload.parts.extend(data.cloned());
        if size(&upload) > MAX_RELEASE_BYTES {
            let refusal = Refusal::invalid(format!("a release has at most {} MiB", MAX_RELEASE_BYTES >> 20));
            return Err(refusal.hint("split the stack, or move large configs into an image"));
        }
        Ok(upload)
    }
}

fn size(upload: &v1::StagedRelease) -> usize {
    upload.parts.iter().map(|part| part.bytes.len()).sum()
}
