//! `collective join`: joins an existing collective with an invitation token.

use std::time::Duration;

use std::path::Path;

use clap::Args;
use collective_api::{ErrorCode, Refusal, Request, TokenText, call};
use collective_types::invite_token::{InviteToken, TokenError};

use crate::context::{Context, Failure, refuse};
use crate::hints::shell_word;
use crate::membership::note_even_votes;
use crate::options::duration;

/// How long joining may take, besides the wait for the data and the vote: others may join at the same time.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The arguments of `collective join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Address of any member, as `host` or `host:port`; optional if the token contains an address
    server: Option<String>,
    /// The token, if it follows the address without -i
    #[arg(hide = true)]
    word: Option<String>,
    /// Invitation token, @FILE to read it from a file, or - for stdin [env: COLLECTIVE_TOKEN]
    #[arg(short = 'i', long = "invitation", value_name = "TOKEN|@FILE|-", allow_hyphen_values = true)]
    token: Option<String>,
    /// Replace this member's existing database; a copy is kept in the state directory
    #[arg(long)]
    replace: bool,
    /// How long to wait for this member to sync and get its vote
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = duration)]
    wait: Duration,
    /// Do not wait for this member to sync and get its vote
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
}

/// Joins a collective.
pub(crate) fn run(cx: &mut Context<'_, '_>, mut args: JoinArgs) -> Result<u8, Failure> {
    let server = sort_words(&mut args)?;
    let token = token(cx, args.token)?;
    let wait = if args.no_wait { Duration::ZERO } else { args.wait };
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Join(call::Join { server, token, replace: args.replace, wait_ms });
    let code = cx.change(&request, wait.saturating_add(JOIN_TIMEOUT))?;
    note_even_votes(cx)?;
    Ok(code)
}

/// Returns the server among the words. A word that is a token counts as one, even without `-i`.
fn sort_words(args: &mut JoinArgs) -> Result<Option<String>, Failure> {
    // A host name of that length has dots, which no token has.
    let is_long = |word: &str| word.len() > 63;
    let is_token = |word: &String| {
        word.starts_with('@')
            || word == "-"
            || (is_long(word) && !matches!(InviteToken::parse(word), Err(TokenError::NotAToken)))
    };
    let words = [args.server.take(), args.word.take()].into_iter().flatten();
    let (tokens, servers): (Vec<_>, Vec<_>) = words.partition(is_token);
    let mut tokens = tokens.into_iter().chain(args.token.take());
    args.token = tokens.next();
    let mut servers = servers.into_iter().chain(tokens);
    let server = servers.next();
    match servers.next() {
        None => Ok(server),
        Some(_) => {
            let message = "too many arguments: join takes one address and one token";
            Err(refuse(ErrorCode::Usage, message, "usage: collective join MEMBER -i TOKEN"))
        }
    }
}

/// Reads the token from the given source, or prompts for it.
fn token(cx: &mut Context<'_, '_>, given: Option<String>) -> Result<TokenText, Failure> {
    let text = match given.or_else(|| cx.environment.get("COLLECTIVE_TOKEN").cloned()) {
        Some(word) if word == "-" => cx.read_line()?,
        Some(word) => match word.strip_prefix('@') {
            Some(path) => cx.read_file(path.as_ref(), 64 << 10)?,
            None if Path::new(&word).is_file() => {
                let hint = format!("to read the token from it: -i @{}", shell_word(&word));
                return Err(refuse(ErrorCode::BadData, format!("{word} is a file, not an invitation token"), hint));
            }
            None => word,
        },
        None => {
            const PROMPT: &str = "Paste the invitation here: ";
            if cx.io.stdin_is_terminal {
                let failed = |error| {
                    refuse(
                        ErrorCode::Failure,
                        format!("cannot prompt for the token: {error}"),
                        "pass the token with -i @FILE",
                    )
                };
                (cx.io.read_secret)(PROMPT).map_err(failed)?
            } else {
                cx.note(PROMPT.trim_end())?;
                cx.read_line()?
            }
        }
    };
    let text = TokenText(text);
    let token = TokenText(text.0.trim().to_owned());
    if token.0.is_empty() {
        let join = cx.hint("collective join MEMBER -i TOKEN");
        let hint = format!("create a token on an existing member: collective invite NAME; then: {join}");
        return Err(Refusal::new(ErrorCode::BadData, "the token is empty", hint).for_other_host().into());
    }
    Ok(token)
}
