//! Interprets what restic prints. The tests contain real output of versions 0.14 and 0.18.

use serde_json::Value;

use crate::volumes::commands::Damage;

/// The most bytes of one line of restic in a message. A message has up to three, and is stored in the cluster.
const LONGEST_LINE: usize = 180;
/// The beginnings of lines that explain nothing: stack traces, general advice, and restic's reply to a signal.
const NOISE: [&str; 13] = [
    "\t",
    "github.com/",
    "golang.org/",
    "main.",
    "runtime.",
    "http",
    "restic repair",
    "Please ",
    "The repository contains damaged",
    "The repository is damaged",
    "Damaged pack files can",
    "the `unlock` command",
    "storage ID",
];

/// ssh cannot ask whether to trust a host, and the agent's unit does not let it store the answer.
const UNKNOWN_HOST_KEY: &str =
    "add the SFTP host's current key to /root/.ssh/known_hosts on every server";
/// restic sometimes exits before it has passed on the error of ssh.
const SSH_FAILED: &str = "check that every server has an SSH key for the SFTP host in /root/.ssh, and the host's key in /root/.ssh/known_hosts";

/// With `--json`, restic prints errors as JSON objects.
fn plain(line: &str) -> String {
    let Ok(Value::Object(object)) = serde_json::from_str(line) else {
        return line.to_owned();
    };
    let error = object.get("error").unwrap_or(&Value::Null);
    let message = object.get("message").unwrap_or(&error["message"]);
    match (message.as_str(), object.get("item").and_then(Value::as_str)) {
        (Some(message), _) => message.to_owned(),
        (None, Some(item)) => format!("cannot read {item}: {error}"),
        (None, None) => line.to_owned(),
    }
}

/// Explains a failure with restic's verdict and the first and last error before it, since the verdict is often
/// only a count. The login in the repository's `address` is removed. Returns `None` if restic gave no reason.
pub(super) fn reason(stderr: &str, address: &str) -> Option<String> {
    let login = address
        .split_once("://")
        .and_then(|(_, rest)| rest.rsplit_once('@'));
    let shorten = |line: &str| {
        let mut line = line.replace("Fatal: ", "");
        if let Some((login, _)) = login {
            line = line.replace(&format!("{login}@"), "");
        }
        let line = line.trim().trim_end_matches('.');
        // A Go error ends with its root cause, so the middle is what can be left out.
        match line.len().checked_sub(LONGEST_LINE) {
            None | Some(0) => line.to_owned(),
            Some(excess) => {
                let start = line.floor_char_boundary(LONGEST_LINE / 2);
                let end = line.floor_char_boundary(LONGEST_LINE / 2 + excess);
                format!("{}...{}", &line[..start], &line[end..])
            }
        }
    };
    let is_noise = |line: &str| {
        line.trim().is_empty()
            || line.contains("received, cleaning up")
            || line.contains("context canceled")
            || NOISE.iter().any(|noise| line.starts_with(noise))
    };
    let mut verdict = None;
    let mut first = None;
    let mut last = None;
    for line in stderr.lines().map(plain).filter(|line| !is_noise(line)) {
        if line.starts_with("Fatal: ") {
            verdict = Some(line);
            break;
        }
        *(if first.is_none() {
            &mut first
        } else {
            &mut last
        }) = Some(line);
    }
    let lines = [verdict, first, last].into_iter().flatten();
    let mut lines: Vec<String> = lines.map(|line| shorten(&line)).collect();
    lines.dedup();
    if stderr.contains("Host key verification failed") {
        lines.push(UNKNOWN_HOST_KEY.to_owned());
    } else if stderr.contains("unable to start the sftp session")
        && !stderr.contains("subprocess ssh")
    {
        lines.push(SSH_FAILED.to_owned());
    }
    (!lines.is_empty()).then(|| lines.join("; "))
}

/// Interprets a failed `restic check`. Returns `None` if the check could not run, which says nothing about the data.
pub(super) fn damage(stderr: &str, address: &str) -> Option<Damage> {
    let verdicts = ["repository contains errors", "LoadIndex returned errors"];
    if !verdicts.iter().any(|verdict| stderr.contains(verdict)) {
        return None;
    }
    let mut damage = Damage {
        reason: reason(stderr, address).unwrap_or_default(),
        ..Damage::default()
    };
    for line in stderr.lines() {
        let mismatch = line.strip_prefix("Pack ID does not match, want ");
        let named = mismatch.or(line.strip_prefix("pack "));
        let Some((id, problem)) = named.and_then(|rest| rest.split_at_checked(64)) else {
            continue;
        };
        let is_harmless = ["not referenced", "several indexes", "a mix of"];
        if !id.bytes().all(|digit| digit.is_ascii_hexdigit())
            || is_harmless.iter().any(|text| problem.contains(text))
        {
            continue;
        }
        let is_corrupt = mismatch.is_some()
            || problem.starts_with(" contains ") && !problem.contains("download error")
            || problem.starts_with(": unexpected file size");
        if is_corrupt {
            damage.corrupt.insert(id.to_owned())
        } else {
            damage.unreadable.insert(id.to_owned())
        };
    }
    Some(damage)
}

/// Returns the major and minor number from the output of `restic version`.
pub(super) fn version(stdout: &str) -> Option<(u32, u32)> {
    let mut numbers = stdout.split_whitespace().nth(1)?.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::error::refused;

    #[test]
    fn a_wrong_key_and_a_lock_are_recognized_in_the_message_of_another_node() {
        let locked = "unable to create lock in backend: repository is already locked exclusively by PID 7 on s1 by root (UID 0, GID 0)";
        for (stderr, expected) in [
            ("Fatal: wrong password or no key found", (true, false)),
            (locked, (false, true)),
            ("Fatal: There were 1 errors", (false, false)),
        ] {
            let reason = reason(stderr, "").unwrap();
            let error = refused(format!("s2: restic backup failed: {reason}"));
            let found = (error.is_wrong_key(), error.is_repository_locked());
            assert_eq!(found, expected, "{stderr}");
        }
    }

    #[test]
    fn a_failure_has_restic_s_own_reason_and_no_password() {
        let address = "rest:https://me:secret@host/db";
        for (stderr, expected) in [
            (
                "Fatal: create repository at rest:https://me:secret@host/db failed\nIs there one?",
                "create repository at rest:https://host/db failed",
            ),
            (
                "ignoring error for /data/t: ciphertext verification failed\nFatal: There were 1 errors\n\n",
                "There were 1 errors; ignoring error for /data/t: ciphertext verification failed",
            ),
            (
                r#"{"message_type":"exit_error","code":12,"message":"Fatal: wrong password or no key found"}"#,
                "wrong password or no key found",
            ),
            (
                "{\"message_type\":\"error\",\"error\":{\"message\":\"tree a5 could not be loaded\"},\"item\":\"/data\"}\n\
                 {\"message_type\":\"exit_error\",\"code\":3,\"message\":\"Warning: at least one source file could not be read\"}",
                "tree a5 could not be loaded; Warning: at least one source file could not be read",
            ),
            (
                "Stat(<config/>) returned error, retrying after 1s: Access Denied.\n\
                 \u{1b}[2Ksignal interrupt received, cleaning up\nFatal: unable to open config file: context canceled",
                "Stat(<config/>) returned error, retrying after 1s: Access Denied",
            ),
            (
                "subprocess ssh: Host key verification failed.\nFatal: unable to start the sftp session",
                "unable to start the sftp session; subprocess ssh: Host key verification failed; \
                 add the SFTP host's current key to /root/.ssh/known_hosts on every server",
            ),
            (
                "Fatal: unable to start the sftp session",
                "unable to start the sftp session; check that every server has an SSH key for the SFTP host in \
                 /root/.ssh, and the host's key in /root/.ssh/known_hosts",
            ),
            (
                "no space left on device\nmain.runBackup\n\t/restic/cmd_backup.go:7\nruntime.goexit",
                "no space left on device",
            ),
        ] {
            assert_eq!(reason(stderr, address).unwrap(), expected);
        }
        assert_eq!(reason("\n", address), None);
        let long = reason(&format!("Save: {}: disk full", "ä".repeat(999)), "").unwrap();
        assert!(long.len() < 190 && long.starts_with("Save") && long.ends_with("disk full"));
    }

    #[test]
    fn only_packs_with_wrong_content_count_as_corrupt() {
        let id = "a5".repeat(32);
        for (line, expected) in [
            ("Pack ID does not match, want ID, got 36bf", (1, 0)),
            ("pack ID contains 2 errors: [blob 00dd: ...]", (1, 0)),
            ("pack ID: unexpected file size: got 9, expected 10", (1, 0)),
            (
                "pack ID contains 1 errors: [partial download error: EOF]",
                (0, 1),
            ),
            ("pack ID: does not exist", (0, 1)),
            ("pack ID failed to download: connection refused", (0, 1)),
            ("pack ID: not referenced in any index", (0, 0)),
            ("  tree ID: file \"t\" blob 00dd not found in index", (0, 0)),
        ] {
            let line = line.replace("want ID", &format!("want {id}"));
            let line = line.replace("pack ID", &format!("pack {id}"));
            let found = damage(&format!("{line}\nFatal: repository contains errors"), "").unwrap();
            assert_eq!(
                (found.corrupt.len(), found.unreadable.len()),
                expected,
                "{line}"
            );
        }
        assert!(damage("Fatal: wrong password or no key found", "").is_none());
    }

    #[test]
    fn the_version_is_read() {
        let printed = "restic 0.18.1-dev (compiled manually) compiled with go1.25.1 on linux/amd64";
        assert_eq!(version(printed), Some((0, 18)));
    }
}
