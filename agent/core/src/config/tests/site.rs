//! `site.yaml`.

use crate::config::SiteSettings;

fn load(entry: &str) -> Result<Vec<String>, String> {
    match entry {
        "two.pem" => Ok(vec!["B\n".to_owned(), "A\n".to_owned()]),
        "A\n" | "B\n" => Ok(vec![entry.to_owned()]),
        _ => Err("no such file".to_owned()),
    }
}

fn parse(text: &str) -> Result<SiteSettings, String> {
    SiteSettings::parse("site.yaml", text, &load).map_err(|errors| errors.to_string())
}

#[test]
fn a_document_survives_being_stored() {
    let site = parse(
        r#"
proxy:
  url: http://proxy.example.com:3128/
  user: CORP\svc
  password: "p@ss: #%41 $x \"ü\" '\\\n"
  except: ["*.Example.com", 203.0.113.0/24, "fd00::1"]
ca_certificates: [two.pem, "A\n"]
time_servers: ntp.example.com
registry_mirrors: ["https://[fd00::2]:5000/"]
floating_ip: 192.168.1.50
"#,
    )
    .unwrap();
    let proxy = site.proxy.as_ref().unwrap();
    assert_eq!(
        proxy.url_with_credentials().expose(),
        "http://CORP%5Csvc:p%40ss%3A%20%23%2541%20%24x%20%22%C3%BC%22%20%27%5C%0A@proxy.example.com:3128"
    );
    assert_eq!(proxy.except, [".example.com", "203.0.113.0/24", "fd00::1"]);
    assert_eq!(site.ca_certificates, ["A\n", "B\n"]);
    assert_eq!(site.time_servers, ["ntp.example.com"]);
    assert_eq!(site.registry_mirrors, ["https://[fd00::2]:5000"]);
    assert!(!format!("{site:?}").contains("p@ss"));
    assert_eq!(parse(&site.to_yaml()).unwrap(), site);
    assert!(
        parse(&SiteSettings::default().to_yaml())
            .unwrap()
            .is_empty()
    );
}

#[test]
fn credentials_leave_the_url() {
    let site = parse("proxy: {url: 'http://me:p%40s@s@proxy:80'}").unwrap();
    let proxy = site.proxy.unwrap();
    assert_eq!(proxy.url, "http://proxy:80");
    assert_eq!(proxy.user.unwrap(), "me");
    assert_eq!(proxy.password.unwrap().expose(), "p@s@s");
}

#[test]
fn errors_have_their_line_and_no_password() {
    for (text, expected) in [
        ("proxy:\n  url: https://me:hunter2@proxy:1", "2: proxy.url"),
        ("proxy:\n  url: http://me:hunter2@proxy", "2: proxy.url"),
        ("proxy: http://me:hunter2@proxy:1", "1: proxy"),
        (
            "proxy:\n  url: http://p:1\n  password: hunter2",
            "1: proxy.user",
        ),
        (
            "proxy:\n  url: http://p:1\n  except: a,b",
            "3: proxy.except",
        ),
        (
            "proxy:\n  url: http://p:1\n  except: ['*']",
            "3: proxy.except[0]",
        ),
        (
            "ca_certificates:\n- two.pem\n- none.pem",
            "3: ca_certificates[1]: no such file",
        ),
        ("time_servers: [\"a\\nb\"]", "1: time_servers[0]"),
        (
            "registry_mirrors: https://me:hunter2@mirror",
            "1: registry_mirrors",
        ),
        ("registry_mirrors: [mirror:5000]", "1: registry_mirrors[0]"),
        ("floating_ip: 192.168.1.50/24", "1: floating_ip"),
    ] {
        let error = parse(text).unwrap_err();
        assert!(
            error.starts_with(&format!("site.yaml:{expected}")),
            "{error}"
        );
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_site_document_is_told_from_a_node_s_configuration() {
    assert!(SiteSettings::is_document("time_servers: [a]\r\n"));
    assert!(!SiteSettings::is_document("stack: shop\nproxy: {}\n"));
    assert!(!SiteSettings::is_document("dc: prod\n"));
}
