//! One user cannot take the memory of all groups.

use liftbridge_auth::Owner;

use super::*;

const SIZE: usize = 200_000;

fn small() -> GroupRules {
    GroupRules { bytes_max: SIZE, record_bytes_max: 20_000, ..rules() }
}

impl Groups {
    fn held_by(&self, user: &str) -> usize {
        usize::try_from(self.holdings.share(Some(&Owner::user(user)), 0).held).unwrap()
    }

    /// Joins as the static member `instance`, whose id is then `INSTANCE-x`. Returns the refusal, if one comes at once.
    fn join_with(&mut self, user: &str, group: &str, instance: &str, metadata_bytes: usize) -> ErrorCode {
        let mut request = join_group::Request { group_id: group.to_owned(), ..join_request("", Some(instance)) };
        request.protocols[0].metadata = vec![0; metadata_bytes].into();
        let joiner = Joiner { version: 9, unique: "x".into(), owner: Some(Owner::user(user)), ..Joiner::default() };
        self.effects.answers.clear();
        self.join(&request, &joiner, &Topics(2), 1);
        self.joined().pop().map_or(ErrorCode::NONE, |joined| joined.error_code)
    }

    fn assign(&mut self, user: &str, group: &str, bytes: usize) -> ErrorCode {
        let generation = self.get(group).unwrap().generation;
        let mut request = sync_group::Request { group_id: group.into(), ..sync_request("a-x", generation, &["a-x"]) };
        request.assignments[0].assignment = vec![0; bytes].into();
        self.sync(&request, Some(&Owner::user(user)), 2);
        let Some((_, Deferred::Sync(synced))) = self.effects.answers.pop() else { panic!("no answer") };
        synced.error_code
    }

    /// Commits the first `count` partitions in one request. Returns how many are stored.
    fn commit_many(&mut self, user: &str, group: &str, count: i32, metadata_bytes: usize) -> usize {
        let committed = Committed { metadata: "m".repeat(metadata_bytes), ..Committed::default() };
        let offsets = (0..count).map(|partition| (("t".to_owned(), partition), committed.clone())).collect();
        let owner = Owner::user(user);
        let committer = Committer { generation: -1, owner: Some(&owner), ..Committer::default() };
        self.commit(group, committer, offsets).unwrap().iter().filter(|code| **code == ErrorCode::NONE).count()
    }
}

#[test]
fn a_join_is_refused_if_its_group_would_not_fit_into_one_message() {
    let (mut groups, refused) = (Groups::new(small(), 0), ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(groups.join_with("ada", GROUP, "a", 20_000), refused);
    assert!(groups.get(GROUP).is_none() && groups.effects.refusals.len() == 1);
    assert_eq!(groups.join_with("ada", GROUP, "a", 12_000), ErrorCode::NONE);
    assert_eq!(groups.join_with("ada", GROUP, "b", 12_000), refused);
    assert_eq!(groups.join_with("ada", GROUP, "a", 20_000), refused);
    assert_eq!(groups.join_with("ada", GROUP, "a", 19_000), ErrorCode::NONE);
}

#[test]
fn members_assignments_and_offsets_end_at_the_share_also_for_the_next_coordinator() {
    type Fill = fn(&mut Groups, &str) -> bool;
    let fills: [Fill; 3] = [
        |groups, id| {
            groups.join_with("ada", id, "a", 9000) == ErrorCode::NONE && groups.assign("ada", id, 0) == ErrorCode::NONE
        },
        |groups, id| {
            groups.join_with("ada", id, "a", 0) == ErrorCode::NONE && groups.assign("ada", id, 9000) == ErrorCode::NONE
        },
        |groups, id| groups.commit_many("ada", id, 30, 0) == 30,
    ];
    for fill in fills {
        let mut groups = Groups::new(small(), 0);
        assert!((0..30).any(|number| !fill(&mut groups, &number.to_string())));
        let mut next = replayed(small(), &groups.effects.records, 0);
        for groups in [&mut groups, &mut next] {
            assert!((SIZE * 2 / 5..=SIZE / 2).contains(&groups.held_by("ada")), "{}", groups.held_by("ada"));
            assert!(!fill(groups, "more"));
            assert_eq!(groups.join_with("bob", "joined", "a", 9000), ErrorCode::NONE);
            assert_eq!(groups.commit_many("bob", "committed", 50, 0), 50);
        }
    }
}

#[test]
fn a_user_beyond_its_share_commits_its_offsets_and_gets_room_by_a_deletion() {
    let mut groups = Groups::new(small(), 0);
    let count = groups.commit_many("ada", GROUP, 1000, 0);
    assert!(count < 1000 && groups.commit_many("bob", "other", 100, 0) == 100);
    assert_eq!(groups.commit_many("ada", GROUP, 1000, 64), count);
    assert_eq!(groups.commit_many("ada", GROUP, 1000, 4096), 0, "longer metadata needs room");
    let moved = vec![offset_change("new", Some(1))];
    let refusal = groups.move_offsets(moved, Some(&Owner::user("ada")), None, |_, _| true);
    assert_eq!(refusal, Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE));
    groups.delete(GROUP).unwrap();
    assert_eq!((groups.held_by("ada"), groups.commit_many("ada", GROUP, 100, 0)), (0, 100));
}

#[test]
fn a_user_beyond_its_share_completes_a_rebalance() {
    let mut groups = Groups::new(small(), 0);
    groups.join_with("ada", GROUP, "a", 1000);
    groups.assign("ada", GROUP, 1000);
    groups.commit_many("ada", "filler", 1000, 0);
    groups.commit_many("bob", "other", 100, 0);
    let request = join_request("a-x", Some("a"));
    groups.join(&request, &Joiner { owner: Some(Owner::user("ada")), ..Joiner::default() }, &Topics(2), 3);
    assert_eq!((groups.get(GROUP).unwrap().generation, groups.assign("ada", GROUP, 1000)), (2, ErrorCode::NONE));
}

#[test]
fn what_a_user_adds_to_the_group_of_another_counts_for_itself() {
    let mut groups = Groups::new(small(), 0);
    groups.commit_many("bob", GROUP, 10, 0);
    let of_bob = groups.held_by("bob");
    groups.commit_many("ada", GROUP, 1000, 1000);
    assert!(groups.held_by("bob") <= of_bob && groups.held_by("ada") <= SIZE / 2);
}

#[test]
fn a_group_without_members_and_offsets_frees_its_memory_within_minutes() {
    let mut groups = Groups::new(small(), 0);
    groups.join_with("ada", GROUP, "a", 0);
    groups.leave(GROUP, [("a-x", None)].into_iter());
    groups.pass_time(600_000);
    assert_eq!(groups.held_by("ada"), 0);
}
