use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);
const LARGE: usize = 64 << 10;

/// One flow that gets an item and loses one each millisecond, after `delay` of them; gives the times of the signals.
fn signals(delay: u32, milliseconds: u32) -> Vec<u32> {
    let mut queue = FlowQueue::new(1000);
    let is_signalled = |time: &u32| {
        queue.enqueue(7, (), 1000, MILLISECOND * *time).unwrap();
        *time >= delay && queue.dequeue(MILLISECOND * *time).unwrap().is_congested
    };
    (0..milliseconds).filter(is_signalled).collect()
}

#[test]
fn a_standing_queue_is_signalled_after_an_interval_and_then_ever_more_often() {
    assert!(signals(4, 5000).is_empty());
    // 100 ms divided by the square roots of 1, 2, 3 and 4.
    assert_eq!(signals(10, 400), [110, 210, 281, 339, 389]);
}

#[test]
fn a_flow_with_one_item_at_a_time_is_never_signalled() {
    let mut queue = FlowQueue::new(1);
    for second in 0..10 {
        queue.enqueue(1, (), LARGE, Duration::from_secs(second)).unwrap();
        assert!(!queue.dequeue(Duration::from_secs(second + 1)).unwrap().is_congested);
    }
}

#[test]
fn signals_stop_below_the_target_and_soon_afterwards_resume_at_their_rate() {
    let mut codel = Codel::default();
    let mut run = |times: std::ops::Range<u32>, delay| times.filter(|time| codel.signals(delay, false, MILLISECOND * *time)).count();
    let first = run(0..1000, 2 * TARGET);
    assert_eq!(run(1000..1100, TARGET / 2), 0);
    assert!(run(1100..2100, 2 * TARGET) > 2 * first);
    assert_eq!(run(2100..5000, TARGET / 2), 0);
    assert_eq!(run(5000..6000, 2 * TARGET), first);
}

proptest! {
    #[test]
    fn every_item_leaves_once_and_in_the_order_of_its_flow(steps in prop::collection::vec(prop::option::of((0_usize..5, 0..LARGE)), 0..300)) {
        let (mut queue, mut model) = (FlowQueue::new(16), BTreeMap::<usize, VecDeque<usize>>::new());
        for (number, step) in steps.into_iter().chain([None; 16]).enumerate() {
            let (now, waiting) = (MILLISECOND * 10 * number as u32, model.values().map(VecDeque::len).sum::<usize>());
            prop_assert_eq!(queue.is_empty(), waiting == 0);
            if let Some((flow, bytes)) = step {
                // Two of the flows share a queue.
                let is_taken = queue.enqueue(flow * FLOWS / 4, (flow, number), bytes, now).is_ok();
                prop_assert_eq!(is_taken, waiting < 16);
                model.entry(flow).or_default().extend(is_taken.then_some(number));
            } else if let Some(Dequeued { item: (flow, number), .. }) = queue.dequeue(now) {
                prop_assert_eq!(model.entry(flow).or_default().pop_front(), Some(number));
            } else {
                prop_assert_eq!(waiting, 0);
            }
        }
        prop_assert!(queue.is_empty() && queue.nodes.len() <= 16);
    }

    #[test]
    fn a_new_flow_passes_all_bulk_flows(sizes in prop::collection::vec(QUANTUM as usize..LARGE, 1..8), sent in 8_usize..40) {
        let mut queue = FlowQueue::new(1000);
        for (flow, bytes) in sizes.iter().enumerate().cycle().take(50 * sizes.len()) {
            queue.enqueue(flow, flow, *bytes, Duration::ZERO).unwrap();
        }
        (0..sent).for_each(|_| _ = queue.dequeue(Duration::ZERO));
        queue.enqueue(99, 99, 100, Duration::ZERO).unwrap();
        prop_assert_eq!(queue.dequeue(Duration::ZERO).unwrap().item, 99);
    }

    #[test]
    fn busy_flows_get_equal_bytes_whatever_the_size_of_their_items(sizes in prop::collection::vec(500..LARGE, 2..6)) {
        let (mut queue, mut sent) = (FlowQueue::new(100), vec![0; sizes.len()]);
        for (flow, bytes) in sizes.iter().enumerate() {
            (0..=flow).for_each(|_| queue.enqueue(flow, flow, *bytes, Duration::ZERO).unwrap());
        }
        for _ in 0..2000 {
            let flow = queue.dequeue(Duration::ZERO).unwrap().item;
            sent[flow] += sizes[flow];
            queue.enqueue(flow, flow, sizes[flow], Duration::ZERO).unwrap();
        }
        let spread = sent.iter().max().unwrap() - sent.iter().min().unwrap();
        prop_assert!(spread <= sizes.iter().max().unwrap() + 2 * QUANTUM as usize, "{sent:?}");
    }

    #[test]
    fn frames_in_the_arena_keep_their_bytes(steps in prop::collection::vec((prop::bool::weighted(0.6), 0_usize..=500), 0..500)) {
        let (mut arena, mut stored) = (Arena::new(6000, 500, 24), Vec::new());
        for (number, (stores, size)) in steps.into_iter().enumerate() {
            if stores {
                let had_much_room = arena.has_much_room();
                let slot = arena.store(|room| {
                    room.fill(number as u8);
                    Ok::<_, ()>(size)
                });
                prop_assert!(slot != Ok(None) || !had_much_room);
                stored.extend(slot.unwrap().map(|slot| (slot, vec![number as u8; size])));
            } else if !stored.is_empty() {
                let (slot, bytes) = stored.remove(size % stored.len().min(4));
                prop_assert_eq!(&*arena.frame(slot), &bytes[..]);
                arena.release(slot);
            }
        }
        stored.into_iter().for_each(|(slot, _)| arena.release(slot));
        prop_assert!(arena.has_much_room());
    }
}
