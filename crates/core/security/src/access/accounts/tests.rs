//! Tests of the stored form, and of the rules and limits of changes.

use super::change::{KEEP_ENDED_MS, MAX_BYTES, MAX_GRANTS, MAX_TOKENS, MAX_USER_TOKENS, MAX_USERS};
use super::*;
use std::num::NonZeroU32;

fn grants(texts: &[&str]) -> Vec<Grant> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn create(user: &str, granted: &[&str]) -> Change {
    Change::CreateUser { user: user.to_owned(), grants: grants(granted), password: None }
}

fn token(id: usize, user: &str, lifetime_ms: Option<u64>) -> Change {
    let (id, user) = (format!("{id:016x}"), user.to_owned());
    Change::CreateToken { id, user, name: "ci".to_owned(), hash: Digest([2; 32]), lifetime_ms }
}

fn revoke(id: usize) -> Change {
    Change::RevokeToken { id: format!("{id:016x}") }
}

fn regrant(user: &str, add: &[&str], remove: &[&str]) -> Change {
    Change::Grants { user: user.to_owned(), add: grants(add), remove: grants(remove) }
}

fn after(changes: impl IntoIterator<Item = Change>) -> Accounts {
    let empty = Accounts { decoy: Digest([1; 32]), ..Accounts::new("g".to_owned()).unwrap() };
    changes.into_iter().fold(empty, |accounts, change| accounts.changed("c", &change, 5).unwrap())
}

fn refusal(accounts: &Accounts, change: Change) -> ProblemKind {
    accounts.changed("c", &change, 5).unwrap_err().kind
}

#[test]
fn the_stored_form_has_golden_bytes() {
    // The keys are those of the example in RFC 7677.
    let salt = [91, 109, 153, 104, 157, 18, 53, 142, 236, 160, 75, 20, 18, 54, 250, 129];
    let password = Some(Verifier::derive("pencil", salt, NonZeroU32::new(4_096).unwrap()));
    let user = Change::CreateUser { user: "ann".to_owned(), grants: grants(&["read:map:a*", "admin"]), password };
    let accounts = after([user, token(7, "ann", Some(10)), revoke(7)]);
    let golden = concat!(
        "\u{1}",
        r#"{"grid":"g","generation":3,"decoy":"0101010101010101010101010101010101010101010101010101010101010101","#,
        r#""changes":["c","c","c"],"users":{"ann":{"grants":["admin","read:map:a*"],"password":{"iterations":4096,"#,
        r#""salt":[91,109,153,104,157,18,53,142,236,160,75,20,18,54,250,129],"#,
        r#""stored_key":"586e5df283e6dceb5c3e791d8b8528ec191e664045ce971792e2e6b5bb13e2a6","#,
        r#""server_key":"c1f3cbc1c13a9d35a14c0990eed97629ea225863e566a4314ab99f3f00e5d9d5"},"created_ms":5}},"#,
        r#""tokens":{"0000000000000007":{"user":"ann","name":"ci","#,
        r#""hash":"0202020202020202020202020202020202020202020202020202020202020202","#,
        r#""created_ms":5,"expires_ms":15,"revoked_ms":5}}}"#
    );
    assert_eq!(String::from_utf8(accounts.encode().unwrap()).unwrap(), golden);
    assert_eq!(Accounts::decode(golden.as_bytes()).unwrap(), accounts);
    assert!(!format!("{accounts:?}").contains("586e"));
    for length in 0..golden.len() {
        assert!(Accounts::decode(&golden.as_bytes()[..length]).is_err());
    }
    assert!(Accounts::decode(golden.replace('\u{1}', "\u{2}").as_bytes()).is_err());

    let later = Accounts::decode(golden.replace(r#""created_ms":5"#, r#""created_ms":5,"x":1"#).as_bytes()).unwrap();
    let rewritten = later.changed("d", &create("bob", &[]), 5).unwrap().encode().unwrap();
    assert_eq!(String::from_utf8(rewritten).unwrap().matches(r#""x":1"#).count(), 2);
}

#[test]
fn a_changed_byte_is_refused_or_read_consistently() {
    let stored = after([create("ann", &["admin", "read:map:a*"]), token(7, "ann", Some(10))]).encode().unwrap();
    for at in 0..stored.len() {
        for byte in *b"\0\"\\{]:*0g\xff" {
            let mut changed = stored.clone();
            changed[at] = byte;
            match Accounts::decode(&changed) {
                Ok(accounts) => assert_eq!(Accounts::decode(&accounts.encode().unwrap()).unwrap(), accounts),
                Err(problem) => assert!(!problem.cause.contains("0202"), "it quotes a hash: {problem}"),
            }
        }
    }
}

#[test]
fn there_is_always_an_admin() {
    let delete = || Change::DeleteUser { user: "ann".to_owned() };
    assert_eq!(refusal(&after([]), create("ann", &["write", "admin:map:*"])), ProblemKind::Conflict);
    let one = after([create("ann", &["admin"]), create("bob", &["write"])]);
    assert_eq!(refusal(&one, delete()), ProblemKind::Conflict);
    assert_eq!(refusal(&one, regrant("ann", &["write"], &["admin"])), ProblemKind::Conflict);
    let two = after([create("ann", &["admin"]), create("bob", &["admin"]), token(1, "ann", None), delete()]);
    assert_eq!((two.users().len(), two.tokens().len()), (1, 0));
}

#[test]
fn an_admin_is_usable_only_with_valid_credentials() {
    let accounts =
        after([create("ann", &["admin"]), create("bob", &[]), token(1, "bob", None), token(2, "ann", Some(10))]);
    assert!(accounts.has_usable_admin(14) && !accounts.has_usable_admin(15));
    assert!(!accounts.changed("c", &revoke(2), 5).unwrap().has_usable_admin(5));
}

#[test]
fn bad_changes_are_refused() {
    let accounts = after([create("ann", &["admin", "read:map:a*"])]);
    let cases = [
        (create("ann", &[]), ProblemKind::Conflict),
        (create("", &[]), ProblemKind::Invalid),
        (create("a:b", &[]), ProblemKind::Invalid),
        (create("$token", &[]), ProblemKind::Invalid),
        (create(&"a".repeat(65), &[]), ProblemKind::Invalid),
        (regrant("ann", &[], &["read:map:ab"]), ProblemKind::NotFound),
        (token(1, "bob", None), ProblemKind::NotFound),
        (token(1, "ann", Some(0)), ProblemKind::Invalid),
        (token(1, "ann", Some(u64::MAX)), ProblemKind::Invalid),
        (revoke(1), ProblemKind::NotFound),
    ];
    for (change, kind) in cases {
        assert_eq!(refusal(&accounts, change.clone()), kind, "{change:?}");
    }
    let problem = accounts.changed("c", &Change::RevokeToken { id: "ks_secret".to_owned() }, 5).unwrap_err();
    assert!(!problem.to_string().contains("secret"));
}

#[test]
fn users_grants_and_bytes_are_limited() {
    let mut accounts = after([create("ann", &["admin"])]);
    let many: Vec<String> = (0..=MAX_GRANTS).map(|at| format!("read:map:{at:0128}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(refusal(&accounts, create("bob", &many)), ProblemKind::Limit);
    while let Ok(next) = accounts.changed("c", &create(&accounts.generation().to_string(), &many[1..]), 5) {
        accounts = next;
    }
    assert!((MAX_BYTES - 10_000..=MAX_BYTES).contains(&accounts.encode().unwrap().len()));
    let full = after((0..MAX_USERS).map(|at| create(&at.to_string(), &["admin"])));
    assert_eq!(refusal(&full, create("bob", &[])), ProblemKind::Limit);
}

#[test]
fn tokens_are_limited_and_ended_ones_give_way() {
    let mut accounts = after((0..=MAX_TOKENS / MAX_USER_TOKENS).map(|at| create(&at.to_string(), &["admin"])));
    for id in 0..MAX_TOKENS {
        accounts.tokens.extend(
            after([create("x", &["admin"]), token(id, "x", None)])
                .tokens
                .into_iter()
                .map(|(key, token)| (key, Token { user: (1 + id / MAX_USER_TOKENS).to_string(), ..token })),
        );
    }
    assert_eq!(refusal(&accounts, token(MAX_TOKENS, "0", None)), ProblemKind::Limit);
    let accounts = accounts.changed("c", &revoke(0), 5).unwrap();
    assert_eq!(refusal(&accounts, token(MAX_TOKENS, "2", None)), ProblemKind::Limit);
    assert_eq!(accounts.changed("c", &token(MAX_TOKENS, "0", None), 5).unwrap().tokens().len(), MAX_TOKENS);
    let later = accounts.changed("c", &create("bob", &[]), 5 + KEEP_ENDED_MS).unwrap();
    assert_eq!(later.tokens().len(), MAX_TOKENS - 1);
}

#[test]
fn an_unknown_name_has_a_stable_verifier_of_its_own() {
    let accounts = after([create("ann", &["admin"])]);
    assert_eq!(accounts.verifier("ann"), accounts.verifier("ann"));
    assert_ne!(accounts.verifier("ann"), accounts.verifier("bob"));
    assert!(!accounts.verifier("ann").matches(""));
}
