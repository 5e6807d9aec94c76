//! Looks the owners of API tokens up in the background, and reports changes of their accounts to the collective.
//!
//! No request waits for the user database, and a lookup that fails changes nothing, so tokens outlast a dead directory.
//! An account need not exist on every member. A member therefore reports only what differs from its own earlier
//! lookups, which it remembers in its state directory.

mod accounts;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use collective_api::{ApiToken, Grantee, Request, Response, call, internal};
use collective_client::people::Account;
use collective_client::transport::ADMIN_SOCKET;
use collective_config::Config;
use collective_planner::rights::tokens::NO_OWNER;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use self::accounts::{KnownAccount, Question};
use super::handler::{PendingRequest, ask};
use super::monitoring::ANSWER_WITHIN;

/// The file with the accounts that this member has found, in the state directory.
const FILE: &str = "token-owners.json";
const INTERVAL: Duration = Duration::from_secs(10);
const LOOKUP_WITHIN: Duration = Duration::from_secs(5);

/// The group of the admin socket.
static ADMINISTRATORS: OnceLock<u32> = OnceLock::new();
static NEW_TOKEN: Notify = Notify::const_new();
/// A lookup cannot be cancelled, so this limits the threads that hang on a directory server.
static LOOKUPS: Semaphore = Semaphore::const_new(32);

/// The owner of one token, as this member has last found and reported them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    /// Distinguishes the token from others of its name.
    expires_ms: u64,
    account: KnownAccount,
}

struct Watcher {
    requests: mpsc::Sender<PendingRequest>,
    state_dir: PathBuf,
    /// The group of the admin socket.
    administrators: u32,
    /// The entries by the names of the tokens.
    entries: BTreeMap<String, Entry>,
}

/// Starts the task, which ends with the daemon. The admin socket must exist.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, config: &Config) -> io::Result<()> {
    let administrators = fs_err::metadata(config.runtime_dir.join(ADMIN_SOCKET))?.gid();
    ADMINISTRATORS.get_or_init(|| administrators);
    // Without the file, the present accounts become the ones to compare with.
    let saved = std::fs::read(config.state_dir.join(FILE)).unwrap_or_default();
    let entries = serde_json::from_slice(&saved).unwrap_or_default();
    let mut watcher = Watcher { requests, state_dir: config.state_dir.clone(), administrators, entries };
    tokio::spawn(async move {
        while !watcher.requests.is_closed() {
            watcher.update().await;
            let _ = timeout(INTERVAL, NEW_TOKEN.notified()).await;
        }
    });
    Ok(())
}

/// Looks all owners up at once, so that this member knows the account of a new token before that can change.
pub(crate) fn look_now() {
    NEW_TOKEN.notify_one();
}

/// Returns whether an account is in the group of the administrators; none if that cannot be told. This may block.
pub(crate) fn is_administrator(user: &str) -> Option<bool> {
    let administrators = ADMINISTRATORS.get()?;
    Some(Account::named(user).ok()?.is_some_and(|account| account.gids.contains(administrators)))
}

impl Watcher {
    async fn update(&mut self) {
        let Some(Response::Tokens(found)) = ask(&self.requests, Request::Tokens, ANSWER_WITHIN).await else { return };
        let before = self.entries.clone();
        // A token that is missing from the list may only be missing from a database that is being refilled.
        let now_ms = crate::clock::now().wall.0;
        self.entries.retain(|_, entry| entry.expires_ms > now_ms);

        let mut tokens = found.tokens;
        tokens.retain(|token| !token.expired && token.owner != NO_OWNER);
        // The owners of new tokens must not wait for lookups that hang.
        tokens.sort_by_key(|token| self.known(token).is_some());
        if !tokens.is_empty() {
            self.follow(&tokens).await;
        }

        if self.entries != before {
            let (dir, entries) = (self.state_dir.clone(), self.entries.clone());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || save(&dir, &entries)).await {
                tracing::warn!(%error, "cannot save the owners of API tokens");
            }
        }
    }

    fn known(&self, token: &ApiToken) -> Option<&KnownAccount> {
        self.entries.get(&token.name).filter(|entry| entry.expires_ms == token.expires_ms).map(|entry| &entry.account)
    }

    async fn follow(&mut self, tokens: &[ApiToken]) {
        let Some(groups) = self.groups_with_rights().await else { return };
        // The tokens of one owner usually share a lookup.
        let mut answers = BTreeMap::new();
        for token in tokens {
            let question = Question {
                user: token.owner.clone(),
                known: self.known(token).cloned(),
                groups: groups.clone(),
                administrators: self.administrators,
            };
            if !answers.contains_key(&question) {
                answers.insert(question.clone(), look_up(question.clone()).await);
            }
            let Some(account) = answers[&question].clone() else { continue };

            // A report that fails is repeated, because the entry then stays as it is.
            let has_changed = question.known.is_some_and(|known| known.state != account.state);
            if !has_changed || self.report(token, &account).await {
                self.entries.insert(token.name.clone(), Entry { expires_ms: token.expires_ms, account });
            }
        }
    }

    async fn groups_with_rights(&self) -> Option<BTreeSet<String>> {
        let request = Request::Rights(call::Rights { person: None, right: None, nodes: None });
        let Response::Rights(found) = ask(&self.requests, request, ANSWER_WITHIN).await? else { return None };
        let groups = found.rights.into_iter().filter_map(|right| match right.to {
            Grantee::Group(name) => Some(name),
            Grantee::User(_) => None,
        });
        Some(groups.collect())
    }

    /// Returns whether the collective has stored the new state of an account.
    async fn report(&self, token: &ApiToken, account: &KnownAccount) -> bool {
        let (name, expires_ms) = (token.name.clone(), token.expires_ms);
        let request = Request::from(internal::UpdateTokenOwner { name, expires_ms, owner: account.state.clone() });
        let is_stored = matches!(ask(&self.requests, request, ANSWER_WITHIN).await, Some(Response::Done(_)));
        if is_stored {
            tracing::info!(token = token.name, owner = token.owner, state = ?account.state, "account changed");
        }
        is_stored
    }
}

/// Returns the present account; none if this member has never found it, or has no reliable answer in time.
async fn look_up(question: Question) -> Option<KnownAccount> {
    let permit = LOOKUPS.try_acquire().ok()?;
    let (answer, answered) = oneshot::channel();
    // The runtime would wait for a thread of its own when the daemon stops.
    let thread = std::thread::Builder::new().name("accounts".to_owned()).spawn(move || {
        let _ = answer.send(question.answer());
        drop(permit);
    });
    thread.ok()?;
    timeout(LOOKUP_WITHIN, answered).await.ok()?.ok()?
}

fn save(state_dir: &Path, entries: &BTreeMap<String, Entry>) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(state_dir)?;
    file.write_all(&serde_json::to_vec(entries)?)?;
    file.as_file().sync_all()?;
    file.persist(state_dir.join(FILE))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use collective_api::{ErrorCode, Refusal, Rights, Tokens};
    use serde_json::json;

    use super::*;

    /// Lets the watcher look once, and answers its reports with `outcome`. Returns how many it has made.
    async fn count_reports(watcher: &mut Watcher, token: &ApiToken, outcome: Option<Response>) -> usize {
        let (requests, mut received) = mpsc::channel(1);
        watcher.requests = requests;
        let mut reports = 0;

        let member = async {
            while let Some(PendingRequest { request, answer, .. }) = received.recv().await {
                let response = match request {
                    Request::Tokens => Some(Tokens { tokens: vec![token.clone()], ..Tokens::default() }.into()),
                    Request::Rights(_) => Some(Rights::default().into()),
                    _ => {
                        reports += 1;
                        outcome.clone()
                    }
                };
                if let Some(response) = response {
                    let _ = answer.send(response.into());
                }
            }
        };
        tokio::select! {
            () = watcher.update() => {}
            () = member => {}
        }
        reports
    }

    #[tokio::test]
    async fn a_removed_account_is_reported_until_the_collective_has_stored_that() {
        let state_dir = tempfile::tempdir().expect("a temporary directory");
        let token = ApiToken {
            name: "ci".to_owned(),
            owner: "no-such-user".to_owned(),
            expires_ms: u64::MAX,
            expired: false,
            rights: Vec::new(),
            administrator: false,
        };
        let mut account = json!(KnownAccount::default());
        account["is_local"] = json!(true);
        let entry = Entry { expires_ms: u64::MAX, account: serde_json::from_value(account).expect("an account") };
        let mut watcher = Watcher {
            requests: mpsc::channel(1).0,
            state_dir: state_dir.path().to_owned(),
            administrators: 0,
            entries: [(token.name.clone(), entry)].into(),
        };

        let refused = |code| Some(Response::from(Refusal::new(code, "not stored", "")));
        for outcome in [refused(ErrorCode::NoQuorum), refused(ErrorCode::Indeterminate), None] {
            assert_eq!(count_reports(&mut watcher, &token, outcome).await, 1);
        }
        assert_eq!(count_reports(&mut watcher, &token, Some(Response::done("stored"))).await, 1);
        assert_eq!(count_reports(&mut watcher, &token, None).await, 0);
    }
}
