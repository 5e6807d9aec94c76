//! Who may create, use, see and revoke API tokens.

use collective_api::{ApiToken, TokenOwner, TokenText, internal, token_user};

use super::*;

const UNAUTHENTICATED: Outcome = Some(ErrorCode::Unauthenticated);

impl Bench {
    /// Creates a token from `NAME RIGHTS NODES`, and returns its text.
    #[track_caller]
    fn create_token(&mut self, user: &str, arguments: &str) -> String {
        self.ask(user, &format!("create-token {arguments}"))["token"].as_str().expect("a token").to_owned()
    }

    fn check_token(&mut self, text: &str) -> Result<ApiToken, Refusal> {
        match self.send(ADMIN, Request::from(internal::CheckToken(TokenText(text.to_owned()))))? {
            Response::Tokens(mut found) if found.tokens.len() == 1 => Ok(found.tokens.remove(0)),
            other => panic!("{other:?}"),
        }
    }

    fn login(&mut self, text: &str) -> Outcome {
        self.check_token(text).err().map(|refusal| refusal.code)
    }

    /// Returns the name under which the daemon sends the requests of a token.
    #[track_caller]
    fn bearer(&mut self, text: &str) -> String {
        assert_eq!(self.login(text), OK);
        token_user(text).expect("a token")
    }

    /// Sends the requests of a token in order, and compares their outcomes.
    #[track_caller]
    fn expect_of_token(&mut self, text: &str, rows: &[(&str, Outcome)]) {
        let user = self.bearer(text);
        self.expect(&user, rows);
    }

    /// Reports the state of the owner of a token, as the daemon does after a lookup.
    #[track_caller]
    fn update_owner(&mut self, token: &ApiToken, owner: TokenOwner) {
        let request =
            Request::from(internal::UpdateTokenOwner { name: token.name.clone(), expires_ms: token.expires_ms, owner });
        self.send(ADMIN, request).expect("it is stored");
    }

    fn token_names(&mut self, user: &str) -> Vec<String> {
        let Ok(Response::Tokens(found)) = self.send(user, Request::Tokens) else { panic!("{user} sees no list") };
        found.tokens.into_iter().map(|token| token.name).collect()
    }
}

#[test]
fn only_the_whole_text_of_a_token_logs_in() {
    let mut bench = Bench::new();
    let (token, other) = (bench.create_token(ADMIN, "ci"), bench.create_token(ADMIN, "cd"));
    assert_eq!(bench.check_token(&token).expect("it is valid").name, "ci");
    let secret = token.strip_prefix("clt.ci.").expect("the token names itself");
    assert_eq!(secret.len(), 43, "256 bits");
    assert!(!other.ends_with(secret));
    let settings = bench.core.view().documents().entity(&Entity::Settings).into_iter().flatten();
    assert!(settings.into_iter().all(|(_, value)| !value.contains(secret)), "only a hash is stored");

    let wrong = [
        String::new(),
        "clt.ci.".to_owned(),
        secret.to_owned(),
        format!("ci.{secret}"),
        format!("clt.cd.{secret}"),
        format!("clt.unknown.{secret}"),
        format!("{token}A"),
        token[..token.len() - 1].to_owned(),
        format!("{}!", &token[..token.len() - 1]),
        token.to_lowercase(),
    ];
    for text in wrong {
        assert_eq!(bench.login(&text), UNAUTHENTICATED, "{text}");
    }
}

#[test]
fn a_token_ends_at_its_expiry() {
    let mut bench = Bench::new();
    let token = bench.create_token(ADMIN, "ci");
    bench.now.wall.0 += HOUR_MS - 1;
    assert_eq!(bench.login(&token), OK);
    bench.now.wall.0 += 1;
    assert_eq!(bench.login(&token), UNAUTHENTICATED);
    assert_eq!(bench.ask(ADMIN, "tokens")["tokens"][0]["expired"], true);
}

#[test]
fn a_revoked_token_stays_invalid_when_its_name_is_used_again() {
    let mut bench = Bench::with_racks();
    let old = bench.create_token(ADMIN, "ci edit");
    let user = bench.bearer(&old);
    bench.expect(ADMIN, &[("create-token ci look", EXISTS)]);
    assert_eq!(bench.login(&old), OK);
    bench.expect(ADMIN, &[("revoke-token ci", OK), ("revoke-token ci", NOT_FOUND)]);
    assert_eq!(bench.login(&old), UNAUTHENTICATED);
    // A request may have been authenticated before the revocation.
    bench.expect(&user, &[("set n1 custom.a=1", DENIED)]);
    let new = bench.create_token(ADMIN, "ci look");
    assert_eq!([bench.login(&old), bench.login(&new)], [UNAUTHENTICATED, OK]);
}

#[test]
fn a_member_without_quorum_accepts_no_token() {
    let mut bench = Bench::new();
    let token = bench.create_token(ADMIN, "ci");
    bench.restart_with_m2(Role::Voter);
    assert_eq!(bench.login(&token), Some(ErrorCode::NoQuorum));
    bench.expect(ADMIN, &[("revoke-token ci", Some(ErrorCode::NoQuorum))]);
}

#[test]
fn names_and_lifetimes_of_tokens_are_limited() {
    let five_years = 5 * 31_557_600_000;
    let create = |name: &str, ttl_ms: u64| format!(r#"create-token {{"name":"{name}","rights":[],"ttl_ms":{ttl_ms}}}"#);
    Bench::with_racks().expect(
        ADMIN,
        &[
            (&create("a", 0), USAGE),
            (&create("a", 1), OK),
            (&create("b", five_years + 1), USAGE),
            (&create("b", five_years), OK),
            (&create("c/d", 1), BAD_DATA),
            (&create("", 1), BAD_DATA),
            ("create-token e secrets rack1", USAGE),
            ("create-token e edit rack9", NOT_FOUND),
            (r#"create-token {"name":"e","rights":["look"],"nodes":"n1\nall\teverything","ttl_ms":1}"#, USAGE),
        ],
    );
}

#[test]
fn a_token_has_its_own_rights_for_its_own_nodes() {
    let mut bench = Bench::with_racks();
    let (rack, reader) = (bench.create_token(ADMIN, "rack edit rack1"), bench.create_token(ADMIN, "reader"));
    let other = bench.create_token(ADMIN, "other switch");
    bench.prepare(&["grant user:token/reader edit", "grant user:admin all"]);
    bench.expect_of_token(&rack, &[("set n1 custom.a=1", OK), ("set n3 custom.a=1", DENIED), ("reserve n1", DENIED)]);
    bench.expect_of_token(&reader, &[("set n1 custom.a=2", DENIED), ("history n1", DENIED)]);
    bench.expect_of_token(&other, &[("set n1 custom.a=2", DENIED), ("reserve n3", OK)]);
}

#[test]
fn only_an_administrator_creates_the_token_of_an_administrator() {
    let mut bench = Bench::new();
    bench.prepare(&["grant user:ann all"]);
    for (user, arguments, expected) in [
        (ADMIN, "a all", true),
        (ADMIN, "b members,programs,secrets", false),
        (ADMIN, "c", false),
        ("ann", "d all", false),
    ] {
        let token = bench.create_token(user, arguments);
        assert_eq!(bench.check_token(&token).expect("it is valid").administrator, expected, "{user}: {arguments}");
    }
}

#[test]
fn a_user_gives_a_token_no_more_than_their_own_rights() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit rack1", "grant user:ann switch"]);
    bench.expect("nobody", &[("create-token a", DENIED)]);
    bench.expect(
        "ann",
        &[
            ("create-token a all", DENIED),
            ("create-token a secrets", DENIED),
            ("create-token a switch,deploy", DENIED),
            ("create-token a edit rack2", DENIED),
            // The node may leave the rack.
            ("create-token a edit n1", DENIED),
            ("create-token a edit rack1", OK),
            ("create-token b switch rack2", OK),
        ],
    );
    let narrowed = bench.create_token("ann", "c edit");
    bench.expect_of_token(
        &narrowed,
        &[("set n1 custom.a=1", OK), ("set n3 custom.a=1", DENIED), ("reserve n1", DENIED)],
    );
    let wanted = bench.create_token("ann", "d switch rack2");
    bench.expect_of_token(&wanted, &[("reserve n3", OK), ("reserve n1", DENIED)]);
}

#[test]
fn a_token_loses_each_right_that_its_owner_loses() {
    for grantee in ["user:ann", "group:anns", "user:ann@example.org"] {
        let mut bench = Bench::with_racks();
        bench.prepare(&[&format!("grant {grantee} edit,switch"), "grant user:bob edit"]);
        let (everywhere, rack) =
            (bench.create_token("ann", "a edit,switch"), bench.create_token("ann", "b edit rack1"));
        bench.expect_of_token(&everywhere, &[("set n3 custom.a=1", OK)]);
        bench.prepare(&[&format!("revoke {grantee} edit")]);
        bench.expect_of_token(&everywhere, &[("set n3 custom.a=2", DENIED), ("reserve n3", OK)]);
        bench.expect_of_token(&rack, &[("set n1 custom.a=2", DENIED)]);
        // A narrower right, or one for other nodes, does not bring it back.
        bench.prepare(&[&format!("grant {grantee} edit rack2")]);
        bench.expect_of_token(&everywhere, &[("set n1 custom.a=3", DENIED)]);
        bench.expect_of_token(&rack, &[("set n1 custom.a=3", DENIED)]);
    }
}

#[test]
fn a_limited_token_creates_no_token() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann all"]);
    for (user, arguments) in [(ADMIN, "a edit"), ("ann", "b edit"), ("ann", "c all")] {
        let token = bench.create_token(user, arguments);
        let rows = [("create-token child", DENIED), ("create-token child look", DENIED), ("tokens", OK)];
        bench.expect_of_token(&token, &rows);
    }
}

#[test]
fn users_see_and_revoke_only_their_own_tokens_unless_they_have_all_rights() {
    let mut bench = Bench::new();
    bench.prepare(&["grant user:ann look", "grant user:anna edit,secrets,members,programs", "grant user:chief all"]);
    let [of_admin, ..] =
        [(ADMIN, "a"), ("ann", "b look"), ("anna", "c")].map(|(user, it)| bench.create_token(user, it));
    assert_eq!(bench.token_names("ann"), ["b"]);
    assert_eq!(bench.token_names("anna"), ["c"]);
    assert_eq!(bench.token_names("chief"), ["a", "b", "c"]);

    let sibling = bench.create_token("ann", "d look");
    bench.expect_of_token(&sibling, &[("revoke-token b", DENIED), ("revoke-token a", DENIED)]);
    bench.expect("anna", &[("revoke-token a", DENIED), ("revoke-token b", DENIED)]);
    bench.expect("ann", &[("revoke-token a", DENIED), ("revoke-token c", DENIED), ("revoke-token b", OK)]);
    assert_eq!(bench.login(&of_admin), OK);
    bench.expect("chief", &[("revoke-token a", OK)]);
    assert_eq!(bench.token_names(ADMIN), ["c", "d"]);
}

#[test]
fn no_restore_brings_back_a_revoked_token() {
    let mut bench = Bench::new();
    let token = bench.create_token(ADMIN, "ci all");
    let settings = bench.core.view().documents().entity(&Entity::Settings).into_iter().flatten();
    let settings: BTreeMap<_, _> = settings.filter(|(name, _)| name.ends_with("/ci")).collect();
    assert_eq!(settings.len(), 1);
    let restore = format!("restore-settings {}", json!({ "settings": settings }));
    bench.expect(ADMIN, &[("revoke-token ci", OK), (&restore, BAD_DATA)]);
    assert_eq!(bench.login(&token), UNAUTHENTICATED);
}

#[test]
fn a_token_follows_the_groups_of_its_owner_but_never_exceeds_its_own_rights() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant group:anns edit", "grant group:night edit,switch"]);
    let text = bench.create_token("ann", "a edit");
    let token = bench.check_token(&text).expect("it is valid");
    let left = TokenOwner { former_groups: ["anns".to_owned()].into(), ..TokenOwner::default() };
    bench.update_owner(&token, left.clone());
    bench.expect_of_token(&text, &[("set n1 custom.a=1", DENIED)]);

    bench.update_owner(&token, TokenOwner { groups: ["night".to_owned()].into(), ..left });
    bench.expect_of_token(&text, &[("set n1 custom.a=1", OK), ("reserve n1", DENIED)]);

    bench.update_owner(&token, TokenOwner { groups: ["anns".to_owned()].into(), ..TokenOwner::default() });
    bench.expect_of_token(&text, &[("set n1 custom.a=2", OK)]);
    assert_eq!(bench.core.view().documents().get(&Entity::Settings, "!token-owner/a"), None);
}

#[test]
fn a_token_ends_with_the_account_of_its_owner_unless_root_has_created_it() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit"]);
    let (own, service) = (bench.create_token("ann", "a edit"), bench.create_token(ADMIN, "fence all"));
    let [own_token, service_token] = [&own, &service].map(|text| bench.check_token(text).expect("it is valid"));
    let removed = TokenOwner { is_removed: true, ..TokenOwner::default() };
    bench.update_owner(&own_token, removed.clone());
    bench.update_owner(&service_token, removed.clone());
    assert_eq!([bench.login(&own), bench.login(&service)], [UNAUTHENTICATED, OK]);
    bench.update_owner(&service_token, TokenOwner { is_former_administrator: true, ..TokenOwner::default() });
    assert_eq!(bench.login(&service), UNAUTHENTICATED);

    // Neither the stored report nor a late one applies to the next token of that name.
    bench.prepare(&["revoke-token a"]);
    assert_eq!(bench.core.view().documents().get(&Entity::Settings, "!token-owner/a"), None);
    bench.now.wall = bench.now.wall.plus(Duration::from_secs(1));
    let next = bench.create_token("ann", "a edit");
    bench.update_owner(&own_token, removed);
    assert_eq!(bench.login(&next), OK);
}

#[test]
fn a_token_ends_while_any_member_reports_the_loss_of_its_owner() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit"]);
    let text = bench.create_token("ann", "a edit");
    let token = bench.check_token(&text).expect("it is valid");
    let removed = TokenOwner { is_removed: true, ..TokenOwner::default() };
    for (owner, expected) in [
        (removed.clone(), UNAUTHENTICATED),
        (TokenOwner { is_former_administrator: true, ..TokenOwner::default() }, OK),
        (removed, UNAUTHENTICATED),
    ] {
        bench.update_owner(&token, owner);
        assert_eq!(bench.login(&text), expected);
    }

    // The last report becomes that of another member, which this one cannot withdraw or outvote.
    let stored = bench.core.view().documents().get(&Entity::Settings, "!token-owner/a").expect("a report");
    let foreign = stored.replace(&MemberId([1; 16]).to_string(), &MemberId([2; 16]).to_string());
    bench.core.write_unchecked(vec![Put::setting("!token-owner/a", Some(foreign))]);
    bench.work();
    bench.update_owner(&token, TokenOwner { groups: ["night".to_owned()].into(), ..TokenOwner::default() });
    assert_eq!(bench.login(&text), UNAUTHENTICATED);
}

#[test]
fn only_the_token_of_an_administrator_by_sudo_follows_no_account() {
    let mut bench = Bench::new();
    bench.prepare(&["grant user:ann look"]);
    for (name, is_only_root, is_limited, owner) in
        [("a", true, false, "root"), ("b", false, false, "ann"), ("c", true, true, "ann")]
    {
        let limited = is_limited.then(|| Arc::new(person("ann")));
        let requester = Requester { is_only_root, limited, ..Requester::new("ann", "token create") };
        let created = bench.write_for(requester, &format!("create-token {name} look"));
        let token = bench.check_token(created["token"].as_str().expect("a token")).expect("it is valid");
        assert_eq!(token.owner, owner, "{name}");
    }
}
