use super::*;

fn site(text: &str) -> SiteSettings {
    SiteSettings::parse("site.yaml", text, &|entry| Ok(vec![entry.to_owned()])).unwrap()
}

fn config() -> Config {
    let text = "{stack: shop, dc: prod, role: server, expect: 1, admin_network: 203.0.113.0/24, token: 'file:/t'}";
    Config::parse("swarmer.yaml", text).unwrap()
}

const FULL: &str = "
proxy: {url: 'http://proxy:3128', user: me, password: 'hunter2 \"$;', except: [.corp.example]}
ca_certificates: [A]
time_servers: [ntp1, ntp2]";

#[test]
fn without_settings_no_file_exists() {
    let old = format!("{CERTIFICATES}/swarmer-site-0.crt");
    let host = SiteHost {
        certificate_files: vec![old.clone()],
        ..SiteHost::default()
    };
    let empty = files(&SiteSettings::default(), &host);
    assert!(empty.values().all(|file| file.text.is_none()));
    assert!(empty.keys().eq(files(&site(FULL), &host).keys()));
    assert_eq!(empty[&old].reload, Reload::Certificates);
}

#[test]
fn only_root_can_read_the_password() {
    let files = files(&site(FULL), &SiteHost::default());
    let has_password = |file: &SiteFile| file.text.iter().any(|text| text.contains("hunter2"));
    let with_password = files.iter().filter(|(_, file)| has_password(file));
    let with_password: Vec<_> = with_password
        .map(|(path, file)| (path.as_str(), file.is_private))
        .collect();
    assert_eq!(with_password, [(APT, true), (ENVIRONMENT_FILE, true)]);
    let text = files[ENVIRONMENT_FILE].text.clone().unwrap();
    let variables: BTreeMap<_, _> = parse_environment(&text).collect();
    assert_eq!(variables.len(), 6);
    assert_eq!(
        variables["https_proxy"],
        "http://me:hunter2%20%22%24%3B@proxy:3128"
    );
}

#[test]
fn the_cluster_and_the_exceptions_bypass_the_proxy() {
    let exceptions = exceptions(&site(FULL).proxy.unwrap(), Some(&config()));
    for (host, is_direct) in [
        ("registry.service.prod.shop", true),
        ("registry.service.shop", true),
        ("registry.service.prod", true),
        ("203.0.113.7", true),
        ("10.1.2.3", true),
        ("169.254.169.254", true),
        ("git.corp.example", true),
        ("notcorp.example", false),
        ("example.shop", false),
        ("198.51.100.1", false),
    ] {
        let found = exceptions.iter().any(|entry| covers(entry, host));
        assert_eq!(found, is_direct, "{host}");
    }
}

#[test]
fn apt_reaches_the_excepted_sources_directly() {
    let host = SiteHost {
        apt_sources: "deb http://deb.debian.org/debian x\nURIs: https://u:p@Apt.corp.example:8443\r\ndeb http://10.0.0.9/ ./".to_owned(),
        ..SiteHost::default()
    };
    let text = files(&site(FULL), &host)[APT].text.clone().unwrap();
    let https: Vec<&str> = text
        .lines()
        .filter(|line| line.contains("::https::"))
        .collect();
    assert_eq!(
        https,
        [
            "Acquire::https::Proxy \"http://me:hunter2%20%22%24%3B@proxy:3128\";",
            "Acquire::https::Proxy::10.0.0.9 \"DIRECT\";",
            "Acquire::https::Proxy::apt.corp.example \"DIRECT\";",
        ]
    );
}

#[test]
fn time_servers_go_to_the_host_s_time_daemon() {
    for (has_chrony, expected) in [
        (false, vec!["[Time]\nNTP=ntp1 ntp2\n"]),
        (
            true,
            vec![
                "authselectmode ignore\n",
                "server ntp1 iburst\nserver ntp2 iburst\n",
            ],
        ),
    ] {
        let host = SiteHost {
            has_chrony,
            ..SiteHost::default()
        };
        let files = files(&site("time_servers: [ntp1, ntp2]"), &host).into_values();
        let texts: Vec<String> = files.filter_map(|file| file.text).collect();
        assert_eq!(
            texts,
            Vec::from_iter(expected.iter().map(|text| format!("{HEADING}{text}")))
        );
    }
}

#[test]
fn docker_restarts_only_for_its_own_settings() {
    for (text, restarts) in [
        ("{time_servers: a, floating_ip: 10.0.0.9}", false),
        ("ca_certificates: A", true),
        ("registry_mirrors: 'https://a'", true),
        ("proxy: {url: 'http://a:1'}", true),
    ] {
        assert_eq!(
            restarts_docker(&SiteSettings::default(), &site(text)),
            restarts
        );
        assert_eq!(
            restarts_docker(&site(text), &SiteSettings::default()),
            restarts
        );
    }
}

#[test]
fn an_engine_is_judged_by_what_it_reports() {
    let site = site(&format!("{FULL}\nregistry_mirrors: 'https://mirror'"));
    for (proxy, mirror, expected) in [
        ("http://xxxxx:xxxxx@proxy:3128", "https://mirror/", ""),
        ("http://other:3128", "https://mirror/", "proxy"),
        ("", "https://other/", "proxy registry_mirrors"),
    ] {
        let info =
            serde_json::json!({ "HttpsProxy": proxy, "RegistryConfig": { "Mirrors": [mirror] } });
        assert_eq!(missing_in_engine(&site, &info).join(" "), expected);
    }
}
