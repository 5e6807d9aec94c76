//! Tests that an export has the same values whether the client or the daemon evaluates them.

use crate::support::commands::words;
use crate::support::test_member::Plan;

#[test]
fn an_export_without_secrets_equals_one_with_them_if_there_are_none() {
    let member = Plan::new("mgt1").lan().start();
    for line in [
        "attrib --group everything dns.domain=example.org custom.level=everything",
        "group define a bmc=10.0.{n1/250}.{n1%250+1} custom.level=a custom.copy={custom.own}-{custom.level}",
        "group define b custom.level=b custom.none={n2} custom.braces:={x}",
        "group define gone custom.gone=1",
        "group define odd noderange=~[13579]$",
        "node define n[1-450] groups=a custom.own={n1*2}",
        "attrib n[100-300] groups=b,gone,a",
        "attrib n[250-260] custom.level= custom.k10=x custom.k9=y",
        "node define plain",
        "group remove gone -y",
        "group rename b c",
        "node rename -y n7 seven7 --anyway",
    ] {
        member.ok(&words(line));
    }

    for nodes in ["", "n[440-450],n255,plain", "odd"] {
        for format in ["csv", "ansible", "confluent"] {
            let export = format!("node export --format {format} {nodes}");
            let by_client = member.ok(&words(export.trim()));
            assert!(by_client.contains("n255") && !by_client.contains("gone"), "{export}");
            assert_eq!(by_client, member.ok(&words(format!("{} --secrets", export.trim()).as_str())), "{export}");
        }
    }
    assert!(member.ok(&words("node export --format csv n255")).contains("510-"));
}
