//! From rcon's specification to Docker's: the request as it was sent where that is stored, and otherwise the stored fields.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_proto::{
    routes::{self, ROUTES_LABEL},
    services::{DEFAULT_MONITOR_MS, DEFAULT_RESTART_DELAY_MS},
    v1,
};
use rcon_rules::service::words;
use rcon_types::{duration::DEFAULT_STOP_TIMEOUT_S, go_json};
use serde_json::{Value, json};

use super::{
    omit_empty,
    spec::{Privileges, Profile, RestartPolicy, ServiceSpec, UpdateConfig},
};
use crate::service::service_spec;

/// The default of `StopGracePeriod`, in nanoseconds.
const STOP_GRACE_PERIOD: u64 = DEFAULT_STOP_TIMEOUT_S as u64 * 1_000_000_000;

impl ServiceSpec {
    /// What inspect shows.
    pub(super) fn shown(spec: &v1::ServiceSpec) -> Self {
        // The name may have been generated.
        let sent = go_json::from_slice(spec.docker_spec.as_bytes()).map(|sent| Self { name: spec.name.clone(), ..sent });
        let mut shown = sent.unwrap_or_else(|_| Self::of_fields(spec));
        // Managers may have pinned the image.
        if let Some(stored) = spec.task.as_ref().and_then(|task| task.container.as_ref())
            && let Some(sent) = shown.task_template.container_spec.as_mut().filter(|sent| sent.image != stored.image)
        {
            sent.image.clone_from(&stored.image);
            let platforms = Self::of_fields(spec).task_template.placement.map(|placement| placement.platforms);
            shown.task_template.placement.get_or_insert_default().platforms = platforms.unwrap_or_default();
        }
        // Managers may have chosen the orders.
        for (config, stored) in
            [shown.update_config.as_mut().zip(spec.update), shown.rollback_config.as_mut().zip(spec.rollback)].into_iter().flatten()
        {
            words::update_order(stored.order()).clone_into(&mut config.order);
        }
        shown
    }

    /// The stored fields, with all defaults.
    pub(super) fn of_fields(spec: &v1::ServiceSpec) -> Self {
        let mut shown: Self = go_json::from_value(service_spec(spec)).unwrap_or_default();
        if !spec.routes.is_empty() {
            shown.labels.insert(ROUTES_LABEL.to_owned(), routes::label(&spec.routes));
        }
        shown.labels.extend(rcon_proto::policy::labels::of(spec.policy.as_ref()));
        let security = spec.task.as_ref().and_then(|task| task.container.as_ref()?.security.as_ref());
        if let (Some(container), Some(security)) = (&mut shown.task_template.container_spec, security) {
            container.privileges = privileges(security);
        }
        shown
    }

    /// What `insertDefaults` adds to the shown form of `stored`.
    pub(super) fn insert_defaults(&mut self, stored: &v1::ServiceSpec) {
        let task = &mut self.task_template;
        if let Some(container) = &mut task.container_spec {
            container.stop_grace_period.get_or_insert(STOP_GRACE_PERIOD);
            container.dns_config.get_or_insert_default();
        }
        task.resources.get_or_insert_default();
        task.placement.get_or_insert_default();
        let restart = task.restart_policy.get_or_insert_with(|| RestartPolicy { condition: "any".to_owned(), ..Default::default() });
        restart.delay.get_or_insert(DEFAULT_RESTART_DELAY_MS * 1_000_000);
        // A job with these would be refused when it is sent back.
        if self.mode.replicated_job.is_some() || self.mode.global_job.is_some() {
            return;
        }
        for (config, stored) in [(&mut self.update_config, stored.update), (&mut self.rollback_config, stored.rollback)] {
            let (failure_action, order) = ("pause".to_owned(), words::update_order(stored.unwrap_or_default().order()).to_owned());
            let config = config.get_or_insert(UpdateConfig { parallelism: 1, failure_action, order, ..Default::default() });
            if config.monitor == 0 {
                config.monitor = stored.and_then(|stored| stored.monitor_ms).unwrap_or(DEFAULT_MONITOR_MS).saturating_mul(1_000_000);
            }
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut object = omit_empty::to_json(self);
        object["Labels"] = json!(self.labels);
        object
    }
}

fn privileges(security: &v1::Security) -> Option<Privileges> {
    let mode = |mode: &str| Profile { mode: mode.to_owned(), profile: String::new() };
    let seccomp = match security.seccomp.as_str() {
        "" => None,
        "unconfined" => Some(mode("unconfined")),
        profile => Some(Profile { profile: STANDARD.encode(profile), ..mode("custom") }),
    };
    let app_armor = (security.apparmor == "unconfined").then(|| mode("disabled"));
    let no_new_privileges = security.no_new_privileges;
    (seccomp.is_some() || app_armor.is_some() || no_new_privileges).then(|| Privileges {
        seccomp,
        app_armor,
        no_new_privileges,
        ..Default::default()
    })
}
