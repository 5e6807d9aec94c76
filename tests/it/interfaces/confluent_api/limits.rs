//! Tests that no client of Confluent's API uses up the memory of a member, or the turns of other users.

use super::*;

fn long_expression() -> Value {
    json!({"expression": format!("{{node}}{}", "x".repeat(16_000))})
}

/// Sends an update on a new connection.
fn send_update(member: &TestMember, path: &str, parameters: &Value) -> Socket {
    let mut socket = Socket::connect(member);
    socket.send(1, json!({"operation": "update", "path": path, "parameters": parameters}).to_string().as_bytes());
    socket
}

/// Takes all turns of this user with replies that are not read.
fn leave_replies_unread(member: &TestMember) -> Vec<Socket> {
    member.ok(&words("node define x[1-100] collective.managercandidates=nobody"));
    let path = "/noderange/everything/attributes/expression";
    let mut unread: Vec<_> = (0..4).map(|_| send_update(member, path, &long_expression())).collect();
    unread.iter_mut().for_each(|socket| drop(socket.receive()));
    unread
}

#[test]
fn unread_replies_hold_up_no_power_command_and_a_waiting_request_ends_with_its_client() {
    let member = start();
    let unread = leave_replies_unread(&member);
    let note = |node: &str, text: String| {
        send_update(&member, &format!("/nodes/{node}/attributes/current"), &json!({"info.note": text}))
    };
    // A large request waits before it is read, and a small one afterwards.
    drop([note("n1", "cancelled".to_owned()), note("n2", "x".repeat(20_000))]);
    let mut half_closed = note("n3", "wanted".to_owned());
    half_closed.close_sending_side();

    assert_eq!(Socket::connect(&member).status("update", "/nodes/n4/power/state", &off()), 200);
    assert_eq!(powered_off(&member), "n4");
    assert_eq!(member.attribute("n3", "info.note"), None);

    drop(unread);
    assert!(contains(&half_closed.reply(), &json!({"info.note": {"value": "wanted"}})));
    assert_eq!(["n1", "n2"].map(|node| member.attribute(node, "info.note")), [None, None]);
}

#[test]
fn requests_wait_while_the_replies_of_their_user_are_unread() {
    let member = start();
    let mut unread = leave_replies_unread(&member);

    let mut waiting = send_update(&member, "/nodes/n1/attributes/current", &json!({"info.note": "fifth"}));
    let other_user = Http::with_token(&member, &words("script edit"));
    assert_eq!(other_user.request("PUT /nodes/n2/attributes/current", &json!({"info.note": "other"})).0, 200);
    assert_eq!(member.attribute("n1", "info.note"), None);

    assert_eq!(unread[0].reply().as_array().map(Vec::len), Some(103));
    assert!(contains(&waiting.reply(), &json!({"info.note": {"value": "fifth"}})));
}

#[test]
fn a_request_beyond_the_memory_budget_is_refused_and_small_ones_are_served() {
    let member = start();
    member.ok(&words("node define x[1-1000] collective.managercandidates=nobody"));
    let mut socket = Socket::connect(&member);
    assert_eq!(socket.status("retrieve", "/nodes/n1/attributes/current", &Value::Null), 200);
    member.leave_memory(60);

    for (path, parameters) in [
        ("/noderange/everything/attributes/expression", long_expression()),
        ("/nodes/n1/attributes/current", json!({"info.note": vec![json!({"": 0}); 100_000]})),
        ("/noderange/", json!({"name": "new[1-90000]"})),
    ] {
        let refused = socket.request("update", path, &parameters);
        assert!(refused[0]["errorcode"] == 503 && refused.to_string().contains("not enough memory"), "{refused}");
    }
    assert_eq!(socket.status("update", "/noderange/rack1/attributes/expression", &long_expression()), 200);
}

#[test]
fn rights_are_checked_before_new_names_are_expanded_and_overlong_names_are_refused() {
    let member = start();
    let create = |http: &Http, names: &str| http.request("POST /noderange/", &json!({"name": names})).0;
    let (viewer, editor) = (words("viewer look"), words("editor edit"));
    let (viewer, editor) = (Http::with_token(&member, &viewer), Http::with_token(&member, &editor));
    for names in [format!("{}[1-99990]", "a".repeat(20_000)), "a1-a999999".to_owned()] {
        assert_eq!((create(&viewer, &names), create(&editor, &names)), (403, 400));
    }
    assert_eq!(create(&editor, "a[1-3]"), 200);

    let abbreviate = |length| viewer.request("PUT /noderange//abbreviate", &json!({"nodes": ["a".repeat(length)]})).0;
    assert_eq!((abbreviate(253), abbreviate(254)), (200, 400));
}

#[test]
fn long_inherited_values_are_sent_a_few_nodes_at_a_time() {
    let member = start();
    member.ok(&words("node define x[1-100] collective.managercandidates=nobody"));
    for number in 1..=8 {
        member.ok(&["attrib", "--group", "everything", &format!("custom.a{number}={}", "x".repeat(60_000))]);
    }
    let request = json!({"operation": "retrieve", "path": "/noderange/everything/attributes/current"}).to_string();
    member.leave_memory(100);

    // A hundred nodes for each of these replies would take 190 MB.
    let mut unread: Vec<_> = (0..4).map(|_| Socket::connect(&member)).collect();
    for socket in &mut unread {
        socket.send(1, request.as_bytes());
        assert!(String::from_utf8_lossy(&socket.receive().1).contains("databynode"));
    }
    assert_eq!(member.attribute("x1", "custom.a8").map(|value| value.len()), Some(60_000));
}
