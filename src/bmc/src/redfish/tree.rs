//! A cache of Redfish resources that fetches on demand.
//!
//! A reader is a plain function of the cache. It looks resources up as if all were present, and gets `None` for the
//! others. [`Tree::gather`] fetches those in parallel and runs the reader again, until nothing is missing. So each
//! resource is fetched once, and readers do no I/O.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::document::{Document, Fields as _, bare, link_of};
use super::http::VALUES_MAX;
use super::service::{Found, ROOT, Resource, Service};
use crate::CommandError;
use crate::model::Unread;

/// How many members of a list are read. A faulty service may list them without end.
const MEMBERS_MAX: usize = 10_000;
/// How much is kept of all responses together, in bytes and in JSON values.
const TOTAL_BYTES_MAX: usize = 64 << 20;
const TOTAL_VALUES_MAX: usize = 2 * VALUES_MAX;
/// The members of a longer collection are fetched after other resources, which may link to further ones.
const SHORT_LIST: usize = 8;
/// An optional step that needs more documents than this must not use up the time of the others.
const LONG_STEP: usize = 64;

/// Something that could not be read.
pub(super) struct Gap {
    what: String,
    /// None if the service does not have it.
    pub(super) error: Option<CommandError>,
    /// Whether it was not requested, to save time.
    pub(super) is_skipped: bool,
}

impl Gap {
    pub(super) fn unread(&self) -> Unread {
        self.error.as_ref().map_or_else(|| Unread::missing(&self.what), |error| Unread::failed(&self.what, error))
    }

    /// Fails with the name of the resource, unless the service simply does not have it.
    pub(super) fn require(self) -> Result<(), CommandError> {
        match self.error {
            None => Ok(()),
            Some(CommandError::Login) => Err(CommandError::Login),
            Some(error) => Err(error.within(&crate::printable(&format!("cannot read {}", self.what)))),
        }
    }

    /// Marks the resource as irrelevant to the node's health.
    pub(super) fn harmless(self) -> Self {
        Self { error: None, ..self }
    }
}

/// The priority of a resource.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    First,
    Later,
    IfTime,
    /// If there is time left after the other optional documents.
    Last,
}

/// The time budget for optional resources.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) began: Instant,
    /// The budget for a BMC whose latency is at most a fifteenth of it. A slower BMC gets up to three times as much.
    pub(super) usual: Duration,
    /// How long the first response took, with its connection.
    pub(super) alone: Duration,
}

/// The resources that a Redfish service has returned.
#[derive(Default)]
pub(super) struct Tree {
    found: BTreeMap<String, Found>,
    /// The bytes and the JSON values of all that was found.
    size: (usize, usize),
    /// The paths that the reader did not find in the cache, with their priorities.
    wanted: RefCell<Vec<(Need, String)>>,
    /// None if there is time for everything.
    pub(super) budget: Option<Budget>,
    /// How long the quickest and the slowest round of requests took.
    rounds: Option<(Duration, Duration)>,
    /// The most documents that one round has brought.
    widest: usize,
    gaps: RefCell<Vec<Gap>>,
    /// Whether `$expand` has failed, although the service advertises it.
    has_expand_failed: Cell<bool>,
}

impl Tree {
    /// Runs a reader on the service's resources. Returns its result and the resources that could not be read.
    pub(super) fn gather<T>(&mut self, service: &mut Service<'_>, reader: impl Fn(&Self) -> T) -> (T, Vec<Gap>) {
        self.gather_from(|paths| service.read_some(paths), reader)
    }

    /// Like [`Self::gather`], for any source of resources.
    pub(super) fn gather_from<T>(
        &mut self,
        mut read_some: impl for<'p> FnMut(&[&'p str]) -> Vec<(&'p str, Found)>,
        reader: impl Fn(&Self) -> T,
    ) -> (T, Vec<Gap>) {
        loop {
            let result = reader(self);
            let (mut wanted, gaps) = (self.wanted.take(), self.gaps.take());
            if wanted.is_empty() {
                return (result, gaps);
            }
            wanted.sort_by_key(|(need, _)| *need);
            // Optional requests would delay the others on a BMC that handles requests serially.
            if (self.widest < 3 || self.is_uneven()) && wanted.iter().any(|(need, _)| *need < Need::IfTime) {
                wanted.retain(|(need, _)| *need < Need::IfTime);
            }
            let mut seen = BTreeSet::new();
            let paths: Vec<_> = wanted.iter().map(|(_, path)| &**path).filter(|path| seen.insert(bare(path))).collect();
            let began = Instant::now();
            let read = match self.check_size() {
                Ok(()) => read_some(&paths),
                Err(error) => paths.iter().map(|path| (*path, Err(error.clone()))).collect(),
            };
            self.widest = self.widest.max(read.len());
            for (path, found) in read {
                if let Ok(Some(resource)) = &found {
                    self.size = (self.size.0 + resource.size.0, self.size.1 + resource.size.1);
                }
                self.found.insert(bare(path).to_owned(), self.check_size().and(found));
            }
            let took = began.elapsed();
            let (least, most) = self.rounds.unwrap_or((self.budget.map_or(took, |budget| budget.alone), took));
            self.rounds = Some((least.min(took), most.max(took)));
        }
    }

    fn check_size(&self) -> Result<(), CommandError> {
        if self.size.0 <= TOTAL_BYTES_MAX && self.size.1 <= TOTAL_VALUES_MAX {
            return Ok(());
        }
        let limits = format!("{} MiB and {TOTAL_VALUES_MAX} JSON values", TOTAL_BYTES_MAX >> 20);
        Err(CommandError::Refused(format!("the BMC's responses are too large: the limit for one command is {limits}")))
    }

    /// Runs an optional step of a reader, as far as time allows. Dangling links in it are not reported.
    pub(super) fn if_time<T>(&self, what: &str, step: impl FnOnce() -> T) -> T {
        let before = self.wanted.borrow().len();
        let (result, gaps) = self.apart(step);
        self.report(gaps.into_iter().filter(|gap| gap.error.is_some() || gap.is_skipped));
        let missed = self.wanted.borrow_mut().split_off(before);
        if self.has_time() {
            let need = if missed.len() > LONG_STEP { Need::Last } else { Need::IfTime };
            self.wanted.borrow_mut().extend(missed.into_iter().map(|(_, path)| (need, path)));
        } else if !missed.is_empty() {
            self.skips(what);
        }
        result
    }

    /// Returns whether some rounds took much longer than others.
    fn is_uneven(&self) -> bool {
        self.rounds.is_some_and(|(least, most)| most > least * 5 / 2)
    }

    fn has_time(&self) -> bool {
        let (least, most) = self.rounds.unwrap_or_default();
        // A BMC that handles requests serially needs longer for a full round than for any so far.
        let next = if self.is_uneven() { most * 2 } else { most };
        self.budget
            .is_none_or(|Budget { began, usual, .. }| began.elapsed() + next < (least * 15).clamp(usual, usual * 3))
    }

    /// Reports that something is not requested, to save time.
    fn skips(&self, what: &str) {
        self.report([Gap { what: what.to_owned(), error: None, is_skipped: true }]);
    }

    /// Returns `None` if a step needed a resource that is not fetched yet, so that callers do not mistake it for an
    /// absent one.
    pub(super) fn settled<T>(&self, step: impl FnOnce() -> T) -> Option<T> {
        let before = self.wanted.borrow().len();
        let result = step();
        (self.wanted.borrow().len() == before).then_some(result)
    }

    /// Returns whether all required resources that the reader has looked up so far were in the cache.
    pub(super) fn is_settled(&self) -> bool {
        self.wanted.borrow().iter().all(|(need, _)| *need >= Need::IfTime)
    }

    /// Returns what a step could not read, instead of reporting it.
    pub(super) fn apart<T>(&self, step: impl FnOnce() -> T) -> (T, Vec<Gap>) {
        let before = self.gaps.borrow().len();
        let result = step();
        (result, self.gaps.borrow_mut().split_off(before))
    }

    pub(super) fn report(&self, gaps: impl IntoIterator<Item = Gap>) {
        self.gaps.borrow_mut().extend(gaps);
    }

    /// Reports that the service does not have something.
    pub(super) fn lacks(&self, what: &str) {
        self.report([Gap { what: what.to_owned(), error: None, is_skipped: false }]);
    }

    /// Returns the document behind a link, if there is a link.
    pub(super) fn find<'a>(&'a self, link: Option<&'a str>) -> Option<Document<'a>> {
        self.look_up(link?, false)
    }

    /// Returns the documents behind links.
    pub(super) fn find_all<'a>(&'a self, links: Vec<&'a str>) -> Vec<Document<'a>> {
        let can_wait = links.len() > SHORT_LIST;
        links.into_iter().take(MEMBERS_MAX).filter_map(|link| self.look_up(link, can_wait)).collect()
    }

    fn look_up<'a>(&'a self, link: &'a str, can_wait: bool) -> Option<Document<'a>> {
        let (path, place) = link.split_once('#').unwrap_or((link, ""));
        let error = match self.answer(path, can_wait)? {
            Ok(Some(resource)) => return Some(Document { path: link, json: resource.at(bare(place))? }),
            Ok(None) => None,
            Err(error) => Some(error.clone()),
        };
        let what = bare(path).trim_start_matches(ROOT).to_owned();
        self.report([Gap { what, error, is_skipped: false }]);
        None
    }

    fn answer(&self, path: &str, can_wait: bool) -> Option<&Found> {
        let found = self.found.get(bare(path));
        if found.is_none() {
            self.wanted.borrow_mut().push((if can_wait { Need::Later } else { Need::First }, path.to_owned()));
        }
        found
    }

    /// Returns a document that was read, with its version.
    pub(super) fn resource(&self, path: &str) -> Option<&Resource> {
        self.found.get(bare(path))?.as_ref().ok()?.as_ref()
    }

    /// Returns the service root, which lists the service's capabilities.
    pub(super) fn root(&self) -> Option<&Value> {
        self.answer(ROOT, false)?.as_ref().ok()?.as_deref()
    }

    /// Returns the members of a list, in one request if the service can do that.
    pub(super) fn members<'a>(&'a self, link: Option<&'a str>) -> Vec<Document<'a>> {
        let Some(first) = link.and_then(|link| self.expanded(link)) else { return Vec::new() };
        let listed = self.pages(first);
        let can_wait = listed.len() > SHORT_LIST;
        let whole = |json: &'a Value| match link_of(json) {
            Some(link) if !is_whole(json) => self.look_up(link, can_wait),
            link => Some(Document { path: link.unwrap_or_default(), json }),
        };
        listed.into_iter().filter_map(whole).collect()
    }

    /// Returns the resources in a property that is either an array of links or a link to a collection.
    pub(super) fn members_at<'a>(&'a self, owner: Document<'a>, place: &str) -> Vec<Document<'a>> {
        if owner.json.at(place).is_some_and(Value::is_array) {
            self.find_all(owner.json.links(place))
        } else {
            self.members(owner.json.link(place))
        }
    }

    /// Returns the members of a collection that usually embeds them, such as a log. Some services refuse to expand
    /// those.
    pub(super) fn entries<'a>(&'a self, link: Option<&'a str>) -> Vec<Document<'a>> {
        let Some(first) = self.find(link) else { return Vec::new() };
        if !first.list("/Members").iter().all(is_whole) {
            return self.members(link);
        }
        let entries = self.pages(first).into_iter();
        entries.map(|json| Document { path: link_of(json).unwrap_or_default(), json }).collect()
    }

    /// Returns where the members of a list are, without reading them.
    pub(super) fn listed<'a>(&'a self, link: Option<&'a str>) -> Vec<&'a str> {
        self.find(link).map(|first| self.pages(first)).into_iter().flatten().filter_map(link_of).collect()
    }

    /// Returns the first page of a collection, expanded if the service supports that.
    fn expanded<'a>(&'a self, link: &'a str) -> Option<Document<'a>> {
        let root = self.settled(|| self.root())?;
        let query = if link.contains(['?', '#']) { None } else { root.and_then(expansion) };
        let path = query.map(|query| format!("{link}?$expand={query}"));
        if let Some(path) = path.filter(|path| !self.has_expand_failed.get() || self.found.contains_key(path)) {
            match self.answer(&path, false)? {
                Ok(Some(list))
                    if !list.list("/Members").is_empty() || list.number("/Members@odata.count") == Some(0.0) =>
                {
                    return Some(Document { path: link, json: list });
                }
                Ok(_) => {}
                Err(_) => self.has_expand_failed.set(true),
            }
        }
        self.find(Some(link))
    }

    /// Returns the members from all pages of a collection, and reports if some are missing.
    pub(super) fn pages<'a>(&'a self, first: Document<'a>) -> Vec<&'a Value> {
        let (mut members, mut seen, mut page) = (Vec::new(), BTreeSet::from([first.path]), first);
        let mut known = BTreeSet::new();
        loop {
            // Pages overlap if a log grows meanwhile, and some services give the first page again.
            let is_new = |member: &&Value| link_of(member).is_none_or(|link| !known.contains(link));
            let found: Vec<_> = page.json.list("/Members").iter().filter(is_new).collect();
            known.extend(found.iter().filter_map(|member| link_of(member)));
            members.extend(found.iter().take(MEMBERS_MAX - members.len()));
            let next = page.json.text("/Members@odata.nextLink").or_else(|| page.json.text("/@odata.nextLink"));
            let count = first.number("/Members@odata.count").map(|count| count as usize);
            // Some services give a link behind the last page, too.
            let goes_on = !found.is_empty() && members.len() < MEMBERS_MAX;
            let is_short = count.is_some_and(|count| members.len() < count);
            let Some(next) = next.filter(|next| goes_on && seen.insert(next)) else {
                if is_short || members.len() == MEMBERS_MAX {
                    self.lacks(&format!("the rest of {}", bare(first.path).trim_start_matches(ROOT)));
                }
                return members;
            };
            let (next, gaps) = self.apart(|| self.find(Some(next)));
            self.report(gaps.into_iter().filter(|gap| gap.error.is_some() || is_short || count.is_none()));
            let Some(next) = next else { return members };
            page = next;
        }
    }
}

/// Returns the `$expand` query for a collection, or `None` if the service does not support it.
fn expansion(root: &Value) -> Option<&'static str> {
    let offers = |what: &str| root.at(&format!("/ProtocolFeaturesSupported/ExpandQuery/{what}")) == Some(&true.into());
    match (offers("NoLinks"), offers("ExpandAll"), offers("Levels")) {
        (true, _, true) => Some(".($levels=1)"),
        (true, _, false) => Some("."),
        (false, true, true) => Some("*($levels=1)"),
        (false, true, false) => Some("*"),
        (false, false, _) => None,
    }
}

/// Returns whether a member of a list is more than a link with a label. Some services drop the names when they expand a
/// list: such a member is read by itself.
fn is_whole(member: &Value) -> bool {
    const LABELS: [&str; 4] = ["Id", "Name", "MemberId", "Description"];
    let mut fields = member.as_object().into_iter().flat_map(|fields| fields.keys());
    let has_label = LABELS.iter().chain(&["Message"]).any(|label| member.get(label).is_some());
    link_of(member).is_none() || has_label && fields.any(|field| !field.starts_with('@') && !LABELS.contains(&&**field))
}
