//! Operations on certificates and the ACME account. A refusal stays in snapshots for a while, so none quotes a key.

use std::sync::Arc;

use rcon_proto::{certificates::check_name, convert, secrets::SecretId, v1};

use super::{Halt, Transition};
use crate::{ObjectKey, error::Refusal, limits::MAX_CERTIFICATES};

impl Transition {
    /// An earlier operation of the transaction has written the secret of a new chain.
    pub(super) fn put_certificate(&mut self, asked: &v1::Certificate) -> Result<(), Halt> {
        self.cluster()?;
        check_name(&asked.name).map_err(Refusal::invalid)?;
        let old = self.stored_certificate(asked)?;
        if old.is_none() && self.state.workloads.certificates.count() >= MAX_CERTIFICATES {
            let refusal = Refusal::exhausted(format!("a cluster keeps at most {MAX_CERTIFICATES} certificates"));
            return Err(refusal.hint("remove unused ones with `rconctl certificate rm`").into());
        }
        let created_ms = old.map_or(self.time_ms, |old| old.created_ms);
        let mut new = v1::Certificate { version: self.index, created_ms, updated_ms: self.time_ms, ..asked.clone() };
        if let Some(issued) = &mut new.issued {
            let id: SecretId = convert::id("issued.secret_id", &issued.secret_id)?;
            let secret = self.state.secret(id).ok_or_else(|| Refusal::not_found(format!("there is no secret {id}")))?;
            issued.data_version = secret.data_version;
        }
        self.write_certificate(&asked.name, Some(new));
        Ok(())
    }

    /// A later operation of the transaction removes its secret.
    pub(super) fn remove_certificate(&mut self, asked: &v1::Certificate) -> Result<(), Halt> {
        self.stored_certificate(asked)?;
        self.write_certificate(&asked.name, None);
        Ok(())
    }

    pub(super) fn put_acme_account(&mut self, asked: &v1::AcmeAccount) -> Result<(), Halt> {
        self.cluster()?;
        let old = self.state.acme_account();
        if old.map_or(0, |old| old.version) != asked.version {
            return Err(Refusal::conflict("the ACME account was modified concurrently").hint("read it again and retry").into());
        }
        self.state.workloads.certificates.account = Some(Arc::new(v1::AcmeAccount { version: self.index, ..asked.clone() }));
        self.dirty.keys.insert(ObjectKey::Certificates);
        Ok(())
    }

    /// The certificate that an operation replaces, if the operation is based on its version.
    fn stored_certificate(&self, asked: &v1::Certificate) -> Result<Option<&v1::Certificate>, Refusal> {
        let stored = self.state.certificate(&asked.name);
        if stored.map_or(0, |stored| stored.version) == asked.version {
            return Ok(stored);
        }
        Err(Refusal::conflict(format!("certificate `{}` was modified concurrently", asked.name)).hint("read it again and retry"))
    }

    fn write_certificate(&mut self, name: &str, new: Option<v1::Certificate>) {
        self.state.workloads.certificates.write(name, new);
        self.dirty.keys.insert(ObjectKey::Certificates);
    }
}
