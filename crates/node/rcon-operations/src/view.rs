//! Records of the engine and the agent as messages.

use std::path::PathBuf;

use rcon_engine::{ContainerRecord, ContainerState, Engine, MountPoint, MountPointSource};
use rcon_proto::v1;

use super::{confinement, life};

/// A container as the API shows it; `endpoints` come from the agent.
pub fn container(engine: &Engine, record: ContainerRecord, endpoints: Vec<v1::EndpointView>) -> v1::ContainerView {
    let state = match record.state {
        ContainerState::Created | ContainerState::Starting => v1::ContainerState::Created,
        ContainerState::Running if record.paused => v1::ContainerState::Paused,
        ContainerState::Running => v1::ContainerState::Running,
        ContainerState::Exited if record.restarts.pending => v1::ContainerState::Restarting,
        ContainerState::Exited => v1::ContainerState::Exited,
        ContainerState::Removing => v1::ContainerState::Removing,
    };
    let life = life::view(&record);
    let mounts = record.mounts.iter().map(|point| mount(engine, point)).collect();
    let files = engine.files(record.id);
    let text = |path: PathBuf| path.into_os_string().into_string().unwrap_or_else(|path| path.display().to_string());
    let exit = record.exit;
    v1::ContainerView {
        id: record.id.to_string(),
        name: record.name.to_string(),
        image: record.image,
        image_id: record.image_id.to_string(),
        entrypoint_length: record.entrypoint_length.and_then(|length| u32::try_from(length).ok()).unwrap_or(0),
        command: record.args,
        user: record.user,
        workdir: record.workdir,
        state: state.into(),
        created_ms: record.created_ms,
        started_ms: record.started_ms.unwrap_or(0),
        finished_ms: exit.as_ref().map_or(0, |exit| exit.finished_ms),
        exit_code: exit.as_ref().map_or(0, |exit| exit.code),
        error: exit.as_ref().map(|exit| exit.error.clone()).unwrap_or_default(),
        pid: record.pid.unwrap_or(0),
        endpoints,
        labels: record.labels,
        env: record.env,
        hostname: record.hostname,
        domainname: record.domainname,
        tty: record.tty,
        auto_remove: record.auto_remove,
        log_path: text(files.log),
        files: Some(v1::ContainerFiles {
            hosts: text(files.hosts),
            hostname: text(files.hostname),
            resolv_conf: text(files.resolv_conf),
            merged: text(files.merged),
            upper: text(files.upper),
            work: text(files.work),
            network_namespace: String::new(),
        }),
        life: Some(life),
        mounts,
        oom_killed: record.oom_killed || exit.is_some_and(|exit| exit.oom_killed),
        resources: Some(confinement::resources_view(&record.resources)),
        security: Some(confinement::security_view(&record.security, engine)),
        storage_driver: record.storage.driver.to_string(),
        storage_bytes: record.storage.size_bytes,
        // Its ports and networks come from the agent's notes.
        ..Default::default()
    }
}

/// A mount as the API shows it.
fn mount(engine: &Engine, point: &MountPoint) -> v1::MountView {
    let mut view = v1::MountView { destination: point.target.clone(), read_only: point.read_only, ..Default::default() };
    match &point.source {
        MountPointSource::Volume { name, subpath } => {
            view.r#type = "volume".to_owned();
            view.name = name.to_string();
            // A volume that somebody removed by hand has neither.
            if let Ok(volume) = engine.volume(name.as_str()) {
                view.source = volume.mountpoint.join(subpath).display().to_string().trim_end_matches('/').to_owned();
                view.driver = volume.record.driver;
            }
        }
        MountPointSource::Bind(bind) => {
            view.r#type = "bind".to_owned();
            view.source = bind.source.clone();
            view.propagation = engine.propagation(bind, point.read_only).as_str().to_owned();
        }
        MountPointSource::Tmpfs(_) => view.r#type = "tmpfs".to_owned(),
    }
    view
}
