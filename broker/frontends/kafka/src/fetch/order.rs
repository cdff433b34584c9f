//! Decides in which order a Fetch reads its partitions.
//!
//! A request that has reserved memory leaves out its other partitions. Clients reorder their requests in different ways, or not at all.
//! So from then on the connection goes round the partitions in the order of their keys, until a response leaves out none.
//!
//! A request may lack the partition that is due, because its consumer has paused that. The partition then stays due, and the request
//! begins with a random one.

/// What a response has for one partition.
#[derive(Clone, Copy)]
pub(super) struct Outcome<K> {
    /// `None` if the partition was refused.
    pub(super) key: Option<K>,
    /// It has records for the consumer, and the response has none of them.
    pub(super) is_left_out: bool,
    pub(super) has_reserved: bool,
}

/// The indices of the `keys` in the order of reading. Without a partition that is `due`, that is the order of the request.
pub(super) fn indices<K: Copy + Ord>(keys: &[Option<K>], due: Option<K>, random: u32) -> Vec<usize> {
    let mut indices = Vec::from_iter(0..keys.len());
    if due.is_none() || keys.is_empty() {
        return indices;
    }
    if keys.contains(&due) {
        indices.sort_by_key(|index| (keys[*index] < due, keys[*index]));
    } else {
        indices.rotate_left(random as usize % keys.len());
    }
    indices
}

/// The partition that the next request reads first. The `outcomes` are in the order of reading.
pub(super) fn next_due<K: Copy + Eq>(
    mut outcomes: impl Iterator<Item = Outcome<K>> + Clone,
    due: Option<K>,
) -> Option<K> {
    if due.is_none() && !outcomes.clone().any(|outcome| outcome.has_reserved) {
        return None;
    }
    if due.is_some() && outcomes.clone().all(|outcome| outcome.key != due) {
        return due;
    }
    outcomes.find(|outcome| outcome.is_left_out)?.key
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes a request after the response has served a partition.
    type Reorder = fn(&mut [Option<usize>], usize);

    #[test]
    fn each_partition_gets_its_turn_however_the_client_orders_them() {
        let clients: [Reorder; 5] = [
            |_, _| {},
            |keys, _| keys.rotate_left(1),
            |keys, _| keys.rotate_right(1),
            |keys, served| keys.sort_by_key(|key| *key == Some(served)),
            |keys, served| keys.swap(0, (served * 7 + 3) % keys.len()),
        ];
        for (client, reorder) in clients.into_iter().enumerate() {
            for count in 1..8 {
                let mut keys = Vec::from_iter((0..count).rev().map(Some));
                let mut due = None;
                let mut served = Vec::new();
                for request in 0..=3 * count {
                    let order = indices(&keys, due, 0);
                    // One batch fills a response, and only some batches need a reservation.
                    let outcomes = order.iter().map(|index| Outcome {
                        key: keys[*index],
                        is_left_out: *index != order[0],
                        has_reserved: *index == order[0] && request % 3 == 0,
                    });
                    due = next_due(outcomes, due);
                    let first = keys[order[0]].unwrap();
                    served.push(first);
                    reorder(&mut keys, first);
                }
                for turns in served[1..].windows(count) {
                    assert!((0..count).all(|key| turns.contains(&key)), "{client}: {served:?}");
                }
            }
        }
    }

    #[test]
    fn partitions_that_are_not_in_each_request_get_their_turn() {
        for other in [&[2, 3, 0, 1][..], &[2, 3]] {
            let mut due = None;
            let mut served = Vec::new();
            for round in 0..8 {
                for request in [&[0, 1], other] {
                    let keys = Vec::from_iter(request.iter().copied().map(Some));
                    let order = indices(&keys, due, round);
                    let outcomes = order.iter().map(|index| Outcome {
                        key: keys[*index],
                        is_left_out: *index != order[0],
                        has_reserved: *index == order[0],
                    });
                    due = next_due(outcomes, due);
                    served.push(request[order[0]]);
                }
            }
            assert!((0..4).all(|key| served.contains(&key)), "{served:?}");
        }
    }

    #[test]
    fn the_order_of_the_request_holds_unless_a_reservation_has_left_out_a_partition() {
        assert_eq!(indices(&[Some(2), None, Some(1)], None, 1), [0, 1, 2]);
        for (is_left_out, has_reserved, due) in [(true, false, None), (false, true, Some(1))] {
            let outcome = Outcome {
                key: Some(1),
                is_left_out,
                has_reserved,
            };
            assert_eq!(next_due([outcome].into_iter(), due), None);
        }
    }
}
