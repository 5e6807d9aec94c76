//! Heuristics that detect, by name or value, which imported variables probably hold a secret.
//!
//! A false positive is better than a missed secret, as long as the user is informed. Values that only relate to
//! secrets, such as a password policy or the path of a key, are not secrets.

pub(super) use collective_nodes::secrets::names::{is_secret_name, words};
pub(super) use collective_nodes::secrets::values::{is_meaningful, is_secret, is_secret_value};

use super::tree::Tree;

/// Returns the key of the secret in an object such as `{"name": "DB_PASSWORD", "value": "..."}`.
pub(super) fn beside_its_name(object: &Tree<'_>) -> Option<String> {
    let is_value = |key: &str| ["value", "val", "content", "data", "default"].contains(&&*key.to_lowercase());
    let (values, others): (Vec<_>, Vec<_>) = object.entries().into_iter().partition(|(key, _)| is_value(key));
    let (key, _) = values.iter().find(|(_, value)| value.text().is_none_or(|text| is_meaningful(&text)))?;
    others.iter().filter_map(|(_, name)| name.text()).any(|name| is_secret_name(&name)).then(|| key.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_recognized_by_its_name() {
        for name in [
            "password",
            "ansible_password",
            "ansible_become_pass",
            "bmcpass",
            "rootpw",
            "db_pwd",
            "API_TOKEN",
            "apiKey",
            "secret.ipmikg",
            "vault_x",
            "snmp_community",
            "snmp.community",
            "ipmi.password",
            "users.passwd",
            "private_key",
            "aws_secret_access_key",
            "dbPassword",
            "wifi-psk",
            "password1",
            "bmc_login.password",
            "token_secret",
        ] {
            assert!(is_secret_name(name), "{name}");
        }
        for name in [
            "token_ring",
            "password_policy",
            "passwordPolicy",
            "ansible_ssh_private_key_file",
            "public_key",
            "compass",
            "passenger",
            "bypass",
            "bgp_community",
            "keyboard",
            "vault_addr",
            "password_min_length",
            "owner",
            "key",
            "tokenizer",
            "secretary",
            "monkey",
            "max_password_age",
            "ssh_host_key_algorithms",
        ] {
            assert!(!is_secret_name(name), "{name}");
        }
    }

    #[test]
    fn a_secret_is_recognized_by_its_value() {
        for value in [
            "$ANSIBLE_VAULT;1.1;AES256\n3132",
            "-----BEGIN OPENSSH PRIVATE KEY-----\nx",
            "postgres://app:hush@db/x",
            "host=db password=hush",
            "-o ProxyCommand='sshpass -p hush ssh gw'",
            "$6$salt$hash",
            "root:hush@10.0.1.1",
            "Password: hush",
        ] {
            assert!(is_secret("x", value), "{value}");
        }
        for value in [
            "https://example.com/a:b@c",
            "ssh://git@example.com/x",
            "-----BEGIN CERTIFICATE-----\nx",
            "ask Ann for the password: she knows it",
            "password_policy=strict",
            "$5 a month",
            "expiration=no,reuse=yes",
        ] {
            assert!(!is_secret("x", value), "{value}");
        }
        assert!(!is_secret("password_authentication", "no") && !is_secret("password", ""));
        assert!(!is_secret("use_password", "yes") && is_secret("password", "1234"));
    }

    #[test]
    fn bmc_credentials_are_found_among_command_options() {
        for value in ["U:ops,P:hush", "P:hush", "ipmitool -H h -U ops -P hush sol", "-I lanplus -U a -P b"] {
            assert!(is_secret_value(value), "{value}");
        }
        for value in ["scp -P 2222 x", "profile:compute,P:", "U:ops"] {
            assert!(!is_secret_value(value), "{value}");
        }
    }
}
