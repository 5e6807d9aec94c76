//! The readers announce memory before they allocate it, so that a daemon can refuse a file instead of aborting.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use collective_import::{Import, InventoryProblem};
use collective_types::memory::{Allowance, Shortage};

/// How often a document repeats its item. Just past a power of two, lists have the most spare capacity.
const ITEMS: usize = 1_100;
/// What a reader may allocate without an announcement. The daemon's margin is much larger.
const MARGIN_BYTES: usize = 48 << 10;

thread_local! {
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
    static SPENT: Cell<usize> = const { Cell::new(0) };
    /// The lowest limit under which all announcements so far would have been granted.
    static GRANTED: Cell<usize> = const { Cell::new(0) };
    /// By how much the allocations have exceeded that.
    static EXCESS: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the size of glibc's block for an allocation.
fn block_size(bytes: usize) -> usize {
    (bytes + 8).next_multiple_of(16).max(32)
}

fn count(freed: usize, allocated: usize) {
    ALLOCATED.set(ALLOCATED.get().saturating_sub(freed) + allocated);
    PEAK.set(PEAK.get().max(ALLOCATED.get()));
    EXCESS.set(EXCESS.get().max(ALLOCATED.get().saturating_sub(GRANTED.get())));
}

// SAFETY: each call goes to the system's allocator unchanged, and the counters do not allocate.
#[expect(unsafe_code, reason = "an allocator cannot be implemented without it")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, block_size(layout.size()));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(block_size(layout.size()), 0);
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(block_size(layout.size()), block_size(size));
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// Decides like the daemon, which sets a quarter of the earlier announcements aside for lists that grow.
fn spend(bytes: usize, limit: usize) -> Result<(), Shortage> {
    let needed = ALLOCATED.get() + SPENT.get() / 4 + bytes;
    if needed > limit {
        return Err(Shortage(String::new()));
    }
    SPENT.set(SPENT.get() + bytes);
    GRANTED.set(GRANTED.get().max(needed));
    Ok(())
}

/// Repeats the part between the two `|`. In it, `#` is the number of the repetition. `LONG` is a word of 500 letters.
fn expand(pattern: &str) -> String {
    let pattern = pattern.replace("LONG", &"x".repeat(500));
    let [head, item, tail] = pattern.split('|').collect::<Vec<_>>()[..] else { panic!("not three parts: {pattern}") };
    let items: String = (0..ITEMS).map(|number| item.replace('#', &number.to_string())).collect();
    [head, &items, tail].concat()
}

/// Reads a document under a limit, and returns the number of its nodes.
fn read(pattern: &str, limit: usize) -> Result<usize, InventoryProblem> {
    let import = Import { reading: Box::default(), document: expand(pattern), dry_run: true };
    let allowance = Allowance::new(move |bytes| spend(bytes, limit));
    for counter in [&ALLOCATED, &PEAK, &SPENT, &GRANTED, &EXCESS] {
        counter.set(0);
    }
    let inventory = collective_inventory::read_within(&import, &allowance).map_err(|error| error.problem)?;
    Ok(inventory.nodes.len())
}

/// Checks that a document is read whole if its announcements are granted, and is refused within any lower limit.
#[track_caller]
fn check(nodes: usize, pattern: &str) {
    assert_eq!(read(pattern, usize::MAX).expect("an inventory"), nodes);
    assert!(EXCESS.get() <= MARGIN_BYTES, "{} bytes were not announced", EXCESS.get());

    let needed = GRANTED.get();
    for limit in [needed / 4, needed / 2, needed * 9 / 10] {
        let result = read(pattern, limit);
        assert!(matches!(result, Err(InventoryProblem::Memory(_))), "{result:?} within {limit} bytes");
        assert!(PEAK.get() <= limit + MARGIN_BYTES, "{} bytes were allocated within {limit}", PEAK.get());
    }
}

#[test]
fn long_lists_are_announced() {
    check(1, r#"[{"name":"n1","ip":"10.0.0.1","a":[|0,|0]}]"#);
    check(1, r#"{"_meta":{"hostvars":{"n1":{"a":[|[0,0,0,0,0,0,0,0],|0]}}}}"#);
    check(1, "[|[0,0,0,0,0,0,0,0],|[]]");
    check(1, "- name: n1\n  ip: 10.0.0.1\n  a: [|a,|a]");
    check(ITEMS, "|10.0.0.1 n#\n|");
    check(ITEMS, "|10.0.0.1 n# a# b#\n10.1.0.1 n#-ib0 c#\n|");
    check(ITEMS, "collective: 1\nnodes:\n|  n#: {id.serial: a, location.u: b}\n|");
}

#[test]
fn different_names_are_announced() {
    check(1, r#"[{"name":"n1","ip":"10.0.0.1"|,"k#":0|}]"#);
    check(1, r#"{"_meta":{"hostvars":{"n1":{|"k#":0,|"z":0}}}}"#);
    check(1, r#"{"nodegroups":{},"nodes":{"n1":{|"custom.k#":{"value":"a"},|"z":0}}}"#);
    check(1, "- name: n1\n  ip: 10.0.0.1\n|  k#: a\n|");
    check(1, "nodeprofiles: {}\nnodes:\n  n1:\n    tags:\n|      k#: a\n|");
    check(1, "collective: 1\nnodes:\n  n1:\n|    custom.k#: a\n|");
    check(1, "node|,k#|\nn1");
    check(1, "[web]\nn1| k#=1|");
    check(1, "n1:\n    objtype=node\n|    k#=a\n|");
}

#[test]
fn deep_and_long_paths_are_announced() {
    check(1, r#"[{"name":"n1","ip":"10.0.0.1"|,"k#":{"a":{"b":{"c":{"d":0}}}}|}]"#);
    check(1, r#"[{"name":"n1","ip":"10.0.0.1","LONG":{"id":1,"name":"a"|,"k#":0|}}]"#);
    check(1, r#"{"LONG":{|"k#":{},|"nodes":[{"name":"n1"}]}}"#);
    check(1, r#"{"_meta":{"hostvars":{"n1":{"LONG":{|"password#":"abcdefg",|"z":0}}}}}"#);
    check(1, "- name: n1\n  ip: 10.0.0.1\n  a: {b: {c: {d: {e: {|k#,|z}}}}}");
}

#[test]
fn the_copies_of_aliases_and_defaults_are_announced() {
    check(1, "- name: n1\n  ip: 10.0.0.1\n  a: &a \"LONG\\t\"\n  b: [|*a,|a]");
    check(1, "- &a {name: n1, ip: 10.0.0.1, a: 1, b: 1, c: 1, d: 1, e: 1, f: 1, g: 1, h: 1}\n|- *a\n|");
    check(ITEMS, "NodeName=DEFAULT Features=LONG\n|NodeName=n#\n|");
    check(
        ITEMS,
        "nodeprofiles:\n  p: {kernel: {args: [LONG]}}\nnodes:\n|  n#: {profiles: [p], kernel: {args: [a]}}\n|",
    );
}

#[test]
fn the_values_of_a_range_are_announced() {
    check(20, "n[1-20] web|,k#=1|");
    check(20, "[web]\nn[1:20]| k#=1|");
    check(20, "all:\n  hosts:\n    n[1:20]:\n|      k#: a\n|");
    check(20, "NodeName=n[1-20]| K#=1|");
    check(20, "n[1-20]:\n    objtype=node\n|    k#=a\n|");
}

#[test]
fn groups_and_their_members_are_announced() {
    check(1, r#"{|"g#":{"hosts":["n1"]},|"_meta":{}}"#);
    check(0, r#"{|"g#":{"children":["a#","b#","c#","d#","e#","f#"]},|"_meta":{}}"#);
    check(40, "|g#: n[1-40]\n|");
}

#[test]
fn ordinary_files_are_not_refused_with_three_times_the_memory_that_they_take() {
    for pattern in [
        "node,a,b,c,d,e,f,g,h\n|n#,1,2,3,4,5,6,7,8\n|",
        r#"[|{"name":"n#","ip":"10.0.0.1","a":1,"b":2,"c":3,"d":{"e":4,"f":5}},|{}]"#,
        "all:\n  hosts:\n|    n#:\n      a: 1\n      b: 2\n|",
        "[web]\n|n# a=1 b=2\n|",
        "NodeName=DEFAULT CPUs=64\n|NodeName=n# RealMemory=1024\n|",
    ] {
        read(pattern, usize::MAX).expect(pattern);
        assert_eq!(read(pattern, 3 * PEAK.get()).expect(pattern), ITEMS);
    }
}
