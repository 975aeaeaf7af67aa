//! Settings that must be applied as Compose applies them.

use serde_json::json;
use swarmer_plan::spec::choices::HealthTiming;

use super::*;

const KEY: &str = "-----BEGIN PRIVATE KEY-----";

fn with_image(mut case: Case, facts: ImageFacts) -> Case {
    case.images.insert("shop_web".to_owned(), facts);
    case
}

#[test]
fn a_private_key_keeps_its_mode_and_stays_readable_by_the_container_s_user() {
    for (path, content, keys, image_user, owner, mode) in [
        ("private/id", KEY, "", Some(""), "0", 0o400),
        (
            "private/.pgpass",
            "x",
            "user: '70:70'",
            Some(""),
            "70",
            0o400,
        ),
        ("private/id", KEY, "", Some("1001"), "1001", 0o400),
        ("private/chowned.pem", KEY, "", Some(""), "999", 0o400),
        ("private/id", KEY, "user: postgres", Some(""), "0", 0o444),
        ("private/id", KEY, "", None, "0", 0o444),
        ("private/.env", "A=1", "", Some(""), "0", 0o444),
        ("private/app.conf", "x", "", Some(""), "0", 0o444),
        ("id", KEY, "", Some(""), "0", 0o444),
    ] {
        let case =
            Case::web(&format!("volumes: ['./{path}:/f:ro'], {keys}")).with(&[(path, content)]);
        let user = image_user.map(str::to_owned);
        let done = with_image(
            case,
            ImageFacts {
                user,
                ..ImageFacts::default()
            },
        )
        .done();
        let files = ["/C/Secrets/0/File", "/C/Configs/0/File"].map(|at| done.at("web", at));
        let file = files.iter().find(|file| !file.is_null()).unwrap();
        assert_eq!(
            (&file["UID"], &file["Mode"]),
            (&json!(owner), &json!(mode)),
            "{path} {keys}"
        );
    }
}

#[test]
fn a_variable_without_a_value_is_unset() {
    let done = Case::web("environment: [DEBUG, TOKEN]").done();
    assert_eq!(
        done.at("web", "/C/Env"),
        json!(["DEBUG", "TOKEN=from the shell"])
    );
}

#[test]
fn an_included_project_s_secret_comes_from_its_own_env_file() {
    let mail =
        "services: {mail: {image: x, secrets: [relay]}}\nsecrets: {relay: {environment: RELAY}}";
    let case = Case::new("include: [{path: mail/compose.yaml, env_file: mail.env}]");
    let done = case
        .with(&[("mail/compose.yaml", mail), ("mail.env", "RELAY=a$$b")])
        .done();
    assert_eq!(done.stack.secrets["shop_relay"].content, b"a$b");
}

#[test]
fn each_pull_policy_is_applied_or_named() {
    for (keys, is_pulled, warns) in [
        ("pull_policy: always", true, false),
        ("pull_policy: missing", false, false),
        ("pull_policy: daily", true, true),
        ("pull_policy: never", false, true),
        ("pull_policy: build, build: .", true, false),
        ("pull_policy: always, build: .", false, true),
    ] {
        let done = Case::web(keys).done();
        assert_eq!(done.pulled.contains("shop_web"), is_pulled, "{keys}");
        assert_eq!(done.lines().contains("pull_policy"), warns, "{keys}");
    }
    let error = Case::web("pull_policy: allways").translate().unwrap_err();
    assert!(
        error.contains("compose.yaml:2") && error.contains("always, never"),
        "{error}"
    );
}

#[test]
fn the_start_limit_follows_the_health_check_of_the_file_and_the_image() {
    let slow = HealthTiming {
        start_period: 300_000_000_000,
        ..HealthTiming::default()
    };
    for (keys, image, seconds) in [
        ("", None, None),
        ("healthcheck: {test: x, interval: 1s}", None, Some(30)),
        (
            "healthcheck: {test: x, interval: 10s, timeout: 5s, retries: 5}",
            None,
            Some(90),
        ),
        (
            "healthcheck: {test: x, interval: 1s, start_period: 2m}",
            None,
            Some(124),
        ),
        ("", Some(slow), Some(420)),
        ("healthcheck: {disable: true}", Some(slow), None),
    ] {
        let facts = ImageFacts {
            health_check: image,
            ..ImageFacts::default()
        };
        let done = with_image(Case::web(keys), facts).done();
        let limit = done
            .stack
            .start_limits
            .get("shop_web")
            .map(|millis| millis / 1000);
        assert_eq!(limit, seconds, "{keys}");
    }
}

#[test]
fn an_edit_of_files_in_a_data_directory_causes_a_new_warning() {
    let warning = |content: &str| {
        let case = Case::web("volumes: ['./boards:/var/lib/charts/boards']");
        let mut notes = case.with(&[("boards/sales.json", content)]).done().notes;
        notes.retain(|note| note.is_warning && note.text.contains("--config ./boards"));
        notes.remove(0).text
    };
    assert_eq!(warning("1"), warning("1"));
    assert_ne!(warning("1"), warning("2"));
}

const APP: &str = "services:
  migrate: {build: .}
  web: {build: ., depends_on: {migrate: {condition: service_completed_successfully}}}
  front: {image: x, depends_on: {web: {condition: service_started, restart: true}}}
  db: {image: x, networks: [back], volumes: ['./my.cnf:/my.cnf:ro', 'data:/data']}
networks: {back: {}}
volumes: {data: {}}";

#[test]
fn a_shared_image_is_named_after_a_server_unless_another_name_is_deployed() {
    let mut case = Case::new(APP).with(&[("my.cnf", "x")]);
    assert_eq!(case.done().builds[0].name, "shop/web");
    case.deployed.insert(
        "shop_web".to_owned(),
        "registry:5000/shop/migrate:abc".to_owned(),
    );
    assert_eq!(case.done().builds[0].name, "shop/migrate");
}

#[test]
fn a_selection_has_its_related_services_and_nothing_of_the_others() {
    let whole = Case::new(APP).with(&[("my.cnf", "x")]).done();
    let mut part = whole.clone();
    part.select(&whole.with_related(&["shop_web".to_owned()].into()));
    assert!(
        part.stack
            .services
            .keys()
            .eq(["shop_front", "shop_migrate", "shop_web"])
    );
    assert!(part.stack.networks.keys().eq(["shop_default"]));
    assert!(part.stack.configs.is_empty() && part.volumes.is_empty());
    part.stack.complete_with(whole.stack.clone());
    assert_eq!(part.stack, whole.stack);
}
