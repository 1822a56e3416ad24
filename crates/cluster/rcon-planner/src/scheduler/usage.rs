//! What the unfinished tasks of a node hold.

use rcon_proto::v1;

use crate::spec::host_ports;

/// Reservations, host ports and CDI devices, of one task or summed over several.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Usage {
    pub reserved: v1::Resources,
    /// A port is listed once for each task that has it.
    pub ports: Vec<v1::ServicePort>,
    pub devices: Vec<v1::CdiDevice>,
}

impl Usage {
    pub fn of(template: &v1::Template, task: &v1::Task) -> Self {
        let reserved = template.task.as_ref().and_then(|task| task.reservations.clone()).unwrap_or_default();
        Self { reserved, ports: host_ports(template).cloned().collect(), devices: task.devices.clone() }
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(&other.reserved, u64::saturating_add);
        self.ports.extend(other.ports.iter().cloned());
        self.devices.extend(other.devices.iter().cloned());
    }

    pub fn subtract(&mut self, other: &Self) {
        self.combine(&other.reserved, u64::saturating_sub);
        for port in &other.ports {
            if let Some(position) = self.ports.iter().position(|taken| taken == port) {
                self.ports.swap_remove(position);
            }
        }
        for device in &other.devices {
            if let Some(position) = self.devices.iter().position(|taken| taken == device) {
                self.devices.swap_remove(position);
            }
        }
    }

    fn combine(&mut self, other: &v1::Resources, operation: fn(u64, u64) -> u64) {
        let reserved = &mut self.reserved;
        reserved.nano_cpus = operation(reserved.nano_cpus, other.nano_cpus);
        reserved.memory_bytes = operation(reserved.memory_bytes, other.memory_bytes);
        for (kind, amount) in &other.generic {
            let total = reserved.generic.entry(kind.clone()).or_default();
            *total = operation(*total, *amount);
        }
    }
}

/// A node as the filters see it for one service.
#[derive(Debug, Clone, Default)]
pub(super) struct Load {
    pub usage: Usage,
    /// The service's tasks there that are meant to run.
    pub replicas: u64,
}
