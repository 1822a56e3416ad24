//! Random histories of two stacks: releases, changes of single services and verdicts.

use proptest::prelude::*;
use rcon_proto::{
    Message,
    format::CURRENT,
    secrets::SecretId,
    services::STACK_LABEL,
    v1::{self, ServiceChange, VerdictState, op::Op},
};
use rcon_state::{State, last_served, limits::KEPT_RELEASES};

use super::{bytes_of, cluster, id, objects_of};

/// The number in a service's name, its image, and a published port.
type Wanted = (u8, u8, u32);

#[derive(Debug, Clone)]
enum Command {
    /// With a new version of the stack's secret. The other services are removed.
    Deploy(Vec<Wanted>),
    /// To the release at this position.
    RollBack(usize),
    Put(Wanted),
    Remove(u8),
    Judge(bool),
    RemoveStack,
}

fn command() -> impl Strategy<Value = Command> {
    let wanted = || (0..4_u8, 0..3_u8, 8_080..8_096_u32);
    prop_oneof![
        12 => proptest::collection::vec(wanted(), 1..4).prop_map(Command::Deploy),
        6 => (1..KEPT_RELEASES).prop_map(Command::RollBack),
        6 => wanted().prop_map(Command::Put),
        2 => (0..4_u8).prop_map(Command::Remove),
        4 => any::<bool>().prop_map(Command::Judge),
        1 => Just(Command::RemoveStack),
    ]
}

/// The next entry for the stack `t<number>`.
struct Writer<'a> {
    state: &'a State,
    number: u8,
    name: String,
}

impl Writer<'_> {
    fn operations(&self, command: &Command) -> Option<Vec<Op>> {
        let (stack, members) = (self.state.stack(&self.name), self.state.services_of_stack(&self.name));
        let secret = self.state.secret(SecretId::from_bytes([self.number; 16]));
        let (data_version, version) = (secret.map_or(0, |secret| secret.data_version), stack.map_or(0, |stack| stack.version));
        let all = || Vec::from_iter(members.values().map(|(_, service)| service.id.clone()));
        let mut change = v1::ReleaseChange { release: Some(Default::default()), ..Default::default() };
        match command {
            Command::Deploy(wanted) => {
                let new = v1::Secret { id: id(self.number), name: self.name.clone(), labels: self.labels(), ..Default::default() };
                let (secret, data) =
                    (Some(secret.cloned().unwrap_or(new)), Some(v1::SecretData { data: "x".into(), ..Default::default() }));
                change.secrets.push(v1::PutSecret { secret, data, skipped_services: all(), updated_services: Vec::new() });
                change.services = wanted.iter().map(|wanted| self.write(self.spec(*wanted, data_version + 1))).collect();
                change.removed_services = all();
                change.removed_services.retain(|id| change.services.iter().all(|write| write.service_id != *id));
            }
            Command::RollBack(position) => {
                for step in self.state.release_steps(&self.name, stack?.releases.get(*position)?) {
                    match step.target {
                        Some(spec) => change.services.push(self.write(spec)),
                        None => change.removed_services.push(step.current?.id.clone()),
                    }
                }
            }
            Command::Put(wanted) => {
                let v1::ServiceWrite { service_id, spec_version, change, spec, .. } = self.write(self.spec(*wanted, data_version));
                return Some(vec![if spec_version == 0 {
                    Op::CreateService(v1::Service { id: service_id, spec, ..Default::default() })
                } else {
                    Op::UpdateService(v1::UpdateService { service_id, spec_version, change, spec, ..Default::default() })
                }]);
            }
            Command::Remove(position) => return Some(vec![Op::RemoveService(all().get(usize::from(*position))?.clone())]),
            Command::Judge(serves) => {
                let state = if *serves { VerdictState::Serving } else { VerdictState::Failed };
                let verdict = || Some(v1::Verdict { state: state.into(), ..Default::default() });
                let judged = members.values().map(|(_, service)| (service.id.clone(), service.spec_version));
                let judged =
                    judged.map(|(service_id, spec_version)| v1::SetServiceVerdict { service_id, spec_version, verdict: verdict() });
                let release = Op::SetReleaseVerdict(v1::SetReleaseVerdict { stack: self.name.clone(), version, verdict: verdict() });
                return Some(judged.map(Op::SetServiceVerdict).chain([release]).collect());
            }
            Command::RemoveStack => change = v1::ReleaseChange { removes_stack: true, removed_services: all(), ..Default::default() },
        }
        let data = Some(v1::ReleaseData { bytes: change.encode_to_vec().into() });
        Some(vec![Op::CommitRelease(v1::CommitRelease { stack: self.name.clone(), version, data, ..Default::default() })])
    }

    fn labels(&self) -> std::collections::BTreeMap<String, String> {
        [(STACK_LABEL.to_owned(), self.name.clone())].into()
    }

    fn spec(&self, (number, image, published): Wanted, data_version: u64) -> v1::ServiceSpec {
        let container = Some(v1::CreateContainerRequest { image: format!("v{image}"), ..Default::default() });
        let secrets = vec![v1::SecretReference { name: self.name.clone(), secret_id: id(self.number), data_version, ..Default::default() }];
        let ports = vec![v1::ServicePort { protocol: "tcp".into(), target: 80, published, ..Default::default() }];
        v1::ServiceSpec {
            name: format!("{}_s{number}", self.name),
            labels: self.labels(),
            task: Some(v1::TaskSpec { container, secrets, ..Default::default() }),
            endpoint: Some(v1::EndpointSpec { ports, ..Default::default() }),
            ..Default::default()
        }
    }

    fn write(&self, spec: v1::ServiceSpec) -> v1::ServiceWrite {
        let old = self.state.service_by_name(&spec.name).and_then(|id| self.state.service(id));
        let new_id = u128::from(self.state.revision().0) << 8 | u128::from(*spec.name.as_bytes().last().unwrap());
        v1::ServiceWrite {
            service_id: old.map_or_else(|| new_id.to_be_bytes().to_vec().into(), |old| old.id.clone()),
            spec_version: old.map_or(0, |old| old.spec_version),
            change: ServiceChange::Update.into(),
            spec: Some(spec),
            status: None,
        }
    }
}

fn transaction(state: &State, ops: Vec<Op>) -> v1::Txn {
    let index = state.revision().0 + 1;
    let ops = ops.into_iter().map(|op| v1::Op { op: Some(op) }).collect();
    v1::Txn { id: u128::from(index).to_be_bytes().to_vec().into(), time_ms: index * 4_000, preconditions: Vec::new(), ops }
}

fn specs(state: &State, stack: &str) -> Vec<Option<v1::ServiceSpec>> {
    state.services_of_stack(stack).into_values().map(|(_, service)| service.spec.clone()).collect()
}

fn check_stacks(before: &State, after: &State) -> Result<(), TestCaseError> {
    prop_assert!(after.has_consistent_indexes());
    let current = || after.services().filter_map(|(_, service)| service.spec.as_ref());
    prop_assert!(current().all(|spec| after.stack(spec.stack().unwrap()).is_some()), "each service has its stack");
    for used in current().chain(after.saved_specs()).flat_map(v1::ServiceSpec::secrets) {
        prop_assert!(after.secret_data(used.id().unwrap(), used.data_version).is_some(), "each release has its secrets");
    }
    for stack in after.stacks() {
        prop_assert!(stack.releases.len() <= KEPT_RELEASES && stack.releases[0].services.is_empty());
        prop_assert!(stack.releases.is_sorted_by(|newer, older| newer.number > older.number));
        let Some(old) = before.stack(&stack.name) else { continue };
        let target = |stack: &v1::Stack| last_served(stack).map(|release| release.number);
        prop_assert!(target(stack) >= target(old), "no rollback target is lost");
        if stack.releases[0].number != old.releases[0].number {
            let saved = Vec::from_iter(stack.releases[1].services.iter().map(|saved| saved.spec.clone()));
            prop_assert_eq!(saved, specs(before, &stack.name), "the replaced release has the services as they were");
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 48 } else { 12 }))]

    #[test]
    fn releases_apply_whole_and_can_be_restored(history in proptest::collection::vec((0..2_u8, command()), 1..100)) {
        let mut state = State::new();
        let init = transaction(&state, vec![Op::InitCluster(v1::Cluster { feature_level: CURRENT, ..cluster() })]);
        state.apply(1, &init).unwrap().result.unwrap();
        for (number, command) in &history {
            let (before, name) = (state.clone(), format!("t{number}"));
            let writer = Writer { state: &before, number: *number, name: name.clone() };
            let Some(ops) = writer.operations(command) else { continue };
            let (index, txn) = (before.revision().0 + 1, transaction(&before, ops));
            let (outcome, mut restored) = (state.apply(index, &txn).unwrap(), State::decode_snapshot(&bytes_of(&before)).unwrap());
            prop_assert_eq!(&restored.apply(index, &txn).unwrap(), &outcome);
            prop_assert_eq!(bytes_of(&restored), bytes_of(&state));
            if outcome.result.is_err() {
                prop_assert_eq!(objects_of(&before), objects_of(&state), "a rejection changes nothing");
                continue;
            }
            check_stacks(&before, &state)?;
            if let Command::RollBack(position) = command {
                let target = &before.stack(&name).unwrap().releases[*position];
                prop_assert_eq!(specs(&state, &name), Vec::from_iter(target.services.iter().map(|saved| saved.spec.clone())));
            }
        }
    }
}
