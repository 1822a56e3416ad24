//! The message `SavedService`, written by hand so that copies share their content: each write of a stack copies all its releases.

use std::{ops::Deref, sync::Arc};

use bytes::{Buf, BufMut};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType},
};

use crate::v1;

/// A service as a release had it. A clone is O(1).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SavedService(Arc<SavedServiceFields>);

/// As in `release.proto`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SavedServiceFields {
    /// Its specification.
    #[prost(message, optional, tag = "1")]
    pub spec: Option<v1::ServiceSpec>,
    /// For its image, if it had one.
    #[prost(message, optional, tag = "2")]
    pub login: Option<v1::RegistryLogin>,
}

impl SavedService {
    /// Saves a specification with the login for its image.
    #[must_use]
    pub fn new(spec: Option<v1::ServiceSpec>, login: Option<v1::RegistryLogin>) -> Self {
        Self(Arc::new(SavedServiceFields { spec, login }))
    }
}

impl Deref for SavedService {
    type Target = SavedServiceFields;

    fn deref(&self) -> &SavedServiceFields {
        &self.0
    }
}

impl Message for SavedService {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.0.encode_raw(buf);
    }

    fn merge_field(&mut self, tag: u32, wire_type: WireType, buf: &mut impl Buf, ctx: DecodeContext) -> Result<(), DecodeError> {
        Arc::make_mut(&mut self.0).merge_field(tag, wire_type, buf, ctx)
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}
