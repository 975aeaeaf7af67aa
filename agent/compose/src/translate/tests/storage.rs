//! Volumes and bind mounts.

use serde_json::json;
use swarmer_plan::spec::choices::{ImageFacts, MountKind};
use swarmer_plan::spec::pins::{ServiceVolumes, constraint};
use swarmer_plan::volumes::warnings;

use super::*;

fn volume_names(done: &Translation) -> Vec<&str> {
    done.volumes
        .iter()
        .map(|volume| volume.name.as_str())
        .collect()
}

/// The warnings that the server's plan would add about volumes.
fn plan_warnings(done: &Translation) -> Vec<String> {
    let services = done.stack.services.iter();
    warnings(&Vec::from_iter(
        services.map(|(name, spec)| ServiceVolumes::of(name, spec)),
    ))
}

/// Stacks find their data by these names, so they must never change.
#[test]
fn volume_names_do_not_depend_on_the_checkout() {
    for (mount, name) in [
        ("./data:/d", "shop_dir-data"),
        ("./x/../data/:/d", "shop_dir-data"),
        ("./data/db:/d", "shop_dir-data-db"),
        ("./data-db:/d", "shop_dir-data-db-2f357c62"),
        ("../data:/d", "shop_dir-data-b0aa5286"),
        ("~/data:/d", "shop_dir-data-dfd13c7a"),
        ("/var/lib/mysql/", "shop_web.var-lib-mysql"),
    ] {
        for directory in ["/home/ann/shop", "/builds/17/checkout", HOME] {
            let mut case = Case::web(&format!("volumes: ['{mount}']"));
            case.directory = directory;
            let done = case.done();
            assert_eq!(volume_names(&done), [name], "{mount} in {directory}");
            assert_eq!(
                done.at("web", "/TaskTemplate/Placement/Constraints"),
                json!([constraint(name)])
            );
        }
    }
}

#[test]
fn a_flag_names_a_mount_in_any_spelling() {
    for (path, key) in [
        ("data/", "./data"),
        (".", "."),
        ("/home/ann/shop/data", "./data"),
        ("../data", "../data"),
        ("/home/ann/data", "~/data"),
        ("~/data/", "~/data"),
        ("/home/anna//data", "/home/anna/data"),
    ] {
        assert_eq!(mount_key(path, "/home/ann/shop", Some(HOME)), key);
    }
}

/// A mount, a local file, and what the mount becomes. `None`: the operator is asked.
#[rustfmt::skip]
const DECISIONS: &[(&str, &str, Option<MountKind>)] = &[
    ("./x:/x", "other", Some(MountKind::Data)),
    ("./x:/x", "x/", Some(MountKind::Data)),
    ("./x:/x", "x/.gitkeep", Some(MountKind::Data)),
    ("./data:/x", "data/rows", Some(MountKind::Data)),
    ("./x:/var/lib/x", "x/rows", Some(MountKind::Data)),
    ("./x:/etc/x", "x/app.sqlite", Some(MountKind::Data)),
    ("./locked:/x", "locked/rows", Some(MountKind::Data)),
    ("/home/ann/shop/x:/x", "other", Some(MountKind::Data)),
    ("./x:/x:ro", "x/rows", Some(MountKind::Config)),
    ("./x:/etc/x:ro", "x/a/app.yml", Some(MountKind::Config)),
    ("./x:/docker-entrypoint-initdb.d", "x/a.sql", Some(MountKind::Config)),
    ("./a.conf:/a.conf", "a.conf", Some(MountKind::Config)),
    ("./x:/x", "x/rows", None),
    ("./x:/etc/x", "x/app.conf", None),
    ("./app.db:/app.db", "app.db", None),
    ("./app.db:/app.db:ro", "app.db", None),
    ("../.aws:/root/.aws:ro", "../.aws/config", None),
    ("~/.ssh:/root/.ssh:ro", "../.ssh/id", None),
];

#[test]
fn a_bind_mount_is_data_or_configuration_or_needs_a_choice() {
    for (mount, file, expected) in DECISIONS {
        let done = Case::web(&format!("volumes: ['{mount}']"))
            .with(&[(file, "text")])
            .done();
        assert_eq!(
            done.choices.mounts.values().next(),
            expected.as_ref(),
            "{mount} {file}"
        );
        let counts = [
            done.volumes.len(),
            done.stack.configs.len(),
            done.mounts.len(),
        ];
        let wanted = [Some(MountKind::Data), Some(MountKind::Config), None];
        assert_eq!(
            counts,
            wanted.map(|kind| usize::from(kind == *expected)),
            "{mount} {file}"
        );
    }
}

#[test]
fn a_decision_is_remembered_when_the_directory_changes() {
    let first = Case::web("volumes: ['./x:/etc/x']").done();
    assert_eq!(first.volumes[0].local, None);
    let mut later = Case::web("volumes: ['./x:/etc/x']").with(&[("x/a.yml", "a")]);
    later.choices = first.choices;
    let done = later.done();
    assert_eq!(done.stack, first.stack);
    let local = done.volumes[0].local.as_ref().unwrap();
    assert_eq!(
        (&*local.path, &*local.summary),
        ("/home/ann/shop/x", "1 file, 1 kB")
    );
}

#[test]
fn a_writable_directory_that_is_deployed_as_configuration_stays_so() {
    let mut case = Case::web("volumes: ['./x:/etc/x']").with(&[("x/a.yml", "a")]);
    case.choices.mounts.insert("./x".into(), MountKind::Config);
    let done = case.done();
    assert_eq!((done.stack.configs.len(), done.mounts.len()), (1, 0));
}

#[test]
fn a_checkout_that_lacks_remembered_configuration_is_refused() {
    let case = || Case::web("volumes: ['./certs:/certs:ro']");
    let mut other = case();
    other.choices = case().with(&[("certs/a.pem", "a")]).done().choices;
    assert!(
        other
            .translate()
            .unwrap_err()
            .contains("is missing or empty here")
    );
}

#[test]
fn an_omitted_mount_leaves_the_image_volume_pinned() {
    let mut case = Case::web("volumes: ['./data:/db']");
    case.choices
        .image_volumes
        .insert("web".into(), ["/db".to_owned()].into());
    case.choices.mounts.insert("./data".into(), MountKind::Omit);
    assert_eq!(volume_names(&case.done()), ["shop_web.db"]);
}

#[test]
fn a_directory_is_shipped_file_by_file_over_a_tmpfs() {
    let done = Case::web("volumes: ['./conf:/c:ro', './other.yml:/c/a.yml']")
        .with(&[
            ("conf/a.yml", "hidden by the other mount"),
            ("conf/bin/run", "#!/bin/sh"),
            ("conf/empty", ""),
            ("conf/tls.key", "-----BEGIN PRIVATE KEY-----"),
            ("conf/.git/HEAD", "x"),
            ("other.yml", "b"),
        ])
        .done();
    assert_eq!(
        done.at("web", "/C/Mounts"),
        json!([{ "Type": "tmpfs", "Target": "/c", "ReadOnly": true }])
    );
    let configs = done.at("web", "/C/Configs");
    let files = swarmer_plan::spec::json::items(&configs).map(|reference| {
        let config = &done.stack.configs[reference["ConfigName"].as_str().unwrap()];
        json!([
            reference["File"]["Name"],
            reference["File"]["Mode"],
            config.spec["Templating"].is_object()
        ])
    });
    let expected = [
        json!(["/c/empty", 0o444, true]),
        json!(["/c/bin/run", 0o555, false]),
        json!(["/c/a.yml", 0o444, false]),
    ];
    assert_eq!(Vec::from_iter(files), expected);
    assert_eq!(done.at("web", "/C/Secrets/0/File/Name"), "/c/tls.key");
}

#[test]
fn a_mount_that_cannot_be_shipped_is_refused_with_its_line() {
    let large = "x".repeat(1_024_000);
    for (mount, hint) in [
        ("./absent.conf:/a.conf", "./absent.conf does not exist"),
        ("./large.log:/a.log", "has 1.1 MB, but a config holds 1 MB"),
        ("./many:/many:ro", "more than 500 files"),
        ("./locked:/a:ro", "permission denied"),
    ] {
        let mut case = Case::web(&format!("volumes: ['{mount}']"))
            .with(&[("large.log", &large), ("locked/", "")]);
        case.files
            .extend((0..501).map(|number| (format!("many/{number}"), "x".to_owned())));
        let error = case.translate().unwrap_err();
        assert!(
            error.starts_with("compose.yaml:2: ") && error.contains(hint),
            "{error}"
        );
    }
}

#[test]
fn the_source_mount_of_a_built_service_is_left_out() {
    let mounts = "['.:/app', /app/node_modules, './package.json:/app/package.json', './data:/app/data', './conf:/etc/a:ro']";
    let files = [("package.json", "{}"), ("conf/a.py", "a")];
    let mut case = Case::web(&format!("build: ., volumes: {mounts}")).with(&files);
    let image = ImageFacts {
        volumes: vec!["/app".into(), "/app/tmp".into()],
        ..ImageFacts::default()
    };
    case.images.insert("shop_web".into(), image);
    let done = case.done();
    assert_eq!(volume_names(&done), ["shop_dir-data", "shop_web.app-tmp"]);
    assert_eq!((done.stack.configs.len(), done.mounts.len()), (1, 0));
    assert!(
        done.lines()
            .contains("the source directory . is not mounted at /app")
    );
    case.choices.mounts.insert(".".into(), MountKind::Config);
    assert!(
        case.done()
            .lines()
            .contains("is shipped as read-only files at /app.")
    );
}

#[test]
#[rustfmt::skip]
fn data_inside_a_source_mount_is_found_unless_a_volume_keeps_it() {
    for (file, own, other, expected) in [
        ("db.sqlite3", "", "", "/app/db.sqlite3"),
        ("var/db/app.db", "", "", "/app/var/db/app.db"),
        ("data/app.db", "", "", "/app/data"),
        ("storage/.keep", "", "", "/app/storage"),
        ("public/uploads/a.png", "", "", "/app/public/uploads"),
        ("media/a.png", "", "./media:/srv/media:ro", "/app/media"),
        ("db.sqlite3", "./db.sqlite3:/app/db.sqlite3", "", "/app/db.sqlite3"),
        ("storage/models.py", "", "", ""),
        ("static/media/a.png", "", "", ""),
        ("node_modules/a/a.db", "", "", ""),
        (".cache/a.db", "", "", ""),
        ("data/app.db", "./data:/app/data", "", ""),
        ("data/app.db", "./data:/data", "", ""),
        ("uploads/a.png", "/app/uploads", "", ""),
        ("data/pg/PG_VERSION", "", "./data/pg:/var/lib/postgresql", ""),
    ] {
        let compose = format!("services:\n  web: {{build: ., volumes: [.:/app, {own}]}}\n  other: {{image: a, volumes: [{other}]}}");
        let done = Case::new(&compose).with(&[(file, "text")]).done();
        let found = Vec::from_iter(done.source_data.iter().map(|data| data.target.as_str()));
        assert_eq!(found.join(" "), expected, "{file} {own} {other}");
    }
}

#[test]
fn data_that_only_a_container_has_inside_a_source_mount_is_found() {
    let done = Case::web("build: ., volumes: ['.:/app']").done();
    let written = [
        "/app",
        "/app/data",
        "/app/data/mounted",
        "/app/db.sqlite3",
        "/app/media/avatars/a.png",
        "/app/media/b.png",
        "/app/storage/__pycache__/a.pyc",
        "/tmp/a.db",
    ];
    let mut found = Vec::new();
    done.source_mounts[0].add_written(&written, &["/app/data/mounted"], &mut found);
    let keys = Vec::from_iter(found.iter().map(|data| data.key.as_str()));
    assert_eq!(keys, ["./db.sqlite3", "./media"]);
}

#[test]
fn an_image_volume_stays_mounted_when_the_image_cannot_be_inspected() {
    let mut case = Case::web("tmpfs: /run, volumes: ['./data:/data']");
    let volumes = ["/var/lib/db/", "/data", "/run"].map(str::to_owned).into();
    case.images.insert(
        "shop_web".into(),
        ImageFacts {
            volumes,
            ..ImageFacts::default()
        },
    );
    let first = case.done();
    assert_eq!(
        volume_names(&first),
        ["shop_dir-data", "shop_web.var-lib-db"]
    );
    case.images = BTreeMap::new();
    case.choices = first.choices;
    assert_eq!(case.done().stack, first.stack);
}

#[test]
fn only_volumes_with_data_that_can_live_on_one_node_are_pinned() {
    for (keys, volume, is_pinned) in [
        ("volumes: ['v:/v']", "{}", true),
        ("volumes: ['v:/v:z']", "{driver: local}", true),
        ("volumes: ['v:/v']", "{external: true}", true),
        (
            "volumes: ['v:/v']",
            "{labels: {swarmer.cache: true}}",
            false,
        ),
        (
            "volumes: ['v:/v'], labels: {swarmer.cache: /v}",
            "{}",
            false,
        ),
        (
            "volumes: [/v], deploy: {labels: {swarmer.cache: 'true'}}",
            "{}",
            false,
        ),
        ("volumes: ['v:/v']", "{driver_opts: {type: nfs}}", false),
        ("volumes: ['v:/v'], deploy: {mode: global}", "{}", false),
        ("volumes: [/v], scale: 2", "{}", false),
        ("volumes: ['/srv/v:/v']", "{}", false),
    ] {
        let done = Case::new(&format!(
            "services: {{web: {{image: a, {keys}}}}}\nvolumes: {{v: {volume}}}"
        ))
        .done();
        assert_eq!(
            done.volumes.len(),
            usize::from(is_pinned),
            "{keys} {volume}"
        );
        assert_eq!(done.at("web", "/C/Mounts/0/Target"), "/v");
        assert!(done.at("web", "/Labels/swarmer.cache").is_null());
        assert_eq!(plan_warnings(&done), [""; 0], "{keys} {volume}");
    }
}

#[test]
fn services_that_share_a_volume_run_on_its_node() {
    let done = Case::new(
        "services:
  backup: {image: a, volumes_from: ['web:ro']}
  web: {image: a, volumes: ['./up:/up', /own]}
  worker: {image: a, volumes: ['./up:/files']}",
    )
    .done();
    assert_eq!(volume_names(&done), ["shop_dir-up", "shop_web.own"]);
    assert_eq!(
        Vec::from_iter(done.volumes.iter().map(|one| one.services.len())),
        [3, 2]
    );
    assert_eq!(done.at("backup", "/C/Mounts/1/ReadOnly"), true);
    assert_eq!(plan_warnings(&done), [""; 0]);
}

#[test]
fn configs_and_secrets_can_be_inline_or_come_from_a_variable() {
    let case = |variable: &str| {
        Case::new(&format!(
            "services: {{web: {{image: a, configs: [c], secrets: [s]}}}}\nconfigs: {{c: {{content: text}}}}\nsecrets: {{s: {{environment: {variable}}}}}"
        ))
    };
    let stack = case("TOKEN").done().stack;
    assert_eq!(stack.configs["shop_c"].content, b"text");
    assert_eq!(stack.secrets["shop_s"].content, b"from the shell");
    assert!(
        case("UNSET")
            .translate()
            .unwrap_err()
            .contains("UNSET has no value")
    );
}

#[test]
fn a_shipped_directory_that_becomes_writable_needs_a_new_decision() {
    let files = [("files/a.txt", "a")];
    let read_only = Case::web("volumes: ['./files:/srv/files:ro']").with(&files);
    let mut writable = Case::web("volumes: ['./files:/srv/files']").with(&files);
    writable.choices = read_only.done().choices;
    assert_eq!(writable.done().mounts.len(), 1);
    writable.choices.choose_mount("./files", MountKind::Config);
    writable.choices = writable.done().choices;
    assert_eq!(writable.done().mounts, []);
}

#[test]
fn a_link_that_leaves_a_shipped_directory_is_not_followed() {
    let files = [("conf/a.conf", "a"), ("conf/link-to-home/notes", "private")];
    let case = Case::web("volumes: ['./conf:/etc/web:ro']").with(&files);
    let configs = case.done().stack.configs;
    let contents: Vec<&[u8]> = configs.values().map(|file| &*file.content).collect();
    assert_eq!(contents, [b"a"]);
}
