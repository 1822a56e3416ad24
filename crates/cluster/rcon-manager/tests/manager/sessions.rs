//! Nodes and their sessions.

use std::time::Duration;

use rcon_proto::{
    Message,
    assignments::{apply_delta, parts::expand},
    convert,
    format::PREVIOUS,
    pieces::Assembly,
    v1::{self, session_down::Down, session_up::Up},
};
use rcon_rpc::{batches::collect, tonic::Streaming};
use rcon_types::{EndpointId, FailureKind, NodeId, NodeState};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::cluster::{DEADLINE, Host, Member, description, eventually, failure};

/// A node's end of a session, with the set that it has.
struct Session {
    up: mpsc::Sender<v1::SessionUp>,
    down: Streaming<v1::SessionDown>,
    set: v1::Assignments,
    assembly: Assembly,
}

fn up(up: Up) -> v1::SessionUp {
    v1::SessionUp { up: Some(up) }
}

impl Session {
    async fn open(member: &Member, hello: v1::Hello) -> Self {
        let (sender, receiver) = mpsc::channel(8);
        sender.send(up(Up::Hello(hello))).await.unwrap();
        let down = member.sessions().session(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        Self { up: sender, down, set: v1::Assignments::default(), assembly: Assembly::new(64 << 20) }
    }

    async fn beat(&self) {
        // A session that has ended meanwhile says so in what comes down.
        let _ = self.up.send(up(Up::Beat(v1::Beat { applied_revision: self.set.revision, ..Default::default() }))).await;
    }

    /// The next message; beats whenever the manager says that it lives.
    async fn next(&mut self) -> Down {
        let down = loop {
            let message = timeout(DEADLINE, self.down.message()).await.expect("nothing came").unwrap().expect("the stream ended");
            if let Some(whole) = self.assembly.take(message).unwrap() {
                break whole.down.unwrap();
            }
        };
        match &down {
            Down::Full(full) => self.set = full.clone(),
            Down::Delta(delta) => self.set = apply_delta(std::mem::take(&mut self.set), expand(delta.clone()).unwrap()).unwrap(),
            Down::Alive(_) => self.beat().await,
            Down::Removed(_) | Down::Piece(_) => {}
        }
        down
    }

    /// Takes messages in until the set is as it must be.
    async fn until(&mut self, what: &str, holds: impl Fn(&v1::Assignments) -> bool) {
        let all = async {
            while !holds(&self.set) {
                self.next().await;
            }
        };
        assert!(timeout(DEADLINE, all).await.is_ok(), "not within {DEADLINE:?}: {what}");
    }
}

fn state_of(host: &Host, node: NodeId) -> NodeState {
    host.state().node(node).map_or(NodeState::Unknown, |n| convert::node_state(n.state))
}

fn attach(id: u8, name: &str) -> v1::AttachRequest {
    v1::AttachRequest {
        network: "backend".to_owned(),
        endpoint_id: vec![id; 16].into(),
        container_id: "c".repeat(64),
        name: name.to_owned(),
        ..Default::default()
    }
}

async fn with_network(host: &Host, attachable: bool) {
    let spec = v1::NetworkSpec { name: "backend".to_owned(), attachable, encrypted: true, ..Default::default() };
    host.control().create_network(v1::CreateNetworkRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_gets_its_set_and_then_what_changes() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let (two, three) = (host.join("h2", &host.worker_token).await.unwrap(), host.join("h3", &host.worker_token).await.unwrap());
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    assert_eq!(session.set.node.as_ref().unwrap().id, two.node_id().to_bytes().as_slice());
    assert!(session.set.networks.is_empty() && session.set.managers.len() == 1);
    host.until("h2 is ready", |_| state_of(&host, two.node_id()) == NodeState::Ready).await;

    let mine = two.sessions().attach(attach(1, "web")).await.unwrap().into_inner();
    assert_eq!(mine.endpoint.as_ref().unwrap().ipv4, [10, 72, 0, 2].as_slice());
    session.until("its own endpoint", |set| set.revision >= mine.revision && set.networks.len() == 1).await;
    assert_eq!(session.set.networks[0].mtu, 1370);
    let theirs = three.sessions().attach(attach(2, "db")).await.unwrap().into_inner();
    session.until("the other node's endpoint", |set| set.networks[0].endpoints.len() == 2 && set.peers.len() == 2).await;
    assert_eq!(session.set.networks[0].endpoints.iter().filter(|e| e.name == "db").count(), 1);

    three.sessions().detach(v1::DetachRequest { endpoint_ids: vec![theirs.endpoint.unwrap().id] }).await.unwrap();
    session.until("the other node's endpoint gone", |set| set.networks[0].endpoints.len() == 1 && set.peers.len() == 1).await;

    let view = eventually("the node's applied revision is seen", || async {
        session.beat().await;
        let view = collect(host.control().stream_network(v1::NetworkReference { network: "backend".to_owned() })).await.unwrap();
        (view.applied_revisions == [session.set.revision] || view.applied_revisions.first().is_some_and(|r| *r > session.set.revision))
            .then_some(view)
    })
    .await;
    assert_eq!((view.endpoints.len(), view.nodes.len()), (1, 1));
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attaching_is_idempotent_and_names_are_unique_on_a_node() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let (two, three) = (host.join("h2", &host.worker_token).await.unwrap(), host.join("h3", &host.worker_token).await.unwrap());
    let first = two.sessions().attach(attach(1, "web")).await.unwrap().into_inner();
    let again = two.sessions().attach(attach(1, "web")).await.unwrap().into_inner();
    assert_eq!((&again.endpoint, again.revision), (&first.endpoint, first.revision));
    assert_eq!(failure(three.sessions().attach(attach(1, "web")).await).kind, FailureKind::AlreadyExists);
    let another = v1::AttachRequest { container_id: "cd".repeat(32), ..attach(2, "web") };
    let taken = failure(two.sessions().attach(another).await);
    assert_eq!(taken.kind, FailureKind::AlreadyExists);
    assert!(taken.message.contains("`web` is already in use on network `backend`") && taken.message.contains("h2"), "{taken}");
    let unknown = v1::AttachRequest { network: "nowhere".to_owned(), ..attach(3, "x") };
    assert_eq!(failure(three.sessions().attach(unknown).await).kind, FailureKind::NotFound);

    let id = first.endpoint.unwrap().id;
    let foreign = failure(three.sessions().detach(v1::DetachRequest { endpoint_ids: vec![id.clone()] }).await);
    assert_eq!(foreign.kind, FailureKind::PermissionDenied);
    let in_use = failure(host.control().remove_network(v1::NetworkReference { network: "backend".to_owned() }).await);
    assert!(in_use.message.contains("`web` on h2"), "{in_use}");
    for _ in 0..2 {
        two.sessions().detach(v1::DetachRequest { endpoint_ids: vec![id.clone()] }).await.unwrap();
    }
    assert!(host.state().endpoint(EndpointId::from_bytes([1; 16])).is_none());
    let found = three.sessions().find_network(v1::FindNetworkRequest { network: "backend".to_owned() }).await.unwrap().into_inner();
    assert!(found.network.unwrap().spec.unwrap().encrypted);
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_comes_back_takes_the_place_of_its_own_old_lease_and_of_no_other() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let (two, three) = (host.join("h2", &host.worker_token).await.unwrap(), host.join("h3", &host.worker_token).await.unwrap());
    let before = two.sessions().attach(attach(1, "web")).await.unwrap().into_inner().endpoint.unwrap();
    // The host loses power, and knows nothing of its leases any more.
    let wish = v1::AttachRequest { ipv4: before.ipv4.clone(), ..attach(2, "web") };
    let stranger = v1::AttachRequest { container_id: "d".repeat(64), ..wish.clone() };
    assert_eq!(failure(two.sessions().attach(stranger).await).kind, FailureKind::AlreadyExists);
    assert_eq!(failure(three.sessions().attach(wish.clone()).await).kind, FailureKind::AlreadyExists);
    let after = two.sessions().attach(wish).await.unwrap().into_inner().endpoint.unwrap();
    assert_eq!((&after.name, &after.ipv4), (&before.name, &before.ipv4));
    assert!(host.state().endpoint(EndpointId::from_bytes([1; 16])).is_none());
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_is_not_attachable_takes_no_container() {
    let host = Host::init().await;
    with_network(&host, false).await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let refused = failure(two.sessions().attach(attach(1, "web")).await);
    assert_eq!(refused.kind, FailureKind::FailedPrecondition);
    assert!(refused.hint.unwrap().contains("--attachable"));
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_falls_silent_is_down_and_ready_again_when_it_returns() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let session = Session::open(&two, v1::Hello::default()).await;
    host.until("h2 is ready", |_| state_of(&host, two.node_id()) == NodeState::Ready).await;
    // It neither beats nor closes the stream, as a frozen host would.
    host.until("h2 is down", |_| state_of(&host, two.node_id()) == NodeState::Down).await;
    drop(session);
    let _session = Session::open(&two, v1::Hello::default()).await;
    host.until("h2 is ready again", |_| state_of(&host, two.node_id()) == NodeState::Ready).await;
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_node_says_of_itself_reaches_the_state() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut described = v1::NodeDescription { kernel: "6.18".to_owned(), ..description("h2", &host.address) };
    let hello = v1::Hello { description: Some(described.clone()), ..Default::default() };
    let session = Session::open(&two, hello).await;
    let kernel = |state: &rcon_state::State| state.node(two.node_id()).unwrap().description.clone().unwrap().kernel;
    host.until("the hello's description", |state| kernel(state) == "6.18").await;
    described.kernel = "6.19".to_owned();
    session.up.send(up(Up::Description(described))).await.unwrap();
    host.until("the later description", |state| kernel(state) == "6.19").await;
    host.shutdown().await;
}

/// A manager that is catching up applies the write of an earlier session after the hello, whose description matched its state.
#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_description_that_is_applied_after_the_hello_is_replaced() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let stored = || host.state().node(two.node_id()).unwrap().description.clone().unwrap();
    let current = stored();
    let mut session = Session::open(&two, v1::Hello { description: Some(current.clone()), ..Default::default() }).await;
    session.until("the full set", |set| set.node.is_some()).await;

    let outdated = v1::NodeDescription { data_address: vec![10, 99, 0, 102].into(), ..current.clone() };
    let describe = v1::DescribeNode { node_id: convert::id_bytes(two.node_id()), description: Some(outdated) };
    let ops = vec![v1::Op { op: Some(v1::op::Op::DescribeNode(describe)) }];
    host.propose(v1::Txn { id: vec![9; 16].into(), time_ms: 1, preconditions: Vec::new(), ops }).await;
    assert_ne!(stored(), current);
    eventually("the current description is stored again", || async {
        session.beat().await;
        (stored() == current).then_some(())
    })
    .await;
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_is_told_and_stays_out() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    host.until("h2 is ready", |_| state_of(&host, two.node_id()) == NodeState::Ready).await;
    let up_still = failure(host.control().remove_node(v1::RemoveNodeRequest { node: "h2".to_owned(), force: false }).await);
    assert!(up_still.message.contains("is up"), "{up_still}");
    host.control().remove_node(v1::RemoveNodeRequest { node: "h2".to_owned(), force: true }).await.unwrap();
    while !matches!(session.next().await, Down::Removed(_)) {}

    let mut again = Session::open(&two, v1::Hello::default()).await;
    assert!(matches!(again.next().await, Down::Removed(_)));
    assert!(timeout(DEADLINE, again.down.message()).await.unwrap().is_err());
    let refused = failure(two.sessions().attach(attach(1, "web")).await);
    assert_eq!(refused.kind, FailureKind::PermissionDenied);
    assert!(refused.message.contains("was removed"), "{refused}");
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_leaves_by_itself_and_administers_nothing() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let refused = failure(two.control().stream_nodes(v1::StreamNodesRequest::default()).await);
    assert_eq!(refused.kind, FailureKind::PermissionDenied);
    assert!(refused.hint.unwrap().contains(&format!("h1 ({})", host.address)));
    two.sessions().leave(v1::LeaveRequest { force: false }).await.unwrap();
    assert!(host.state().node(two.node_id()).is_none() && host.state().is_tombstoned(two.node_id()));
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_does_not_begin_with_a_hello_is_ended() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let (sender, receiver) = mpsc::channel(8);
    sender.send(up(Up::Beat(v1::Beat::default()))).await.unwrap();
    let mut down = two.sessions().session(ReceiverStream::new(receiver)).await.unwrap().into_inner();
    let status = timeout(Duration::from_secs(5), down.message()).await.unwrap().unwrap_err();
    assert_eq!(rcon_rpc::status_to_failure(status).kind, FailureKind::InvalidArgument);
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_is_larger_than_any_message_arrives_all_the_same() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    for number in 0..10 {
        let name = format!("n{number}");
        let labels = (0..120).map(|label| (label.to_string(), "x".repeat(4_000))).collect();
        let spec = v1::NetworkSpec { name: name.clone(), attachable: true, labels, ..Default::default() };
        host.control().create_network(v1::CreateNetworkRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
        two.sessions().attach(v1::AttachRequest { network: name, ..attach(number, "web") }).await.unwrap();
    }
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("all networks", |set| set.networks.len() == 10).await;
    assert!(session.set.encoded_len() > rcon_rpc::limits::MAX_MESSAGE_BYTES);
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_comes_back_is_sent_only_what_has_changed() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    let set = std::mem::take(&mut session.set);
    drop(session);
    two.sessions().attach(attach(1, "web")).await.unwrap();
    let mut again = Session::open(&two, v1::Hello { epoch: set.epoch, last_revision: set.revision, ..Default::default() }).await;
    again.set = set;
    let first = loop {
        match again.next().await {
            Down::Alive(_) => {}
            other => break other,
        }
    };
    assert!(matches!(first, Down::Delta(_)), "{first:?}");
    again.until("its endpoint", |set| set.networks.len() == 1).await;
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resume_token_stands_in_for_the_fingerprint() {
    let host = Host::init().await;
    host.manager.as_ref().unwrap().set_build("test");
    with_network(&host, true).await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    two.sessions().attach(attach(1, "web")).await.unwrap();
    let token = loop {
        if let Down::Delta(delta) = session.next().await {
            break delta.resume_token;
        }
    };
    let set = std::mem::take(&mut session.set);
    drop(session);
    two.sessions().attach(attach(2, "db")).await.unwrap();
    for (resume_token, is_delta) in [(token, true), (token ^ 1, false), (0, false)] {
        let hello = v1::Hello { epoch: set.epoch, last_revision: set.revision, fingerprint: 1, resume_token, ..Default::default() };
        let mut again = Session::open(&two, hello).await;
        again.set = set.clone();
        let first = loop {
            match again.next().await {
                Down::Alive(_) => {}
                other => break other,
            }
        };
        assert_eq!((matches!(first, Down::Delta(_)), again.set.networks[0].endpoints.len()), (is_delta, 2), "{first:?}");
    }
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_set_of_the_same_revision_gets_a_full_one() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    let set = std::mem::take(&mut session.set);
    drop(session);
    two.sessions().attach(attach(1, "web")).await.unwrap();
    for (held, is_delta) in [(set.clone(), true), (v1::Assignments { mesh_mtu: 1, ..set.clone() }, false)] {
        let fingerprint = rcon_proto::fingerprint::fingerprint(&held);
        let mut again =
            Session::open(&two, v1::Hello { epoch: set.epoch, last_revision: set.revision, fingerprint, ..Default::default() }).await;
        again.set = held;
        let first = loop {
            match again.next().await {
                Down::Alive(_) => {}
                other => break other,
            }
        };
        assert_eq!(matches!(first, Down::Delta(_)), is_delta, "{first:?}");
    }
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_a_thousand_nodes_sessions_are_told_a_longer_heartbeat_interval() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    let mut next_interval = async || loop {
        if let Down::Alive(alive) = session.next().await {
            break alive.interval_ms;
        }
    };
    assert_eq!(next_interval().await, 1_000);

    let create = |number: u16| {
        let description = Some(v1::NodeDescription { hostname: format!("n{number}"), ..Default::default() });
        let (id, public_key_digest) = (number.to_be_bytes().repeat(8).into(), number.to_be_bytes().repeat(16).into());
        let node = v1::Node { id, public_key_digest, role: v1::Role::Worker.into(), description, ..Default::default() };
        v1::Op { op: Some(v1::op::Op::CreateNode(node)) }
    };
    host.propose(v1::Txn { id: vec![9; 16].into(), time_ms: 1, preconditions: Vec::new(), ops: (1..=999).map(create).collect() }).await;
    let longer = async { while next_interval().await != 2_000 {} };
    timeout(DEADLINE, longer).await.expect("the interval grows");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_follows_entries_that_change_no_object() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("it is ready", |set| set.node.as_ref().is_some_and(|node| node.state() == v1::NodeState::Ready)).await;
    // The leader may write something else after any one of them.
    let mut empty = Vec::new();
    let followed = async {
        for number in 1.. {
            empty.push(host.state().revision().0 + 1);
            host.propose(v1::Txn { id: vec![number; 16].into(), time_ms: 1, ..Default::default() }).await;
            if matches!(session.next().await, Down::Alive(alive) if empty.contains(&alive.applied_revision)) {
                break;
            }
        }
    };
    timeout(DEADLINE, followed).await.expect("a heartbeat has the revision of an empty transaction");
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_gets_shared_parts_and_may_confirm_later_when_the_cluster_grows() {
    let host = Host::init().await;
    with_network(&host, true).await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    session.until("the full set", |set| set.node.is_some()).await;
    let create = |number: u16| {
        let description = Some(v1::NodeDescription { hostname: format!("n{number}"), ..Default::default() });
        let (id, public_key_digest) = (number.to_be_bytes().repeat(8).into(), number.to_be_bytes().repeat(16).into());
        let node = v1::Node { id, public_key_digest, role: v1::Role::Worker.into(), description, ..Default::default() };
        v1::Op { op: Some(v1::op::Op::CreateNode(node)) }
    };
    host.propose(v1::Txn { id: vec![9; 16].into(), time_ms: 1, preconditions: Vec::new(), ops: (1..=300).map(create).collect() }).await;

    let mut attached = 0;
    let shared = async {
        loop {
            match session.next().await {
                Down::Alive(_) => {
                    attached += 1;
                    two.sessions().attach(attach(attached, &format!("web{attached}"))).await.unwrap();
                }
                Down::Delta(delta) if !delta.parts.is_empty() && delta.confirm_with_heartbeat => break,
                down => assert!(matches!(down, Down::Delta(_)), "{down:?}"),
            }
        }
    };
    timeout(DEADLINE, shared).await.expect("a delta has parts");
    session.until("all endpoints", |set| set.networks[0].endpoints.len() == usize::from(attached)).await;
    host.control().remove_node(v1::RemoveNodeRequest { node: "h2".to_owned(), force: true }).await.unwrap();
    timeout(DEADLINE, async { while !matches!(session.next().await, Down::Removed(_)) {} }).await.expect("it is told of its removal");
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tasks_that_a_reboot_has_ended_are_stored_before_their_node_is_ready() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let mut session = Session::open(&two, v1::Hello::default()).await;
    let container = Some(v1::CreateContainerRequest { image: "nginx".to_owned(), ..Default::default() });
    let task = Some(v1::TaskSpec { container, ..Default::default() });
    let spec = v1::ServiceSpec { name: "web".to_owned(), mode: v1::ServiceMode::Global.into(), task, ..Default::default() };
    host.services().create(v1::CreateServiceRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
    session.until("a task", |set| !set.tasks.is_empty()).await;
    let task_id = session.set.tasks[0].id.clone();
    let id = rcon_types::TaskId::from_slice(&task_id).unwrap();
    let reports = |state: v1::TaskState| {
        let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
        vec![v1::TaskReport { task_id: task_id.clone(), status, ..Default::default() }]
    };
    session.up.send(up(Up::Tasks(v1::TaskReports { reports: reports(v1::TaskState::Running) }))).await.unwrap();
    session.until("it serves", |set| set.tasks[0].is_serving()).await;
    drop(session);
    host.until("h2 is down", |_| state_of(&host, two.node_id()) == NodeState::Down).await;
    assert!(host.state().task(id).unwrap().is_serving());

    let mut session = Session::open(&two, v1::Hello { ended_tasks: reports(v1::TaskState::Failed), ..Default::default() }).await;
    session.until("the first set", |set| set.node.is_some()).await;
    assert!(!session.set.tasks.iter().any(v1::Task::is_serving), "the session began before the report was stored");
    host.until("h2 is ready", |_| state_of(&host, two.node_id()) == NodeState::Ready).await;
    assert_eq!(host.state().task(id).unwrap().state(), v1::TaskState::Failed);
    host.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_the_previous_format_gets_a_session_and_an_older_one_does_not() {
    let host = Host::init().await;
    let two = host.join("h2", &host.worker_token).await.unwrap();
    let described = |feature_level| v1::NodeDescription { feature_level, ..description("h2", &host.address) };
    let hello = |feature_level| v1::Hello { description: Some(described(feature_level)), ..Default::default() };

    let mut refused = Session::open(&two, hello(PREVIOUS - 1)).await;
    let status = timeout(DEADLINE, refused.down.message()).await.unwrap().unwrap_err();
    let expected = rcon_state::migrate::check_session(&described(PREVIOUS - 1)).unwrap_err();
    assert_eq!(rcon_rpc::status_to_failure(status).message, expected.message);
    assert_ne!(state_of(&host, two.node_id()), NodeState::Ready);

    let mut session = Session::open(&two, hello(PREVIOUS)).await;
    let is_stored = |node: &v1::Node| node.description == Some(described(PREVIOUS)) && node.state() == v1::NodeState::Ready;
    session.until("it is ready, with its description", |set| set.node.as_ref().is_some_and(is_stored)).await;
    host.shutdown().await;
}
