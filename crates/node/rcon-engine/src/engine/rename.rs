//! Another name for a container.

use rcon_types::{ContainerId, ContainerName};

use crate::{engine::Engine, error::EngineError, event::EventKind, record::ContainerRecord};

impl Engine {
    /// Gives a container another name; on disk when this returns.
    ///
    /// # Errors
    /// When the name is none or taken, also by this very container, or the store fails.
    pub async fn rename(&self, id: ContainerId, name: &str) -> Result<(), EngineError> {
        let inner = &self.inner;
        let container = inner.container(id)?;
        let name = ContainerName::parse_typed(name)?;
        let _noting = container.noting.lock().await;
        // It may have been removed while we waited.
        inner.container(id)?;
        inner.table().reserve(&name, id)?;
        let next = ContainerRecord { name: name.clone(), ..(*container.record()).clone() };
        if let Err(error) = inner.put(&next).await {
            inner.table().release(&name, id);
            return Err(error);
        }
        inner.refresh_summary(&next).await;
        let from = container.record().name.clone();
        container.change(|record| Ok(ContainerRecord { name, ..record.clone() }))?;
        inner.table().release(&from, id);
        inner.tell(&container, EventKind::Renamed { from });
        Ok(())
    }
}
