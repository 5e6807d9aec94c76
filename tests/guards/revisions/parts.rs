//! Rollbacks of the system or the overlay of an image. An overlay returns only if the rollback names it.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::transcript::{digits_of, play, play_each, play_each_after, rollback, version_of};
use super::*;

#[test]
fn a_rollback_to_another_overlay_is_refused_until_its_parts_are_named() {
    play_each_after(
        "import system2+overlay2; boot n1",
        &[
            "rollback => NeedsForce; served n1 => system2+overlay2; hint of rollback ~ --system --overlay for both",
            "rollback --system; served => overlay2 overlay2 overlay2; default => overlay2",
            "rollback --overlay; served => system2 system2 system2; default => system2",
            "rollback --system --overlay; served => original original original",
        ],
    );
    play_each(&[
        "import overlay2; rollback => NeedsForce; rollback --system => NotFound; served n1 => overlay2",
        "import system2; rollback --overlay => NotFound; rollback --system; served n1 => original",
    ]);
}

#[test]
fn the_rollback_of_a_part_skips_the_changes_of_the_other_one() {
    play_each(&[
        "import system2; boot n1,n2,n3; import system2+overlay2; sync n1; rollback --system; served n1 => overlay2",
        "import overlay2; boot n1; import system2+overlay2; boot n1; rollback --overlay; served n1 => system2",
    ]);
}

#[test]
fn a_named_version_gives_only_its_system_by_default() {
    play_each_after(
        "import system2; boot n1; import system2+overlay2",
        &[
            "rollback compute original; served n1 => overlay2",
            "rollback compute original --overlay; served n1 => system2",
            "rollback compute original --system --overlay; served n1 => original",
            "rollback compute system2 => NeedsForce; hint of rollback compute system2 ~ --overlay; \
             served n1 => system2+overlay2",
            "rollback compute system2+overlay2 --overlay => NeedsForce",
        ],
    );
}

#[test]
fn the_part_that_stays_remains_staged() {
    play_each_after(
        "stage system2+overlay2; deploy n1 compute; boot n1",
        &[
            "rollback --system; served => overlay2 original original; default => original; \
             deploy n2 compute; served n2 => overlay2",
            "rollback --overlay; served => system2 original original; default => original",
            "rollback --system; rollback --overlay; served => original original original",
            "rollback compute original; served => overlay2 original original",
            "rollback compute system2+overlay2; served => system2+overlay2 system2 system2; default => system2",
            "rollback compute system2+overlay2 --overlay; served => system2+overlay2 overlay2 overlay2",
        ],
    );
}

#[test]
fn a_released_part_returns_beneath_the_staged_other_one() {
    play_each(&[
        "import system2; boot n1,n2,n3; stage system2+overlay2; deploy n1 compute; boot n1; rollback --system; \
         served => overlay2 original original; os-release compute; default => overlay2",
        "import overlay2; boot n1,n2,n3; stage system2+overlay2; deploy n1 compute; boot n1; rollback --overlay; \
         served => system2 original original; default => original",
    ]);
}

#[test]
fn a_waiting_node_gets_no_untested_part_from_the_rollback_of_the_other_one() {
    play_each_after(
        "import system2+overlay2; roll-out; served => system2+overlay2 original original",
        &[
            "rollback --system; served => overlay2 original original",
            "rollback --overlay; served => system2 original original",
        ],
    );
}

#[test]
fn a_new_rollout_holds_no_node_on_a_part_that_was_rolled_back() {
    play(&["import system2+overlay2; roll-out; boot n1; cancel-job; rollback --system; roll-out n[1-3] compute; \
         served n1 => overlay2"]);
}

#[test]
fn a_later_rollout_holds_no_node_on_a_system_that_was_rolled_back_unless_that_was_released_again() {
    play_each_after(
        "import system2; boot n1,n2,n3; rollback",
        &[
            "import system3; roll-out; served => system3 original original",
            "import overlay2; roll-out; served => overlay2 original original",
            "import system2; import system3; roll-out; served => system3 system2 system2",
        ],
    );
}

#[test]
fn only_an_image_has_both_parts() {
    play_each(&[
        "import slurm 2; rollback slurm --system => Usage; rollback slurm --overlay; served n1 => original",
        "add-profile live diskless SILENT; rollback live --overlay => Usage; rollback live --system",
    ]);
}

#[test]
fn the_hint_for_a_blocked_version_releases_all_of_it() {
    let command = format!("collective os rollback compute {} --system --overlay", version_of("22"));
    play(&[
        &format!("stage system2+overlay2; deploy n1 compute; fail-boot n1; hint of os-release compute ~ {command}"),
        "rollback compute system2+overlay2 --system --overlay; default => system2+overlay2",
    ]);
}

#[test]
fn an_overlay_beside_a_staged_system_must_say_who_gets_it() {
    play_each(&[
        "stage system2; import system2+overlay2 => NeedsForce; versions => original system2; \
         hint of import system2+overlay2 ~ --all",
        "stage system2; stage system2+overlay2; import system2+overlay2 => NeedsForce",
        "stage system2; import system2 ~ is unchanged; import slurm 2; import system3+overlay2",
        "stage overlay2; import overlay3; served n1 => overlay3",
    ]);
}

/// Returns the numbers of the system and of the overlay that n1 to n3 are assigned. n4 has the released ones.
fn assigned_parts(bench: &mut Bench) -> Vec<[u8; 2]> {
    let digits = ["n1", "n2", "n3", "n4"].map(|name| digits_of(&bench.revision(name, "assigned")).into_bytes());
    digits.iter().map(|digits| [digits[0] - b'0', digits[1] - b'0']).collect()
}

/// Stores, deploys, boots or rolls out something. A refusal does not matter.
fn change_something(bench: &mut Bench, random: &mut ChaCha8Rng, newest: &mut [u8; 2]) {
    let name = format!("n{}", 1 + random.next_u32() % 3);
    let request_kind = [ADD, STAGE, STAGE, TO_ALL][random.next_u32() as usize % 4];
    match random.next_u32() % 8 {
        part @ (0..=3) => {
            let mut next = *newest;
            next[part as usize % 2] += 1;
            if bench.send(ADMIN, request(&image(request_kind, next[0], next[1]))).is_ok() {
                *newest = next;
            }
        }
        4..=6 => {
            let _ = bench.send(ADMIN, request(&format!("deploy {name} compute")));
            bench.boot(&name, if random.next_u32().is_multiple_of(4) { MUNGE } else { "" });
        }
        _ => drop(bench.roll_out("compute")),
    }
}

#[test]
fn after_any_history_the_rollback_of_one_part_leaves_the_other_one_on_every_node() {
    let mut changes = 0;
    for seed in 0..40 {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut bench = running();
        bench.prepare(&["set n4 deployment.profile=compute"]);
        let mut newest = [1, 1];
        for _ in 0..8 {
            change_something(&mut bench, random, &mut newest);
        }

        for _ in 0..4 {
            let part = random.next_u32() as usize % 2;
            let version = newest.map(|last| (1 + random.next_u32() % u32::from(last)).to_string()).concat();
            let mut words = vec!["compute", ["--system", "--overlay"][part]];
            words.extend(random.next_u32().is_multiple_of(2).then_some(version.as_str()));
            let before = assigned_parts(&mut bench);
            let is_done = bench.send(ADMIN, rollback(&words)).is_ok();
            let after = assigned_parts(&mut bench);

            changes += usize::from(before != after);
            assert!(is_done || before == after, "seed {seed}: the refused {words:?} has changed {before:?}");
            for (old, new) in before.iter().zip(&after) {
                assert_eq!(old[1 - part], new[1 - part], "seed {seed}: {words:?} turns {before:?} into {after:?}");
                if is_done && words.len() == 3 {
                    assert_eq!(new[part], version.as_bytes()[part] - b'0', "seed {seed}: {words:?} gives {after:?}");
                }
            }
        }
    }
    assert!(changes > 20, "only {changes} rollbacks have changed a node");
}
