//! `--filter` of `ps` and `prune`: which containers are meant.

use std::ops::RangeInclusive;

use rcon_proto::v1;
use rcon_rules::{filters::Filters, text::id_text};
use rcon_types::{
    ContainerPort, Failure, Protocol,
    filter::{Pattern, matches_any},
    id::NetworkKind,
    lookup::{Match, best_matches},
};

use super::{
    health::health_text,
    ports,
    view::{is_up, state_text},
};
use crate::invalid;

/// What a container must be like. Values of one key are alternatives, but for labels; keys must all fit.
#[derive(Debug)]
pub struct Filter {
    filters: Filters,
    until_ms: Option<u64>,
    names: Vec<Pattern>,
    /// Names or ids of images.
    ancestors: Vec<String>,
    /// Ports of the host.
    published: Vec<Ports>,
    /// Ports of the container.
    exposed: Vec<Ports>,
}

type Ports = (RangeInclusive<u16>, Protocol);

/// The label of the containers of services' tasks.
const TASK_LABEL: &str = "com.docker.swarm.task.id";

const KEYS: &[&str] = &[
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "label!", "name", "network", "publish", "since",
    "status", "until", "volume",
];

impl Filter {
    /// From `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key is unknown, or a value is malformed.
    pub fn parse(texts: &[String], now_ms: u64) -> Result<Self, Failure> {
        let filters = Filters::parse(texts, KEYS)?;
        if let Some(value) = filters.values("exited").find(|value| value.parse::<i32>().is_err()) {
            return Err(invalid(format!("exited: `{value}` is not an exit code")).in_field("--filter"));
        }
        filters.require("status", &["created", "restarting", "running", "removing", "paused", "exited", "dead"])?;
        filters.require("health", &["starting", "healthy", "unhealthy", "none"])?;
        filters.require("is-task", &["true", "false", "1", "0"])?;
        Ok(Self {
            until_ms: filters.until_ms(now_ms)?.into_iter().min(),
            names: filters.patterns("name", Pattern::regex)?,
            ancestors: filters.values("ancestor").map(str::to_owned).collect(),
            published: port_ranges(&filters, "publish")?,
            exposed: port_ranges(&filters, "expose")?,
            filters,
        })
    }

    /// Those of `all` that fit, in their order.
    ///
    /// # Errors
    /// When `before` or `since` names a container that is not in `all`.
    pub fn apply(&self, mut all: Vec<v1::ContainerView>) -> Result<Vec<v1::ContainerView>, Failure> {
        let created = |key: &str| -> Result<Vec<u64>, Failure> {
            let created_of = |name: &str| {
                let found = best_matches(&all, |other| match name.strip_prefix('/') {
                    Some(name) => (other.name == name).then_some(Match::Name),
                    None => Match::of(name, &other.id, &other.name),
                });
                found
                    .first()
                    .map(|other| other.created_ms)
                    .ok_or_else(|| invalid(format!("{key}: there is no container `{name}`")).in_field("--filter"))
            };
            self.filters.values(key).map(created_of).collect()
        };
        let (before, since) = (created("before")?.into_iter().max(), created("since")?.into_iter().min());
        all.retain(|container| {
            [before, self.until_ms].into_iter().flatten().all(|time| container.created_ms < time)
                && since.is_none_or(|time| container.created_ms > time)
                && self.fits(container)
        });
        Ok(all)
    }

    fn fits(&self, container: &v1::ContainerView) -> bool {
        let (filters, state) = (&self.filters, state_text(container.state));
        filters.match_labels(&container.labels)
            && (self.ancestors.is_empty() || self.ancestors.iter().any(|image| has_image(container, image)))
            && filters.any("exited", |value| state == "exited" && value.parse() == Ok(container.exit_code))
            && filters.any("health", |value| health_text(container) == value)
            && filters.any("id", |value| container.id.starts_with(value))
            && filters.any("is-task", |value| container.labels.contains_key(TASK_LABEL) == matches!(value, "true" | "1"))
            && (matches_any(&self.names, &container.name) || matches_any(&self.names, &format!("/{}", container.name)))
            && filters.any("network", |value| is_on(container, value))
            && self.has_port(container)
            && filters.any("status", |value| state == value)
            && filters.any("volume", |value| {
                container.mounts.iter().any(|mount| mount.name == value || mount.destination == value || mount.source == value)
            })
    }

    /// As in Docker, `publish` and `expose` are alternatives, and a stopped container has no ports.
    fn has_port(&self, container: &v1::ContainerView) -> bool {
        if self.published.is_empty() && self.exposed.is_empty() {
            return true;
        }
        let is_in =
            |ranges: &[Ports], port: u16, protocol: Protocol| ranges.iter().any(|range| range.0.contains(&port) && range.1 == protocol);
        is_up(container)
            && ports::reached(container).iter().any(|(inside, addresses)| {
                is_in(&self.exposed, inside.port, inside.protocol)
                    || addresses.iter().any(|address| is_in(&self.published, address.port(), inside.protocol))
            })
    }
}

fn port_ranges(filters: &Filters, key: &str) -> Result<Vec<Ports>, Failure> {
    let range = |value: &str| {
        let ports = ContainerPort::from_expose_flag(value).unwrap_or_default();
        let range = ports.first().zip(ports.last()).map(|(first, last)| (first.port..=last.port, first.protocol));
        range.ok_or_else(|| invalid(format!("--filter {key}: `{value}` is not PORT[-PORT][/PROTOCOL]")).field("--filter"))
    };
    filters.values(key).map(range).collect()
}

/// Which containers `ps` shows: its filters together with `--all` and `--last`.
#[derive(Debug)]
pub struct Selection {
    filter: Filter,
    shows_stopped: bool,
    limit: usize,
}

impl Selection {
    /// The selection that a request asks for.
    ///
    /// # Errors
    /// When a filter is invalid.
    pub fn parse(request: &v1::StreamContainersRequest, now_ms: u64) -> Result<Self, Failure> {
        let filter = Filter::parse(&request.filters, now_ms)?;
        let shows_stopped = request.all || request.limit.is_some() || filter.filters.has("status") || filter.filters.has("exited");
        let limit = request.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        Ok(Self { filter, shows_stopped, limit })
    }

    /// Replaces each image name in `ancestor` filters by the id that it has now, where `resolve` knows one.
    pub fn resolve_images(&mut self, resolve: impl Fn(&str) -> Option<String>) {
        for image in &mut self.filter.ancestors {
            if let Some(id) = resolve(image) {
                *image = id;
            }
        }
    }

    /// Whether [`Selection::apply`] must be given the stopped containers too.
    #[must_use]
    pub fn needs_stopped(&self) -> bool {
        self.shows_stopped || self.filter.filters.has("before") || self.filter.filters.has("since")
    }

    /// The selected containers of `all`, which is sorted newest first.
    ///
    /// # Errors
    /// As [`Filter::apply`].
    pub fn apply(&self, all: Vec<v1::ContainerView>) -> Result<Vec<v1::ContainerView>, Failure> {
        let mut selected = self.filter.apply(all)?;
        selected.retain(|container| self.shows_stopped || is_up(container));
        selected.truncate(self.limit);
        Ok(selected)
    }
}

fn has_image(container: &v1::ContainerView, value: &str) -> bool {
    let id = container.image_id.strip_prefix("sha256:").unwrap_or(&container.image_id);
    let asked = value.strip_prefix("sha256:").unwrap_or(value);
    container.image.trim_end_matches(":latest") == value.trim_end_matches(":latest") || (asked.len() >= 4 && id.starts_with(asked))
}

fn is_on(container: &v1::ContainerView, value: &str) -> bool {
    let has_id = |id: &[u8]| !value.is_empty() && id_text::<NetworkKind>(id).starts_with(value);
    container.endpoints.iter().any(|endpoint| endpoint.network == value || has_id(&endpoint.network_id))
        || container.network_mode == value
        // What it joins when it runs.
        || container.networks.iter().any(|requested| requested.network == value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(name: &str, created_ms: u64, state: v1::ContainerState, labels: &[(&str, &str)]) -> v1::ContainerView {
        v1::ContainerView {
            id: format!("{created_ms:064x}"),
            name: name.into(),
            image: "busybox:latest".into(),
            created_ms,
            state: state.into(),
            exit_code: 3,
            labels: labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            ..Default::default()
        }
    }

    fn names(filters: &[&str]) -> Result<String, Failure> {
        use v1::ContainerState::{Created, Exited, Running};
        let all = vec![
            v1::ContainerView {
                published_ports: vec![v1::PublishedPort { container_port: "80/tcp".into(), port: 8080, ..Default::default() }],
                ..container("web", 3, Running, &[("tier", "front"), ("kept", "")])
            },
            container("web2", 2, Exited, &[("tier", "front")]),
            v1::ContainerView {
                mounts: vec![v1::MountView { name: "data".into(), destination: "/data".into(), ..Default::default() }],
                networks: vec![v1::NetworkAttachment { network: "back".into(), ..Default::default() }],
                publications: vec![v1::PortPublication { container_port: "80/tcp".into(), ..Default::default() }],
                ..container("db", 1, Created, &[("tier", "back")])
            },
        ];
        let texts: Vec<String> = filters.iter().map(|&text| text.to_owned()).collect();
        let found = Filter::parse(&texts, 0)?.apply(all)?;
        Ok(found.iter().map(|container| container.name.as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn filters_choose_as_in_docker() {
        for (filters, expected) in [
            (&[][..], "web web2 db"),
            (&["name=web"], "web web2"),
            (&["name=^web$"], "web"),
            (&["name=2$", "name=db"], "web2 db"),
            (&["label=tier=front", "label=kept"], "web"),
            (&["label=tier"], "web web2 db"),
            (&["label!=tier=front"], "db"),
            (&["label!=kept", "label=tier=front"], "web2"),
            (&["volume=data", "network=back"], "db"),
            (&["volume=/data"], "db"),
            (&["name=^(web|db)$"], "web db"),
            (&["name=^/w.*2$"], "web2"),
            (&["is-task=true"], ""),
            (&["publish=80"], ""),
            (&["publish=8080"], "web"),
            (&["publish=8000-9000/udp"], ""),
            (&["publish=1", "expose=80"], "web"),
            (&["publish=81-90"], ""),
            (&["status=exited", "status=created"], "web2 db"),
            (&["exited=3"], "web2"),
            (&["exited=0"], ""),
            (&["ancestor=busybox", "since=db"], "web web2"),
            (&["before=web"], "web2 db"),
        ] {
            assert_eq!(names(filters).unwrap(), expected, "{filters:?}");
        }
        for bad in ["colour=red", "name", "exited=x", "status=up", "health=ok", "name=*web", "publish=1:2", "before=nobody"] {
            assert!(names(&[bad]).is_err(), "{bad}");
        }
    }
}
