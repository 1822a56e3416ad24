//! Limits as the runtime specification has them.

use oci_spec::runtime::{LinuxBlockIo, LinuxCpu, LinuxMemory, LinuxPidsBuilder, LinuxResources, LinuxResourcesBuilder};

use super::{Ceiling, Resources};
use crate::{ContainerSpec, HostFacts, SpecError, device};

/// The cgroup's part of the specification.
pub(crate) fn resources(spec: &ContainerSpec, host: &HostFacts) -> Result<LinuxResources, SpecError> {
    let oci = |source| SpecError::Oci { id: spec.id.clone(), source };
    let wanted = &spec.resources;
    let mut built = LinuxResourcesBuilder::default().devices(device::rules(spec).map_err(oci)?);
    let (memory, cpu) = (memory(wanted, host)?, cpu(wanted)?);
    if memory != LinuxMemory::default() {
        built = built.memory(memory);
    }
    if cpu != LinuxCpu::default() {
        built = built.cpu(cpu);
    }
    if let Some(limit) = wanted.pids {
        built = built.pids(LinuxPidsBuilder::default().limit(signed("pids limit", limit)?).build().map_err(oci)?);
    }
    if wanted.blkio_weight.is_some() {
        let mut block_io = LinuxBlockIo::default();
        block_io.set_weight(wanted.blkio_weight);
        built = built.block_io(block_io);
    }
    built.build().map_err(oci)
}

fn memory(wanted: &Resources, host: &HostFacts) -> Result<LinuxMemory, SpecError> {
    let mut memory = LinuxMemory::default();
    if let Some(limit) = wanted.memory {
        memory.set_limit(Some(signed("memory limit", limit)?));
        let swap = wanted.effective_swap().filter(|_| host.controllers.swap);
        memory.set_swap(swap.map(|swap| signed("memory and swap limit", swap)).transpose()?);
    }
    let reservation = wanted.memory_reservation_bytes.map(Ceiling::At);
    memory.set_reservation(reservation.map(|reservation| signed("memory reservation", reservation)).transpose()?);
    memory.set_disable_oom_killer(wanted.oom_kill_disable.then_some(true));
    Ok(memory)
}

fn cpu(wanted: &Resources) -> Result<LinuxCpu, SpecError> {
    let mut cpu = LinuxCpu::default();
    let (quota, period) = wanted.cpu_time();
    cpu.set_quota(quota.map(|quota| signed("CPU quota", quota)).transpose()?);
    cpu.set_period(period);
    cpu.set_shares(wanted.cpu_shares);
    cpu.set_cpus(wanted.cpuset_cpus.clone());
    cpu.set_mems(wanted.cpuset_mems.clone());
    Ok(cpu)
}

/// Minus one is the specification's word for no limit.
fn signed(what: &'static str, ceiling: Ceiling) -> Result<i64, SpecError> {
    match ceiling {
        Ceiling::Unlimited => Ok(-1),
        Ceiling::At(value) => i64::try_from(value).map_err(|_| SpecError::OutOfRange { what, value }),
    }
}
