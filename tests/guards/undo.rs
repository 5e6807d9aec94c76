//! What an undo leaves as it is.

use collective_api::internal;

use super::*;

impl Bench {
    /// Serves the request `undo` as the daemon does, for the change in a response.
    pub(super) fn undo_values(&mut self, done: &Value) -> Outcome {
        let change = done["change"].as_str().expect("a label");
        let plan = request(&format!("plan-undo {}", json!({"target": {"nodes": ""}, "change": change})));
        let snapshot = self.core.view().snapshot_for(&plan, self.now).expect("quorum");
        let result = snapshot.takeback(change, None).and_then(|inventory| {
            self.send(ADMIN, Request::from(internal::ImportParsed { inventory: Box::new(inventory), dry_run: false }))
        });
        result.err().map(|refusal| refusal.code)
    }

    /// Sends a write that must succeed on behalf of any requester, and returns the JSON of its response.
    pub(super) fn write_for(&mut self, requester: Requester, line: &str) -> Value {
        self.requests += 1;
        let (id, entropy) = (RequestId(self.requests), Box::new([0; 40]));
        self.handle(Event::Request {
            id,
            request: request(line),
            requester: Some(requester),
            within_ms: 10_000,
            entropy,
        });
        while self.replies.is_empty() {
            self.wake_after(Duration::from_millis(10));
        }
        let response = self.replies.remove(0);
        assert!(!matches!(response, Response::Error(_)), "{line}: {response:?}");
        json!(response)
    }
}

#[test]
fn what_a_change_of_the_bmc_has_stored_cannot_be_undone() {
    for (command, expected) in [("attrib", OK), ("bmcnetwork", BAD_DATA), ("bmcpassword", BAD_DATA)] {
        let mut bench = Bench::with_racks();
        let done = bench.write_for(Requester::new(ADMIN, command), "set n1 bmc=10.1.0.51");
        bench.expect(ADMIN, &[("plan-undo n1", expected)]);
        assert_eq!(bench.undo_values(&done), expected, "{command}");
    }
}

#[test]
fn an_undo_passes_over_the_pinning_of_a_tpm_but_not_over_its_clearing() {
    let mut bench = Bench::with_racks();
    let earlier = bench.ask(ADMIN, "set n1 custom.a=1");
    bench.prepare(&["set n1 pubkeys.tpm=key"]);
    assert_eq!(bench.ask(ADMIN, "plan-undo n1")["undoes"], earlier["change"]);

    let cleared = bench.ask(ADMIN, "clear n1 pubkeys.tpm");
    assert_eq!(bench.ask(ADMIN, "plan-undo n1")["undoes"], cleared["change"]);

    let mut requester = Requester::new(ADMIN, "attrib");
    requester.set_undoes(cleared["change"].as_str().expect("a label"));
    bench.write_for(requester, "set n1 pubkeys.tpm=key");
    assert_eq!(bench.ask(ADMIN, "plan-undo n1")["undoes"], earlier["change"]);
}

#[test]
fn an_undo_skips_the_nodes_that_were_removed_or_defined_again_since() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n[1-4] custom.a=old"]);
    let changed = bench.ask(ADMIN, "set rack1 custom.a=new");
    let removed = bench.ask(ADMIN, "remove rack2");
    bench.prepare(&["remove n2", "define n4"]);
    assert_eq!([bench.undo_values(&changed), bench.undo_values(&removed)], [OK, OK]);
    let values = ["n1", "n2", "n3", "n4"].map(|name| bench.value(name, "custom.a"));
    assert_eq!(values, [Some("old"), None, Some("old"), None]);
}
