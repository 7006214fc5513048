//! Runs a small sample of the simulator's seeds, and proves that its checkers find mistakes.

use baton_sim::{Plan, Planted, Size, Stats, run};

/// Effects of power cuts on disks and on slices that are being stored.
const TORN: [&str; 8] = [
    "torn log write",
    "torn log write in the middle",
    "unsynced slice lost",
    "unsynced slice torn",
    "unsynced slice there",
    "slice stored by one",
    "slice stored by too few",
    "node died while it stored a slice",
];

/// Runs plans that must pass. Returns the sum of their statistics.
fn passes(plans: impl IntoIterator<Item = Plan>) -> Stats {
    let mut total = Stats::default();
    for verdict in plans.into_iter().map(run) {
        assert!(verdict.failure.is_none(), "seed {}: {:?}", verdict.seed, verdict.failure);
        assert!(verdict.stats.operations > 0, "seed {} did nothing", verdict.seed);
        total.add(&verdict.stats);
    }
    total
}

fn assert_has(total: &Stats, kinds: &[&str]) {
    for kind in kinds {
        assert!(total.faults.get(kind) > Some(&0), "no {kind} in the sample: {:?}", total.faults);
    }
}

#[test]
fn seeds_pass() {
    // In seed 318, a node fetches the state of an idle cluster.
    assert_has(&passes((1..=60).chain([318]).map(|seed| Plan::new(seed, Size::Small))), &TORN);
}

/// Each slice has replicas on three of five nodes. Rules that are set and removed all the time decide which ones, and
/// so do the services that nodes offer after a restart.
#[test]
fn rules_and_services_decide_where_slices_are_stored_and_cost_no_replicas() {
    let total = passes((1..=12).map(|seed| Plan { nodes: 5, ..Plan::new(seed, Size::Small) }));
    let kinds =
        ["rule set", "rule removed", "slice taken over", "node keeps files no longer", "node keeps files again"];
    assert_has(&total, &kinds);
}

#[test]
fn no_change_by_a_removed_guest_lands_after_its_removal() {
    let plan = |seed| Plan { guests: true, ..Plan::new(seed, Size::Small) };
    // In seed 106, the first mount is removed just before the last reading.
    let total = passes((1..=12).chain([106]).map(plan));
    assert!(total.faults["guest removed"] >= 12 && total.faults["guest refused"] > 0, "{:?}", total.faults);
    let seen = (1..=12).find_map(|seed| run(Plan { planted: Some(Planted::GuestUnnamed), ..plan(seed) }).failure);
    assert!(seen.as_ref().is_some_and(|seen| seen.what.contains("removed has made a change")), "{seen:?}");
}

#[test]
fn mounts_that_work_ahead_lose_nothing_that_was_synced_or_seen() {
    // In seed 5,988, the release of a lock is lost.
    // In 8,590, a recall comes late. In 20,825, a damaged slice lies among so many that the scrub takes minutes.
    // In 48,709, a kernel drops the answer about a file's size. In 49,679, a mount is fenced during the last reading.
    // In 15,068, a notice overtakes the attributes for a read. In 29,325, a fence overtakes the reply to a create.
    // In 15,840, a fence overtakes the answer to an open. In 21,122, a fenced mount uses a file that is being freed.
    // In 24,664, a notice overtakes the reply to a truncation. In 23,713, a `chown` overtakes that to an open.
    // In 7,078, a late change finds another mount's file in a revoked directory. In 42,489, a `chown` overtakes a lookup.
    let found = [5_988, 7_078, 8_590, 15_068, 15_840, 20_825, 21_122, 23_713, 24_664, 29_325, 42_489, 48_709, 49_679];
    let plan = |seed| Plan { guests: (17..=20).contains(&seed), ..Plan::new(seed, Size::Small).working_ahead() };
    let kinds = [
        "change made ahead",
        "joint writes",
        "delegations recalled",
        "copies handed over",
        "delegations revoked",
        "change lost with a session",
        "large directory asked for",
        "further ranges asked for",
        "files lent without their directory",
    ];
    assert_has(&passes((1..=20).chain(found).map(plan)), &kinds);
}

/// The seeds that have these events change with the core, so the test looks for them.
#[test]
fn seeds_with_rare_events_pass() {
    let mut missing = vec!["change after its revocation", "command gave way at a follower"];
    for seed in 21..=400 {
        let stats = passes([Plan::new(seed, Size::Small).working_ahead()]);
        missing.retain(|kind| !stats.faults.contains_key(kind));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}

#[test]
fn a_copy_has_the_bytes_that_its_source_had_during_the_call() {
    let plan = |seed| Plan::new(seed, Size::Small).working_ahead().copying();
    assert_has(&passes((1..=12).map(plan)), &["file copied ahead"]);
    assert!(
        (1..=100).any(|seed| run(Plan { planted: Some(Planted::WriteOvertakesCopy), ..plan(seed) }).failure.is_some())
    );
}

#[test]
fn calls_that_time_out_leave_no_old_copies_and_no_locks() {
    let plans = (1..=12).map(|seed| Plan { soft: true, ..Plan::new(seed, Size::Small) });
    let plans = plans.map(|plan| if plan.seed % 2 == 0 { plan.working_ahead() } else { plan });
    // In seed 7,095, a holder writes to a page that its kernel is reading without a copy.
    let found = Plan { soft: true, guests: true, ..Plan::new(7_095, Size::Small) }.working_ahead();
    assert_has(&passes(plans.chain([found])), &["call timed out"]);
}

#[test]
fn each_call_gets_its_turn_beside_near_and_far_rivals() {
    // In seed 478, a name keeps changing while a command takes its tokens. In 638, a holder keeps truncating its file.
    // In 693, a follower admits the return of many directories. In 1,118, four mounts replace one name in turn.
    let plans =
        (1..=12).chain([478, 638, 693, 1_118]).map(|seed| Plan::new(seed, Size::Small).working_ahead().with_rivals());
    assert_has(&passes(plans), &["delegations recalled"]);
}

#[test]
fn a_dead_mounts_session_ends_although_each_leader_dies_within_a_lease() {
    let plans = (1..=4).map(|seed| Plan::new(seed, Size::Small).working_ahead().with_elections());
    assert_has(&passes(plans), &["kill mount", "kill leader"]);
}

#[test]
fn a_kernel_uses_no_name_that_another_mount_has_removed_after_a_rest() {
    let plans = (1..=8).map(|seed| Plan { rests: true, ..Plan::new(seed, Size::Small).working_ahead() });
    assert_has(&passes(plans), &["rest after a new name", "new name that is kept longer"]);
}

#[test]
fn each_mistake_in_working_ahead_is_seen() {
    for planted in Planted::AHEAD {
        let plan = |seed| Plan { planted: Some(planted), ..Plan::new(seed, Size::Small).working_ahead() };
        // The search for a rare mistake begins at the seed that showed it last, which saves minutes.
        let first = match planted {
            Planted::LongDelegationLease => 93,
            Planted::LossUnreported => 76,
            _ => 1,
        };
        let mut seeds = (first..=1_000).chain(1..first);
        assert!(seeds.any(|seed| run(plan(seed)).failure.is_some()), "{planted:?} was not seen");
    }
}

#[test]
fn a_large_seed_passes() {
    passes([Plan::new(3, Size::Large)]);
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in [2, 8, 11] {
        let (one, two) = (run(Plan::new(seed, Size::Small)), run(Plan::new(seed, Size::Small)));
        assert_eq!(one.trace_hash, two.trace_hash, "seed {seed} took two ways");
        assert_eq!(one.stats.events, two.stats.events);
    }
    let (one, other) = (run(Plan::new(2, Size::Small)), run(Plan::new(3, Size::Small)));
    assert_ne!(one.trace_hash, other.trace_hash);
}

/// Checks that the mistake is found within this many seeds.
fn is_seen(planted: Planted, seeds: u64) {
    let seen =
        (1..=seeds).find_map(|seed| run(Plan { planted: Some(planted), ..Plan::new(seed, Size::Small) }).failure);
    assert!(seen.is_some(), "{planted:?} was not seen within {seeds} seeds");
}

#[test]
fn a_log_that_is_said_to_be_on_disk_too_early_is_seen() {
    is_seen(Planted::EarlyPersisted, 60);
}

#[test]
fn a_reader_without_a_lease_is_seen() {
    is_seen(Planted::StaleReader, 20);
}

#[test]
fn a_slice_that_is_acknowledged_and_not_stored_is_seen() {
    is_seen(Planted::SliceNotStored, 20);
}

#[test]
fn a_slice_that_is_acknowledged_before_it_is_synced_is_seen() {
    is_seen(Planted::SliceUnsynced, 400);
}

#[test]
fn a_command_applied_twice_is_seen() {
    is_seen(Planted::CommandTwice, 20);
}

#[test]
fn a_change_that_one_node_lost_is_seen() {
    is_seen(Planted::LostChange, 20);
}

#[test]
fn an_open_file_that_a_mount_forgot_is_seen() {
    is_seen(Planted::ForgottenOpen, 20);
}

#[test]
fn a_lock_that_is_held_before_its_turn_is_seen() {
    is_seen(Planted::LockBeforeItsTurn, 20);
}

#[test]
fn an_flock_that_is_taken_for_an_fcntl_lock_is_seen() {
    is_seen(Planted::LockKindMistaken, 20);
}

#[test]
fn copies_that_are_kept_though_given_back_are_seen() {
    is_seen(Planted::RecallUnheeded, 20);
}

#[test]
fn a_kernel_that_keeps_what_it_should_forget_is_seen() {
    is_seen(Planted::KernelKeeps, 30);
}

#[test]
fn a_recall_that_is_answered_before_it_is_done_is_seen() {
    is_seen(Planted::EarlyForgot, 60);
}

#[test]
fn a_notice_that_overtakes_an_answer_is_seen() {
    is_seen(Planted::ThreadsMixedUp, 400);
}

#[test]
fn a_recall_that_misses_a_copy_of_a_listed_file_is_seen() {
    for planted in [Planted::ListedNameUnrecalled, Planted::ListedRightsUnrecalled, Planted::ListedFileUnrecalled] {
        is_seen(planted, 1_000);
    }
}

#[test]
fn a_kernel_that_keeps_too_much_of_a_listing_is_seen() {
    for planted in
        [Planted::ListedNamesKept, Planted::ListedAttributesKept, Planted::ListingUncovered, Planted::DenialUncovered]
    {
        is_seen(planted, 1_000);
    }
}

#[test]
fn a_kernel_keeps_listed_directories_only_until_they_change() {
    let plan = |seed| Plan { walks: true, ..Plan::new(seed, Size::Small) };
    passes((1..=6).flat_map(|seed| [plan(seed), plan(seed).working_ahead()]));
    let planted = Some(Planted::ListedDirectoriesKept);
    assert!((1..=50).any(|seed| run(Plan { planted, ..plan(seed) }).failure.is_some()));
}

#[test]
fn writes_through_mappings_end_and_leave_no_old_pages() {
    let plan = |seed| Plan::new(seed, Size::Small).mapping();
    passes((1..=6).flat_map(|seed| [plan(seed), plan(seed).working_ahead()]));
    assert!(
        (1..=100).any(|seed| run(Plan { planted: Some(Planted::MappedPagesKept), ..plan(seed) }).failure.is_some())
    );
}

#[test]
fn a_mapped_page_that_undoes_a_truncation_is_seen() {
    // This build writes whole pages.
    let plan = |seed| Plan { oldest_build: 32, ..Plan::new(seed, Size::Small).mapping() };
    assert!(
        (1..=100).any(|seed| run(plan(seed)).failure.is_some_and(|why| format!("{why:?}").contains("the content of")))
    );
}

#[test]
fn any_node_may_take_a_new_slice_and_two_may_take_the_same() {
    let plan = |seed| Plan { detours: true, ..Plan::new(seed, Size::Small) };
    assert_has(&passes((1..=4).flat_map(|seed| [plan(seed), plan(seed).working_ahead()])), &["slice sent twice"]);
}

#[test]
fn pages_that_a_kernel_keeps_though_told_to_forget_them_are_seen() {
    is_seen(Planted::PagesKept, 20);
}

#[test]
fn pages_that_outlive_a_lease_are_seen() {
    is_seen(Planted::PagesOutliveLease, 200);
}

#[test]
fn facts_that_arrive_after_later_messages_are_seen() {
    is_seen(Planted::LateFacts, 20);
}

#[test]
fn a_lease_that_is_too_long_is_seen() {
    is_seen(Planted::LongLease, 200);
}

#[test]
fn a_lease_from_a_node_that_does_not_lead_is_seen() {
    is_seen(Planted::LeaseOfAnybody, 120);
}

#[test]
fn a_nodes_lease_that_is_too_long_is_seen() {
    is_seen(Planted::LongNodeLease, 200);
}

#[test]
fn lost_messages_about_tokens_are_seen() {
    is_seen(Planted::TokensSwallowed, 100);
}

#[test]
fn a_damaged_slice_that_is_served_is_seen() {
    is_seen(Planted::DamageServed, 60);
}

#[test]
fn small_writes_that_changed_while_they_were_merged_are_seen() {
    is_seen(Planted::MergedUnseen, 400);
}

#[test]
fn a_merged_slice_that_is_dropped_too_early_is_seen() {
    // About one seed in twelve shows it.
    is_seen(Planted::MergedDropped, 150);
}

#[test]
fn a_layout_that_outlives_a_change_is_seen() {
    is_seen(Planted::LayoutOutlivesChange, 400);
}
