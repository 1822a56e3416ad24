//! A service with one replica on shared storage, under random commands and outages. The model agents never hold a task back, so only the
//! leader keeps the writers apart.

use rcon_proto::v1::Availability;

use super::random::Random;
use crate::{harness::specs::*, staying::on_shared_storage};

const EVENTS: u64 = 60;

#[test]
fn a_sole_writer_on_shared_storage_never_runs_twice() {
    let spec = |replicas, image: &str| web(replicas).volume("local").image(image).start_first();
    for seed in super::seeds(200_000) {
        println!("RCON_SEED={seed}");
        let (mut cluster, mut random) = (on_shared_storage(spec(1, "v1")), Random(seed));
        for event in 0..EVENTS {
            let node = random.pick(&[1, 2, 3]);
            match random.below(12) {
                0 | 1 => cluster.disconnect(node),
                2..5 => cluster.reconnect(node),
                5 | 6 => cluster.set_availability(node, random.pick(&[Availability::Active, Availability::Drain])),
                7 | 8 => cluster.update(spec(random.pick(&[0, 1, 1]), random.pick(&["v1", "v2", "crash"]))),
                9 => {
                    cluster.remove_service("web");
                    cluster.create(spec(1, "v1"));
                }
                10 => {
                    cluster.power_off(node);
                    cluster.confirm_off(node);
                }
                _ => cluster.skip(random.pick(&[60, 25 * 3_600])),
            }
            for _ in 0..random.pick(&[0, 1, 2, 20]) {
                cluster.run(1);
                assert!(cluster.live_containers() <= 1, "after event {event}: {:#?}", cluster.tasks());
            }
        }
        for node in 1..=3 {
            cluster.reconnect(node);
            cluster.set_availability(node, Availability::Active);
        }
        cluster.update(spec(1, "v3"));
        cluster.run(120);
        assert!(cluster.view().converged && cluster.live_containers() == 1, "{:#?}", cluster.tasks());
    }
}
