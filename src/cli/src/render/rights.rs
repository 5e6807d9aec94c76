//! Formats granted rights and API tokens as tables.

use collective_api::{ApiToken, Rights, Tokens};
use collective_nodes::attributes::EVERYTHING;

use super::Style;

/// Formats a row for each group or user and noderange.
pub(super) fn table(found: &Rights, style: Style) -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for granted in &found.rights {
        let (to, range) = (granted.to.to_string(), granted.noderange.as_deref().unwrap_or(EVERYTHING));
        if let Some(row) = rows.iter_mut().find(|row| row[0] == to && row[2] == range) {
            row[1] += &format!(",{}", granted.right);
            continue;
        }
        let nodes = granted.problem.as_ref().map_or_else(|| granted.nodes.to_string(), |why| format!("0: {why}"));
        rows.push(vec![to, granted.right.to_string(), range.to_owned(), nodes]);
    }
    style.table(&["WHO", "RIGHTS", "FOR", "NODES"], rows)
}

/// Formats a row for each token.
pub(super) fn tokens(found: &Tokens, style: Style) -> String {
    let row = |token: &ApiToken| {
        let rights = token.rights.iter().map(|it| match &it.noderange {
            Some(noderange) => format!("{} for {noderange}", it.right),
            None => it.right.to_string(),
        });
        let rights =
            if token.rights.is_empty() { "read only".to_owned() } else { rights.collect::<Vec<_>>().join("; ") };
        let time = i64::try_from(token.expires_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        let time = time.map(|time| time.strftime("%F %R UTC").to_string()).unwrap_or_default();
        vec![token.name.clone(), token.owner.clone(), if token.expired { "expired".to_owned() } else { time }, rights]
    };
    style.table(&["TOKEN", "OWNER", "EXPIRES", "RIGHTS"], found.tokens.iter().map(row).collect())
}
