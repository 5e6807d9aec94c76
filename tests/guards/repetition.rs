//! Which requests a client may send again when their outcome is unknown.

use super::*;

#[test]
fn only_requests_that_change_nothing_are_repeatable() {
    let changes = [
        "run n1 power reset",
        "set n1 custom.a=1",
        "define n1",
        "remove n1",
        "rename n1 n2",
        "claim n1",
        "reserve n1",
        "deploy n1 os",
        "cancel n1",
        "start n1 ticket",
        "create-token ci",
        "revoke-token ci",
        "grant ops look",
        "leave",
        "gencert",
        r#"adopt {"machines":[]}"#,
        r#"invite {"name":"m2","role":"voter","ttl_ms":1,"uses":1}"#,
        r#"revoke-invite {"name":"m2"}"#,
        r#"join {"token":"t","wait_ms":1}"#,
        r#"set-addresses {"member":"m2","addresses":[]}"#,
        r#"hand-over {"nodes":["n1"],"to":"m2"}"#,
        r#"undo {"change":"x"}"#,
        r#"import {"format":"csv","document":""}"#,
        r#"console {"node":"n1","viewer":1,"typed":"reboot"}"#,
        r#"at console {"node":"n1","viewer":1,"typed":"reboot"}"#,
    ];
    for line in changes {
        assert!(!request(line).is_repeatable(), "{line}");
    }
    let reads = [
        "status",
        "history n1",
        "plan-undo n1",
        "boot-settings n1 ticket",
        "preview define n1",
        r#"remove-nodes {"nodes":"n1","dry_run":true}"#,
        r#"undo {"change":"x","dry_run":true}"#,
        r#"import {"format":"csv","document":"","dry_run":true}"#,
        r#"at console {"node":"n1","viewer":1}"#,
    ];
    for line in reads {
        assert!(request(line).is_repeatable(), "{line}");
    }
}
