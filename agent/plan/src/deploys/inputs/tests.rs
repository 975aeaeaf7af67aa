use super::*;
use crate::stacks::stack_changes::{Change, ServiceChanges};

fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

fn checkout(repository: &str, path: &str) -> Checkout {
    Checkout {
        repositories: set(repository),
        path: path.to_owned(),
        ..Checkout::default()
    }
}

struct Case {
    now: ProjectInputs,
    unset: BTreeSet<String>,
    missing_files: BTreeSet<String>,
    knows_commit: bool,
    orphans: BTreeSet<String>,
    act: Act,
    key: &'static str,
}

/// The mistakes of a deploy from another directory, after this edit of it.
fn input_checks(edit: impl FnOnce(&mut Case)) -> String {
    let before = ProjectInputs {
        files: set("docker-compose.yml compose.prod.yml"),
        env_files: set("staging.env"),
        variables: set("PASSWORD"),
        optional_files: set("local.env"),
        directory: 1,
        git: Some(checkout("example.com/a/shop", "docker/")),
        ..ProjectInputs::default()
    };
    let mut case = Case {
        now: ProjectInputs {
            directory: 2,
            ..before.clone()
        },
        unset: set("NEVER_SET"),
        missing_files: BTreeSet::new(),
        knows_commit: false,
        orphans: BTreeSet::new(),
        act: Act::Update,
        key: "command",
    };
    edit(&mut case);
    let stack = Stack {
        from_environment: [(
            "web".to_owned(),
            ["command", "image"].map(|key| vec![key.to_owned()]).into(),
        )]
        .into(),
        ..Stack::default()
    };
    let change = Change {
        key: vec![case.key.to_owned()],
        from: None,
        to: None,
    };
    let web = ServiceChanges {
        name: "web".to_owned(),
        act: case.act,
        changes: vec![change],
        how: String::new(),
    };
    let comparison = Comparison {
        before: &before,
        now: &case.now,
        unset: &case.unset,
        missing_files: &case.missing_files,
        knows_commit: case.knows_commit,
        orphans: &case.orphans,
    };
    comparison
        .input_checks(
            &stack,
            &StackPlan {
                services: vec![web],
                ..StackPlan::default()
            },
        )
        .concat()
}

#[test]
fn the_same_project_from_another_place_is_no_slip() {
    let edits: [fn(&mut Case); 8] = [
        |_| {},
        |case| case.now.git = None,
        |case| case.now.env_files.clear(),
        |case| case.now.variables.clear(),
        |case| case.now.files = set("compose.yaml compose.prod.yaml more.yaml"),
        |case| case.now.git = Some(checkout("ci.internal/a/shop", "docker/")),
        |case| {
            case.now.git = Some(checkout("example.com/fork/shop", "docker/"));
            case.knows_commit = true;
        },
        |case| {
            case.now.env_files = set(".env");
            case.key = "image";
        },
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        assert_eq!(input_checks(edit), "", "{number}");
    }
    assert_eq!(
        input_checks(|case| (case.unset, case.act) = (set("PASSWORD"), Act::Keep)),
        ""
    );
}

#[test]
fn a_vanished_input_or_another_project_is_named() {
    type Edit = fn(&mut Case);
    let edits: [(Edit, &str); 7] = [
        (
            |case| case.unset = set("PASSWORD"),
            "which read staging.env: PASSWORD.",
        ),
        (
            |case| case.now.env_files = set(".env"),
            "from staging.env, but",
        ),
        (
            |case| case.now.files = set("compose.yaml"),
            "read compose.prod.yml,",
        ),
        (
            |case| case.missing_files = set("local.env"),
            "read local.env,",
        ),
        (
            |case| case.now.git = Some(checkout("example.com/a/wiki", "docker/")),
            "but this is example.com/a/wiki.",
        ),
        (
            |case| case.now.git = Some(checkout("example.com/a/shop", "wiki/docker/")),
            "but this is ./wiki/docker/.",
        ),
        (
            |case| {
                case.now.git = None;
                case.orphans = set("wiki");
                case.act = Act::Create;
            },
            "has wiki, whereas this project has web.",
        ),
    ];
    for (edit, expected) in edits {
        assert!(
            input_checks(edit).contains(expected),
            "{expected}: {}",
            input_checks(edit)
        );
    }
}

#[test]
fn another_branch_is_outdated_only_if_it_may_precede_the_deployed_commit() {
    let at = |branch: Option<&str>, time| Checkout {
        branch: branch.map(str::to_owned),
        time: Some(time),
        ..Checkout::default()
    };
    let fix = Some("fix");
    let main = Some("main");
    let switch = Some(("fix", "main"));
    for (deployed, now, is_ancestor, expected) in [
        (fix, at(main, 1), Some(false), switch),
        (fix, at(main, 9), Some(true), None),
        (fix, at(main, 9), None, switch),
        (fix, at(main, 5), None, None),
        (main, at(main, 9), Some(false), None),
        (None, at(main, 9), Some(false), None),
        (fix, at(None, 9), Some(false), None),
    ] {
        let deployed = at(deployed, 5);
        let found = now.switched_branch(&deployed, is_ancestor);
        assert_eq!(found, expected, "{now:?} {is_ancestor:?}");
    }
}

#[test]
fn a_remote_is_recorded_without_its_credentials() {
    for url in [
        "git@example.com:A/shop.git",
        "https://ci:secret@example.com/a/shop",
        "ssh://git@example.com:2222/a/shop.git/",
        "https://example.com/a/shop.git?token=secret",
    ] {
        assert_eq!(
            repository(url).as_deref(),
            Some("example.com/a/shop"),
            "{url}"
        );
    }
    for url in ["/srv/shop.git", "../shop", "file:///srv/shop"] {
        assert_eq!(repository(url), None, "{url}");
    }
}
