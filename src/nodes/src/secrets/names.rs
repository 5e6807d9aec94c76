//! Recognizes names that suggest a secret, and proposes an encrypted attribute for them.

use crate::schema::{self, CUSTOM_SECRET, DEFINITIONS};

/// The words with which the names of encrypted attributes begin.
const FAMILIES: [&str; 3] = ["secret", "crypted", "nodesecret"];
/// Words that indicate a secret anywhere in a name.
const SECRETS: &[&str] = &[
    "password",
    "passwords",
    "passwd",
    "passphrase",
    "passcode",
    "pwd",
    "pw",
    "pass",
    "psk",
    "secret",
    "secrets",
    "token",
    "tokens",
    "vault",
    "credential",
    "credentials",
    "creds",
    "apikey",
    "privatekey",
    "secretkey",
    "accesskey",
    "authkey",
    "sharedkey",
    "ipmikg",
    "kg",
    "rocommunity",
    "rwcommunity",
    "snmpcommunity",
    "passwort",
    "kennwort",
    "zugangsdaten",
    "passe",
    "mdp",
    "contraseña",
    "contraseñas",
    "contrasena",
    "contrasenas",
    "clave",
    "claves",
    "clé",
    "secrète",
    "secreta",
    "jeton",
    "pin",
    "senha",
    "parola",
    "wachtwoord",
    "lösenord",
    "passord",
    "adgangskode",
    "salasana",
    "hasło",
    "heslo",
    "jelszó",
    "şifre",
    "пароль",
    "密码",
    "密碼",
    "パスワード",
    "비밀번호",
];
/// Endings of compound words that indicate a secret: `rootpw`, `bmcpass`.
const ENDINGS: &[&str] =
    &["password", "passwd", "passphrase", "secret", "token", "apikey", "pwd", "pw", "pass", "passwort"];
/// Words with such an ending that do not indicate a secret.
const ORDINARY: &[&str] =
    &["bypass", "compass", "encompass", "overpass", "underpass", "surpass", "trespass", "multipass"];
/// Words before `key` that indicate a secret: `private_key`, `api-key`.
const KEYS: &[&str] = &[
    "private",
    "api",
    "secret",
    "access",
    "auth",
    "shared",
    "preshared",
    "encryption",
    "encrypt",
    "signing",
    "master",
    "session",
    "rndc",
    "tsig",
    "integrity",
];
/// Words after which a name refers to a secret but does not hold it: `password_policy`, `token_ring`, `key_file`.
const ABOUT: &[&str] = &[
    "policy",
    "policies",
    "rule",
    "rules",
    "expiry",
    "expire",
    "expires",
    "expiration",
    "age",
    "length",
    "len",
    "min",
    "max",
    "ttl",
    "lifetime",
    "days",
    "rotation",
    "file",
    "files",
    "path",
    "dir",
    "directory",
    "url",
    "uri",
    "host",
    "server",
    "addr",
    "address",
    "port",
    "namespace",
    "version",
    "name",
    "type",
    "ring",
    "count",
    "size",
    "complexity",
    "reuse",
    "authentication",
    "auth",
    "enabled",
    "required",
    "algorithm",
    "method",
    "prompt",
    "manager",
    "store",
    "backend",
    "provider",
    "engine",
    "changed",
    "updated",
    "set",
    "lookup",
    "per",
    "limit",
    "role",
    "through",
    "mode",
    "attempts",
];
/// Returns the encrypted attribute to propose for an unknown name; none if the name does not suggest a secret.
pub(crate) fn secret_attribute(name: &str) -> Option<String> {
    let own = name.strip_prefix("custom.").unwrap_or(name);
    let in_family = own.split_once('.').filter(|(family, _)| schema::nearest(family, FAMILIES).is_some());
    // A hint may be more cautious than an import: a key is often public, but proposing encryption for it does no harm.
    let is_suspect =
        |word: &String| word.ends_with("key") || (word.len() < 10 && schema::nearest(word, ["password"]).is_some());
    if in_family.is_none() && !is_secret_name(name) && !words(name).last().is_some_and(is_suspect) {
        return None;
    }
    let secrets = DEFINITIONS.iter().map(|definition| definition.name).filter(|name| schema::is_sealed(name));
    let custom = || format!("{CUSTOM_SECRET}{}", in_family.map_or(own, |(_, rest)| rest));
    Some(schema::nearest(name, secrets).map_or_else(custom, str::to_owned))
}

/// Returns whether a name suggests a secret.
pub fn is_secret_name(name: &str) -> bool {
    let words = words(name);
    // A word does not count if a later one says that the value is only about the secret.
    let first = words.iter().rposition(|word| ABOUT.contains(&word.as_str())).unwrap_or_default();
    let allows_community = words.len() == 1 || words.iter().any(|word| word.starts_with("snmp"));
    let is_pair = |index: usize| {
        let word = words[index].as_str();
        let before = index.checked_sub(1).map_or("", |before| words[before].as_str());
        matches!(word, "key" | "keys") && KEYS.contains(&before) || word == "community" && allows_community
    };
    (first..words.len()).any(|index| is_secret_word(&words[index]) || is_pair(index))
}

fn is_secret_word(word: &str) -> bool {
    let word = word.trim_end_matches(|last: char| last.is_ascii_digit());
    SECRETS.contains(&word) || ENDINGS.iter().any(|ending| word.ends_with(ending)) && !ORDINARY.contains(&word)
}

/// Splits a name into words: at punctuation, and where a capital follows a lowercase letter or a digit.
pub fn words(name: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut was_small = false;
    for letter in name.chars() {
        if !letter.is_alphanumeric() || was_small && letter.is_uppercase() {
            words.push(String::new());
        }
        was_small = letter.is_lowercase() || letter.is_ascii_digit();
        if let (true, Some(word)) = (letter.is_alphanumeric(), words.last_mut()) {
            word.extend(letter.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
