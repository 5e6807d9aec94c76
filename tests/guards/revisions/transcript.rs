//! Plays transcripts such as `stage system2; deploy n1 compute; served => system2 original original`.
//!
//! Each begins with [`running`]. A revision is named after the parts that are not in their first version, as in
//! `system2+overlay3`. A step is one of [`Player::step`] or [`Player::query`], or else a [`request`]. It must succeed,
//! unless it is followed by an expectation: `=>` its whole output or error code, `~` a part of it, or `!~` a text that
//! it lacks. An empty output is written as `none`.

use collective_api::answers::ProfileVersions;
use collective_api::revision::{JobWrite, VersionStatus};
use collective_api::{OsProfile, call, internal};
use collective_planner::jobs::record::JobName;

use super::*;

/// Plays one transcript, which may have several lines.
#[track_caller]
pub(super) fn play(lines: &[&str]) {
    play_each(&[&lines.join("; ")]);
}

/// Plays independent transcripts.
#[track_caller]
pub(super) fn play_each(transcripts: &[&str]) {
    play_each_after("", transcripts);
}

/// Plays independent transcripts that begin with the same steps.
#[track_caller]
pub(super) fn play_each_after(beginning: &str, transcripts: &[&str]) {
    let mut wrong = Vec::new();
    for transcript in transcripts {
        let mut player = Player { bench: running(), job: String::new(), ticket: String::new() };
        let mut steps = beginning.split_terminator("; ").chain(transcript.split("; "));
        if let Err(error) = steps.try_for_each(|step| player.check(step)) {
            wrong.push(format!("{transcript}\n    {error}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

type StoredValues = BTreeMap<(Entity, String), String>;

struct Player {
    bench: Bench,
    /// The ID of the last job.
    job: String,
    /// The ticket of the last boot that `begin-boot` has begun.
    ticket: String,
}

impl Player {
    fn check(&mut self, line: &str) -> Result<(), String> {
        self.bench.now.wall.0 += 10;
        let Some(operator) = [" => ", " ~ ", " !~ "].into_iter().find(|operator| line.contains(operator)) else {
            return self.step(line).map(drop).map_err(|refusal| format!("{line}: {refusal:?}"));
        };
        let (step, expected) = line.split_once(operator).expect("it has the operator");
        let output = self.step(step);
        let is_met = match (operator.trim(), &output) {
            ("=>", Ok(text)) => text == expected || (text.is_empty() && expected == "none"),
            ("=>", Err(refusal)) => format!("{:?}", refusal.code) == expected,
            ("~", Ok(text)) => text.contains(expected),
            ("!~", Ok(text)) => !text.contains(expected),
            _ => false,
        };
        if is_met { Ok(()) } else { Err(format!("{line}: got {output:?}")) }
    }

    fn step(&mut self, line: &str) -> Result<String, Refusal> {
        let words: Vec<_> = line.split(' ').collect();
        match words[..] {
            // Versions. Without a name, they are those of `compute`.
            [verb @ ("import" | "stage" | "upload" | "to-all"), version] => {
                return self.step(&format!("{verb} compute {version}"));
            }
            ["import", name, version] => return self.step(&publication(ADD, name, version)),
            ["stage", name, version] => return self.step(&publication(STAGE, name, version)),
            ["upload", name, version] => return self.step(&publication("stage-profile", name, version)),
            ["to-all", name, version] => return self.step(&publication(TO_ALL, name, version)),
            ["os-release", name] => {
                return self.send(ADMIN, Request::ReleaseProfile(call::ReleaseProfile { profile: name.to_owned() }));
            }
            ["rollback", ref words @ ..] => return self.send(ADMIN, rollback(words)),
            ["hint", "of", ref step @ ..] => return Ok(self.step(&step.join(" ")).expect_err("it is refused").hint),
            ["lose-version", version] => {
                let prefix = collective_db::internal_keys::PROFILE_VERSION_PREFIX;
                self.store(vec![Put::setting(format!("{prefix}compute/{}", version_of(version)), None)]);
            }
            ["overlay-reads", name, digit, group] => {
                let record = json!({"profile": name, "sha256": digit.repeat(64), "groups": [group]});
                return self.step(&format!("record-overlay-groups {record}"));
            }

            // Nodes.
            ["boot", names] => names.split(',').for_each(|name| self.bench.boot(name, "")),
            ["boot", name, "failing", ref units @ ..] => {
                self.bench.boot(name, &format!("failed units: {}.service", units.join(".service ")));
            }
            ["begin-boot", name] => self.ticket = self.bench.begin_boot(name),
            [name, "reports", ref report @ ..] => {
                return self.step(&format!("report {name} {} {}", self.ticket, report.join(" ")));
            }
            ["fail-boot", name] => {
                self.ticket = self.bench.begin_boot(name);
                return self.step(&format!("{name} reports failed panic"));
            }
            ["sync", name] => {
                let revision = self.bench.revision(name, "sync");
                return self.send(
                    ADMIN,
                    Request::RecordSync(call::RecordSync { node: node(name), revision, omitted: String::new() }),
                );
            }
            ["restore", name] => self.restore(name),

            // Jobs. `arm`, `disarm` and `fail-check` are the writes of the last job's driver.
            ["roll-out"] => self.job = self.bench.roll_out("compute"),
            ["roll-out", nodes, operation] => self.submit(json!({"nodes": nodes, "canary": 1}), operation),
            ["roll-out", nodes, operation, "with-failing-check"] => {
                self.submit(json!({"nodes": nodes, "canary": 1, "check": {"action": "probe"}}), operation);
            }
            ["roll-out", nodes, operation, "without-canary"] => {
                self.submit(json!({"nodes": nodes, "max_failures": 3}), operation);
            }
            ["plain-job", nodes, operation] => self.submit(json!({"nodes": nodes}), operation),
            ["cancel-job"] => drop(self.bench.control(&self.job, "cancel")),
            ["order", order] => return self.step(&format!("control-job {}", json!({"job": self.job, "order": order}))),
            ["continue", nodes] => {
                let nodes = Some(nodes.to_owned());
                return self.send(
                    ADMIN,
                    Request::RetryJobNodes(call::RetryJobNodes { job: self.job.clone(), nodes, skip_step: true }),
                );
            }
            ["arm", nodes] => return self.write_for_job(nodes, JobWrite::Arm),
            ["disarm", nodes] => return self.write_for_job(nodes, JobWrite::Disarm),
            ["fail-check", nodes] => return self.write_for_job(nodes, JobWrite::Reject),

            // Circumstances.
            ["accept-older-overlays"] => collective_api::Topic::OlderOverlay.accept(&mut self.bench.answers),
            ["clock", hours, "hours"] => {
                let change_ms = hours.parse::<i64>().expect("a number") * 3_600_000;
                self.bench.now.wall.0 = self.bench.now.wall.0.saturating_add_signed(change_ms);
            }
            ["as", user, ref line @ ..] => return self.send(user, request(&line.join(" "))),
            ["lose-value", name, key] => {
                self.store(vec![Put { entity: Entity::Node(node(name)), attribute: key.into(), value: None }]);
            }
            // All earlier steps have happened in release 0.6.
            ["upgrade"] => self.rewrite_as_0_6(&StoredValues::new()),
            ["on-0.6", ref step @ ..] => {
                let before = self.stored_values();
                self.step(&step.join(" "))?;
                self.rewrite_as_0_6(&before);
            }
            _ => return self.query(&words).map_or_else(|| self.send(ADMIN, request(line)), Ok),
        }
        Ok(String::new())
    }

    fn query(&mut self, words: &[&str]) -> Option<String> {
        let bench = &mut self.bench;
        Some(match *words {
            ["served"] => bench.all_served().join(" "),
            ["served", name] => bench.served(name),
            ["default"] => {
                bench.prepare(&["set n4 deployment.profile=compute deployment.overlays=slurm"]);
                let served = bench.served("n4");
                bench.prepare(&["clear n4 deployment.profile"]);
                served
            }
            [key @ ("assigned" | "running" | "good"), name] => revision_name(&digits_of(&bench.revision(name, key))),
            ["to-sync", name] => revision_name(&digits_of(&bench.revision(name, "sync"))),
            [key @ ("reason" | "withheld" | "unsent"), name] => bench.revision(name, key),
            [kind @ ("revisions" | "deployments" | "profile-settings"), name] => {
                bench.ask(ADMIN, &format!("{kind} {}", json!({"nodes": name}))).to_string()
            }
            ["value", name, attribute] => bench.value(name, attribute).unwrap_or_default().to_owned(),
            ["job"] => bench.node_states(&self.job),
            ["versions"] => {
                let Ok(Response::Profiles(found)) = bench.send(ADMIN, request("profiles")) else { return None };
                let own = found.versions.iter().filter(|it| it.profile.name == "compute");
                let mut digits: Vec<_> = own.map(|it| digits_of(&format!("compute@{}", it.version))).collect();
                digits.sort();
                Vec::from_iter(digits.iter().map(|digits| version_name(digits))).join(" ")
            }
            [query @ ("states" | "unreleased")] => {
                let job = (query == "unreleased").then(|| self.job.clone());
                let response = bench.send(ADMIN, Request::ProfileVersions(call::ProfileVersions { job })).ok()?;
                let versions = ProfileVersions::try_from(response).ok()?.versions;
                let mut lines = Vec::new();
                for status in versions.into_iter().filter(|status| status.name == "compute") {
                    let VersionStatus { name, version, state, assigned, running, failed, .. } = status;
                    lines.push(format!(
                        "{} {} {assigned}/{running}/{failed}",
                        version_name(&digits_of(&format!("{name}@{version}"))),
                        state.word()
                    ));
                }
                lines.join(", ")
            }
            ["setting-keys"] => {
                let stored = bench.core.view().documents().stored_attributes(&Entity::Settings);
                Vec::from_iter(stored.map(|(key, _)| key)).join(" ")
            }
            _ => return None,
        })
    }

    fn send(&mut self, user: &str, request: Request) -> Result<String, Refusal> {
        self.bench.send(user, request).map(|response| serde_json::to_string(&response).expect("JSON"))
    }

    /// Submits a sync, a reboot or the deployment of a profile, and lets it do what it can.
    fn submit(&mut self, mut job: Value, operation: &str) {
        match operation {
            "os-sync" => job["run"] = json!({"action": operation}),
            "reboot" => job["run"] = json!({"action": "power", "arguments": [operation]}),
            profile => job["deploy"] = json!({"profile": profile}),
        }
        self.job = self.bench.submit(job);
        self.bench.work_with(&[("n1 probe", Ok(1))]);
    }

    fn write_for_job(&mut self, nodes: &str, write: JobWrite) -> Result<String, Refusal> {
        self.send(
            ADMIN,
            Request::from(internal::ArmForJob { nodes: nodes.to_owned(), job: self.job.clone(), profile: None, write }),
        )
    }

    /// Defines a node with `compute` and `slurm`, as the undo of its removal.
    fn restore(&mut self, name: &str) {
        self.bench.requests += 1;
        let id = RequestId(self.bench.requests);
        let request = request(&format!("define {name} deployment.profile=compute deployment.overlays=slurm"));
        let requester = Some(Requester { undoes: Some("removal".into()), ..Requester::new(ADMIN, "undo".to_owned()) });
        self.bench.handle(Event::Request { id, request, requester, within_ms: 10_000, entropy: Box::new([7; 40]) });
        while self.bench.replies.is_empty() {
            self.bench.wake_after(Duration::from_millis(10));
        }
        let reply = self.bench.replies.remove(0);
        assert!(matches!(reply, Response::Done(_)), "{reply:?}");
    }

    fn store(&mut self, puts: Vec<Put>) {
        self.bench.core.write_unchecked(puts);
        self.bench.wake_after(Duration::from_millis(100));
    }

    fn stored_values(&self) -> StoredValues {
        let mut entities = vec![Entity::Settings];
        entities.extend(["n1", "n2", "n3", "n4"].map(|name| Entity::Node(node(name))));
        if !self.job.is_empty() {
            entities.push(Entity::Node(node(JobName::new(&self.job, None).as_claim().as_str())));
        }
        let mut found = StoredValues::new();
        for entity in &entities {
            for (key, value) in self.bench.core.view().documents().stored_attributes(entity) {
                found.insert((entity.clone(), key.to_owned()), value.to_owned());
            }
        }
        found
    }

    /// Removes the keys and fields that release 0.6 does not know from everything that was written since `before`.
    fn rewrite_as_0_6(&mut self, before: &StoredValues) {
        const NEW_FIELDS: [&str; 6] = ["has_assignment", "job", "consent", "observed", "parts", "verdict"];
        let hide = |text: String, field: &&str| text.replace(&format!("\"{field}\":"), "\"unknown\":");
        let mut puts = Vec::new();
        for (place, value) in self.stored_values().iter().filter(|(place, value)| before.get(*place) != Some(*value)) {
            let (entity, key) = place;
            let old = if key.starts_with("!revision") || key.starts_with("!profile-changes/") {
                before.get(place).cloned()
            } else {
                Some(NEW_FIELDS.iter().fold(value.clone(), hide))
            };
            if old.as_ref() != Some(value) {
                puts.push(Put { entity: entity.clone(), attribute: key.as_str().into(), value: old });
            }
        }
        self.store(puts);
    }
}

/// Returns the request for the words after `os rollback`. Without a name, it concerns `compute`.
pub(super) fn rollback(words: &[&str]) -> Request {
    let mut names = words.iter().copied().filter(|word| !word.starts_with("--"));
    Request::RollBackProfile(call::RollBackProfile {
        profile: names.next().unwrap_or("compute").to_owned(),
        version: names.next().map(version_of),
        system: words.contains(&"--system"),
        overlay: words.contains(&"--overlay"),
    })
}

/// Returns the name of a version, given the numbers of its parts.
fn version_name(digits: &str) -> String {
    let changed = ["system", "overlay", "slurm"].iter().zip(digits.chars()).filter(|(_, number)| *number != '1');
    let names: Vec<_> = changed.map(|(part, number)| format!("{part}{number}")).collect();
    if names.is_empty() { "original".to_owned() } else { names.join("+") }
}

/// Like [`version_name`], for the revision of a node. Any other text stays as it is.
pub(super) fn revision_name(digits: &str) -> String {
    match digits.parse::<u16>() {
        Ok(10..100) => format!("{}+no-slurm", version_name(digits)),
        Ok(100..1_000) => version_name(digits),
        _ => digits.to_owned(),
    }
}

/// Returns the request that publishes a version of an image, by its name or its two digits, or of a named overlay.
pub(super) fn publication(kind: &str, name: &str, version: &str) -> String {
    let named = (11..100_u8).find(|number| version_name(&number.to_string()) == version);
    match named.or(version.parse().ok()).expect("a version") {
        version @ ..10 => slurm(kind, version).replace("slurm", name),
        version => image(kind, version / 10, version % 10).replace("compute", name),
    }
}

/// Returns the name of a version of an image.
pub(super) fn version_of(digits: &str) -> String {
    let profile = request_json(&publication(ADD, "compute", digits))["profile"].take();
    serde_json::from_value::<OsProfile>(profile).expect("a profile").version()
}

/// Returns the digits of a revision. Any text that is not a revision of an image stays as it is.
pub(super) fn digits_of(text: &str) -> String {
    let Some(revision) = Revision::parse(text) else { return text.to_owned() };
    let is_its_system =
        |digit: &char| collective_api::is_same_system(&version_of(&format!("{digit}1")), &revision.version);
    let Some(system) = ('1'..='9').find(is_its_system) else { return text.to_owned() };
    [system].into_iter().chain(revision.parts().filter_map(|(_, version)| version.chars().last())).collect()
}
