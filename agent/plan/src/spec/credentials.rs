//! Recognizes credentials by their names and by their forms. A false alarm only hides a harmless value.

use std::sync::LazyLock;

use regex::Regex;

/// These suggest a credential anywhere in a name, as in `PGPASSWORD`.
const NAME_PARTS: [&str; 7] = [
    "passw",
    "passphrase",
    "secret",
    "token",
    "credential",
    "authorization",
    "webhook",
];
/// These suggest a credential only at the end of a word: `requirepass` and `apikey`, but not `keycloak`.
const WORD_ENDINGS: [&str; 12] = [
    "pass", "pwd", "pw", "psk", "key", "keys", "auth", "login", "dsn", "salt", "cookie", "sig",
];

/// The forms of values that contain a credential.
const FORMS: [&str; 9] = [
    // A URL or data source name with a user: `postgres://shop:x@db`, `shop:x@tcp(db)`.
    r":\S.*@",
    r"(?i:\b(bearer|basic) \S{6,})",
    // A password hash, as in basic auth.
    r"\$(2[abxy]|apr1|argon2\w*|[156y])\$|\{SHA\}",
    r"PRIVATE KEY-----",
    // Tokens with a well-known prefix, and JSON Web Tokens.
    r"\b(gh[opsu]_|github_pat_|glpat-|xox[abps]-|[sr]k_(live|test)_|sk-|hvs\.|AKIA|eyJ)[\w-]{12,}",
    // A long hexadecimal or base64 string.
    r"[A-Za-z0-9+]{32,}",
    // Short options that take a password.
    r"\b(mysql|mariadb|mongo|sshpass)\w*\s(.*\s)?-p",
    r"\b(redis|valkey)-cli\s(.*\s)?-a\s",
    r"(^|\s)(-u|--user)[\s=]?\S*[A-Za-z]\S*:\S",
];

static FORM: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(&FORMS.join("|")).ok());
/// Finds the names in `--name value`, `name=value` and `"name": value`.
static SETTING: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"(?:^|[\s"'])--?(?<flag>[\w.-]+)|(?<name>[\w.-]+)["']?\s?[=:]"#).ok()
});

/// Whether the value of a variable, label or option with this name looks like a credential.
pub(crate) fn is_credential(name: &str, value: &str) -> bool {
    let (Some(form), Some(setting)) = (FORM.as_ref(), SETTING.as_ref()) else {
        return true;
    };
    let mut names_in_value = setting
        .captures_iter(value)
        .filter_map(|found| found.name("flag").or_else(|| found.name("name")));
    is_named_credential(name, value)
        || form.is_match(value)
        || names_in_value.any(|name| is_credential_name(name.as_str()))
        || (value.contains("hooks.slack.com/") || value.contains("/api/webhooks/"))
}

/// A stricter test, for values that are left out instead of masked: only the name or a password in a URL counts.
pub fn is_evident_credential(name: &str, value: &str) -> bool {
    let has_token = value.contains("://") && query(value).any(|(name, _)| is_credential_name(name));
    is_named_credential(name, value)
        || has_token
        || url_password(value).is_some_and(|password| !begins_with_port(password))
}

/// `https://host:8443/@me` has no password, but a password in Base64 may have a slash.
pub(super) fn begins_with_port(password: &str) -> bool {
    let parts = password.split_once('/');
    parts.is_some_and(|(port, _)| port.parse::<u16>().is_ok())
}

pub(super) fn url_password(value: &str) -> Option<&str> {
    let (user, _) = value.split_once("://")?.1.rsplit_once('@')?;
    Some(user.split_once(':')?.1)
}

/// The names and values in the query of a URL or path.
pub(super) fn query(url: &str) -> impl Iterator<Item = (&str, &str)> {
    let parameters = url
        .split_once('?')
        .into_iter()
        .flat_map(|(_, query)| query.split('&'));
    parameters.map(|parameter| parameter.split_once('=').unwrap_or(("", parameter)))
}

fn is_named_credential(name: &str, value: &str) -> bool {
    // By convention `PASSWORD_FILE` holds the path of a secret, not the secret.
    let is_path = name.to_ascii_lowercase().ends_with("file") && value.starts_with('/');
    is_credential_name(name) && !is_path
}

fn is_credential_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(|c: char| !c.is_ascii_alphabetic());
    NAME_PARTS.iter().any(|part| name.contains(part))
        || words.any(|word| WORD_ENDINGS.iter().any(|end| word.ends_with(end)))
}

#[cfg(test)]
mod tests {
    use super::is_credential;

    #[test]
    fn credentials_are_recognized_by_name_or_form() {
        for (name, value) in [
            ("PGPASSWORD", "x"),
            ("DB_PASS", "x"),
            ("stripeApiKey", "x"),
            ("SECRET_KEY_BASE", "/starts-like-a-path"),
            ("swarmer.login", "ann:x"),
            ("traefik.http.middlewares.a.basicauth.users", "ann:x"),
            ("splunk-token", "x"),
            ("DATABASE_URL", "postgres://shop:a/b@db/shop"),
            ("DATABASE_URL", "postgres://shop:correct horse@db/shop"),
            ("CACHE", "redis://:x@cache"),
            ("DATABASE", "shop:x@tcp(db)/shop"),
            ("DATABASE", "Server=db;User Id=shop;Password=x"),
            ("FEED", "https://example.com/feed?page=1&api_key=x"),
            ("SETTINGS", r#"{"user": "ann", "password": "x"}"#),
            ("JAVA_OPTS", "-Xmx1g -Djavax.net.ssl.keyStorePassword=x"),
            ("USERS", "ann:$apr1$abc$def"),
            ("GITHUB", "ghp_0123456789abcdef"),
            ("SEED", "0123456789abcdef0123456789abcdef"),
            ("ALERTS", "https://hooks.slack.com/services/T0/B0/x"),
            ("", "redis-server --appendonly --requirepass x"),
            ("", "serve --verbose --token x"),
            ("", "CMD mysqladmin ping -uroot -px"),
            ("", "CMD redis-cli -a x ping"),
            ("", "CMD curl -u elastic:x localhost:9200"),
            ("", "CMD curl -H Authorization: x localhost"),
        ] {
            assert!(is_credential(name, value), "{name}={value}");
        }
    }

    #[test]
    fn ordinary_settings_are_not_credentials() {
        for (name, value) in [
            ("LEVEL", "debug"),
            ("KEYCLOAK_URL", "https://sso.example.com:8443/realms/shop"),
            ("AUTHOR", "ann@example.com"),
            ("POSTGRES_PASSWORD_FILE", "/run/secrets/db_password"),
            ("DATABASE_URL", "postgres://db:5432/shop"),
            ("swarmer.host", "shop.example.com"),
            ("", "httpd -f -p 8080 -h /site"),
            ("", "CMD pg_isready -U shop"),
        ] {
            assert!(!is_credential(name, value), "{name}={value}");
        }
    }
}
