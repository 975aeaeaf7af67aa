//! Errors, limits and masking. The integration tests compare the results of loading with `docker compose config`.

use serde_json::json;

use super::*;

fn with_project<T>(files: &[(&str, &str)], act: impl FnOnce(&Project<'_>) -> T) -> T {
    let file = |path: &str| {
        let found = files
            .iter()
            .find(|(name, _)| format!("/home/My Shop/{name}") == path);
        Ok(found.map(|(_, text)| text.as_bytes().to_vec()))
    };
    act(&Project {
        stored: None,
        working_directory: "/home/My Shop",
        files: &[],
        env_files: &[],
        profiles: &[],
        name: None,
        project_directory: None,
        variable: &|name| (name == "SHELL_VALUE").then(|| "from the shell".to_owned()),
        file: &file,
    })
}

fn load(files: &[(&str, &str)]) -> Result<LoadedProject, String> {
    with_project(files, |project| {
        project.load().map_err(|errors| errors.to_string())
    })
}

const WEB: &str = "services:\n  web:\n    image: web\n";

/// The lines that follow [`WEB`] in compose.yaml, another file, and the start of the error.
const ERRORS: &[(&str, (&str, &str), &str)] = &[
    (
        "    user: ${WHO:?name a user}",
        ("", ""),
        "compose.yaml:4: services.web.user: the variable WHO has no value: name a user",
    ),
    (
        "    user: a${b",
        ("", ""),
        "compose.yaml:4: services.web.user: found an invalid variable",
    ),
    (
        "    image: again",
        ("", ""),
        "compose.yaml:4: services.web.image: duplicate key",
    ),
    (
        "    env_file: app.env",
        ("", ""),
        "compose.yaml:4: services.web.env_file: the file app.env does not exist",
    ),
    (
        "    env_file: app.env",
        ("app.env", "A=1\n\nB='open\n"),
        "app.env:3:1: found an unclosed quote",
    ),
    (
        "",
        (".env", "A=1\nnot a name=hunter2"),
        ".env:2:1: found an invalid variable name",
    ),
    (
        "include: [db/db.yml]",
        ("", ""),
        "compose.yaml:4: include: the file db/db.yml does not exist",
    ),
    (
        "include: [db/db.yml]",
        ("db/db.yml", "\ninclude: [../compose.yaml]"),
        "db/db.yml:2: include: the files include each other: compose.yaml -> db/db.yml -> compose.yaml",
    ),
    (
        "include: ['oci://example.com/db']",
        ("", ""),
        "compose.yaml:4: include: remote files are not supported",
    ),
    (
        "    extends: base",
        ("", ""),
        "compose.yaml:4: services.web.extends: compose.yaml has no service base",
    ),
    (
        "    extends: api\n  api: {extends: web}",
        ("", ""),
        "compose.yaml:5: services.api.extends: the services extend each other",
    ),
    (
        "    depends_on: [db]\n  db: {profiles: [local]}",
        ("", ""),
        "compose.yaml:4: services.web.depends_on.db: db is in the profile local",
    ),
    (
        "",
        (
            "compose.override.yml",
            "services:\n  web:\n    user: !other x",
        ),
        "compose.override.yml:3:",
    ),
];

#[test]
fn errors_name_their_file_line_and_cause() {
    for (more, other, expected) in ERRORS {
        let text = format!("{WEB}{more}");
        let error = load(&[("compose.yaml", &text), *other]).unwrap_err();
        assert!(error.starts_with(expected), "{text}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let error = load(&[("compose.yaml", "- web")]).unwrap_err();
    assert!(error.contains("found no map"), "{error}");
    assert!(load(&[]).unwrap_err().contains("found no compose.yaml"));
}

#[test]
fn input_that_grows_without_bound_is_refused() {
    let doubling: String = (0..40).map(|_| "A=x$A$A\n").collect();
    let error = load(&[("compose.yaml", WEB), (".env", &doubling)]).unwrap_err();
    assert!(error.contains("more than 1 MiB"), "{error}");
    let nested = format!("{WEB}    user: {}x{}", "${A:-".repeat(100), "}".repeat(100));
    let error = load(&[("compose.yaml", &nested)]).unwrap_err();
    assert!(error.contains("deeper than 16"), "{error}");
    let many = format!("include: [{}]", ["web.yml"; 200].join(", "));
    let error = load(&[("compose.yaml", &many), ("web.yml", WEB)]).unwrap_err();
    assert!(error.contains("more than 100 Compose files"), "{error}");
}

fn numbered(count: usize, line: &str) -> String {
    (0..count)
        .map(|number| line.replace('#', &number.to_string()))
        .collect()
}

#[test]
fn the_sum_of_all_that_is_repeated_is_limited() {
    let large = format!("A={}\n", "x".repeat(500_000));
    let repeated = format!("{large}{}", numbered(100, "B#=$A\n"));
    let many = numbered(5000, "A#=1\n");
    let list = format!("    dns: [{}]\n", numbered(5000, "a#,"));
    for (first, service, env, limit) in [
        ("", "{}", &repeated, "32 MiB"),
        ("", "{user: $A}", &large, "32 MiB"),
        ("", "{user: '${A:+x}'}", &large, "32 MiB"),
        ("", "{environment: [A]}", &large, "32 MiB"),
        ("", "{env_file: .env}", &large, "32 MiB"),
        ("", "{env_file: .env}", &many, "500,000"),
        (&list, "{extends: web}", &many, "500,000"),
    ] {
        let text = format!(
            "{WEB}{first}{}",
            numbered(101, &format!("  s#: {service}\n"))
        );
        let error = load(&[("compose.yaml", &text), (".env", env)]).unwrap_err();
        assert!(error.contains(limit), "{service}: {error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}

#[test]
fn many_services_can_share_an_anchor() {
    let shared = numbered(50, "  A#: x\n");
    let services = numbered(200, "  s#: {image: web, environment: *env}\n");
    let text = format!("x-env: &env\n{shared}services:\n{services}");
    let project = load(&[("compose.yaml", &text)]).unwrap().to_json();
    assert_eq!(project["services"]["s199"]["environment"]["A49"], "x");
    assert_eq!(crate::tests::read(&text).unwrap().services.len(), 200);
}

#[test]
fn further_warnings_about_an_env_file_are_counted() {
    let (_, warnings) = read_env_file(".env", &numbered(60, "A#=$B\n"), &|_| None).unwrap();
    assert!(warnings[49].starts_with(".env:50: the value of A49"));
    assert_eq!(
        warnings[50..],
        [".env: 10 more values use a variable that is not set"]
    );
}

#[test]
fn a_merged_key_knows_the_file_that_set_it() {
    let over = "services:\n\n  web:\n    image: other\n";
    let text = format!("{WEB}    user: root\n");
    let project = load(&[("compose.yaml", &text), ("compose.override.yml", over)]).unwrap();
    let line = |key| project.line(&["services", "web", key]).unwrap();
    assert_eq!(line("image"), ("compose.override.yml".to_owned(), 4));
    assert_eq!(line("user"), ("compose.yaml".to_owned(), 4));
    assert_eq!(line("absent"), ("compose.yaml".to_owned(), 2));
    assert_eq!(project.files, ["compose.yaml", "compose.override.yml"]);
}

#[test]
fn values_from_variables_and_env_files_are_marked_for_masking() {
    let text = format!(
        "{WEB}    env_file: app.env\n    command: [run, $SHELL_VALUE]\n    environment: [PLAIN=1, 'DEFAULT=${{X:-1}}', SHELL_VALUE, URL=db://$PASSWORD]\n"
    );
    let files = [
        ("compose.yaml", &*text),
        (".env", "PASSWORD=secret"),
        ("app.env", "KEY=secret\nPLAIN=2"),
    ];
    let marked = load(&files).unwrap().from_environment["web"].clone();
    let marked: Vec<String> = marked.iter().map(|key| key.join(".")).collect();
    assert_eq!(
        marked,
        [
            "command",
            "environment.KEY",
            "environment.SHELL_VALUE",
            "environment.URL"
        ]
    );
}

#[test]
fn an_unset_variable_becomes_empty_with_one_warning() {
    let text = format!("{WEB}    user: a${{WHO}}b\n    hostname: $WHO\n    env_file: .env\n");
    let project = load(&[("compose.yaml", &text), (".env", "PASSWORD=abc$hunter2")]).unwrap();
    assert_eq!(project.to_json()["services"]["web"]["user"], json!("ab"));
    let [from_env_file, unset] = project.warnings.as_slice() else {
        panic!("{:?}", project.warnings);
    };
    assert_eq!(
        unset,
        "compose.yaml:4: the variable WHO is not set, and becomes empty"
    );
    assert!(
        from_env_file.starts_with(".env:1: the value of PASSWORD uses")
            && !from_env_file.contains("hunter2")
    );
}

#[test]
fn the_name_is_found_although_the_services_are_invalid() {
    let name = |files: &[(&str, &str)]| with_project(files, |project| project.find_name());
    let broken = "services: {web: {image: '${IMAGE:?}'}}";
    assert_eq!(name(&[("compose.yaml", broken)]).as_deref(), Some("myshop"));
    assert_eq!(
        name(&[("compose.yaml", "name: Store")]).as_deref(),
        Some("store")
    );
    assert_eq!(name(&[]), None);
}

#[test]
fn an_env_file_may_have_any_line_endings() {
    let text = format!("{WEB}    env_file: app.env\n");
    for ending in ["\n", "\r\n", "\r"] {
        let variables = ["# settings", "A='1'", "B=2", ""].join(ending);
        let project = load(&[("compose.yaml", &text), ("app.env", &variables)]).unwrap();
        let environment = &project.to_json()["services"]["web"]["environment"];
        assert_eq!(*environment, json!({ "A": "1", "B": "2" }), "{ending:?}");
    }
}
