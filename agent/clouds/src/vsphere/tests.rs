//! Against a simulated vCenter. The test `discover_vsphere` uses a real simulator (vcsim).

use std::sync::{Arc, Mutex};

use super::*;
use crate::SkipReason;
use crate::test_server::{Answer, TestRequest, TestServer, bare};
use vcenter::{PASSWORD, UUID, Vcenter, fault};

mod vcenter;

struct Setup {
    vcenter: Arc<Mutex<Vcenter>>,
    server: TestServer,
    provider: Vsphere,
}

impl Setup {
    async fn with(vcenter: Vcenter, more: &[(&str, &str)]) -> Self {
        let vcenter = Arc::new(Mutex::new(vcenter));
        let behind = Arc::clone(&vcenter);
        let server = TestServer::https(move |request| behind.lock().unwrap().answer(request)).await;
        let host = format!("localhost:{}", server.address.port());
        let given = [
            ("category_name", "swarmer"),
            ("tag_name", "vagrant-dev"),
            ("host", &host),
            ("user", "swarmer"),
            ("password", PASSWORD),
            ("thumbprint", &server.thumbprint),
        ];
        let pairs = given.iter().chain(more);
        let args = pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let network = AdminNetwork::Cidr("10.0.0.0/8".parse().unwrap());
        let provider = Vsphere::new(&args.collect(), &network).unwrap();
        Self {
            vcenter,
            server,
            provider,
        }
    }

    async fn new() -> Self {
        Self::with(Vcenter::with_two(), &[]).await
    }

    fn change(&self, change: impl FnOnce(&mut Vcenter)) {
        change(&mut self.vcenter.lock().unwrap());
    }

    /// The error while vCenter gives this answer to requests that contain `what`.
    async fn trouble(&self, what: &'static str, answer: Answer) -> ProviderError {
        self.change(|vcenter| vcenter.instead = Some((what, answer)));
        let error = self.provider.machines().await.unwrap_err();
        self.change(|vcenter| vcenter.instead = None);
        let told = format!("{error} {error:?}");
        assert!(
            !told.contains("s3cret") && !told.contains("session-"),
            "{told}"
        );
        error
    }

    async fn names(&self) -> Vec<String> {
        let machines = self.provider.machines().await.unwrap();
        machines.into_iter().map(|machine| machine.name).collect()
    }
}

fn is_login(request: &&TestRequest) -> bool {
    request.target.ends_with("/session") || request.body.contains("<Login ")
}

#[tokio::test]
async fn all_pages_are_read_in_one_session() {
    let setup = Setup::new().await;
    let found = setup.provider.machines().await.unwrap();
    let one = Machine {
        id: UUID[0].to_owned(),
        name: "server-1".to_owned(),
        address: Ok("10.0.0.1".parse().unwrap()),
    };
    let other = Machine {
        id: UUID[1].to_owned(),
        name: "server-2".to_owned(),
        address: Err(SkipReason::State("poweredOff".to_owned())),
    };
    assert_eq!(found, [one, other]);
    assert_eq!(setup.provider.machines().await.unwrap(), found);
    assert_eq!(setup.server.requests().iter().filter(is_login).count(), 2);
}

#[tokio::test]
async fn sessions_are_closed() {
    let setup = Setup::new().await;
    // Without a session there is nothing to do.
    setup.provider.close().await;
    assert!(setup.server.requests().is_empty());
    setup.names().await;
    setup.provider.close().await;
    assert!(setup.vcenter.lock().unwrap().sessions.is_empty());
    assert_eq!(setup.names().await, ["server-1", "server-2"]);
}

#[tokio::test]
async fn an_expired_session_is_replaced() {
    let setup = Setup::new().await;
    setup.names().await;
    setup.change(|vcenter| vcenter.sessions.clear());
    assert_eq!(setup.names().await, ["server-1", "server-2"]);
    assert_eq!(setup.server.requests().iter().filter(is_login).count(), 4);
    // If the new session fails, too, that is an error.
    let over = fault("NotAuthenticated", "The session is not authenticated.");
    let error = setup.trouble("<RetrievePropertiesEx ", over).await;
    assert!(error.to_string().contains("NotAuthenticated"), "{error}");
}

#[tokio::test]
async fn a_wrong_password_is_sent_only_once() {
    let setup = Setup::with(Vcenter::with_two(), &[("password", "s3cret-but-old")]).await;
    let first = setup.provider.machines().await.unwrap_err();
    let message = first.to_string();
    assert!(
        message.contains("401 Unauthorized unauthenticated Authentication required."),
        "{message}"
    );
    assert!(message.contains("check user and password"), "{message}");
    assert!(!format!("{first:?}").contains("s3cret"));
    assert_eq!(setup.provider.machines().await, Err(first));
    assert_eq!(setup.server.requests().len(), 1);
}

#[tokio::test]
async fn errors_name_missing_categories_tags_and_folders() {
    for (key, value, message) in [
        (
            "category_name",
            "swarm",
            "no category \"swarm\" among the 2 ",
        ),
        (
            "tag_name",
            "vagrant-prod",
            "no tag \"vagrant-prod\" in the category \"swarmer\": this account can see 1 ",
        ),
        (
            "folder",
            "/DC0/vm/none",
            "folder \"DC0/vm/none\" does not exist",
        ),
    ] {
        let setup = Setup::with(Vcenter::with_two(), &[(key, value)]).await;
        let error = setup.provider.machines().await.unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[tokio::test]
async fn machines_in_subfolders_are_found() {
    let setup = Setup::with(Vcenter::with_two(), &[("folder", "/DC0/vm/prod")]).await;
    assert_eq!(setup.names().await, ["server-1"]);
}

#[tokio::test]
async fn a_tag_that_was_created_again_is_found() {
    let setup = Setup::new().await;
    setup.names().await;
    let gone = "tag-association/id:urn:t:9";
    let error = setup.trouble(gone, bare(404)).await.to_string();
    assert!(error.contains("it has just been deleted"), "{error}");
    assert_eq!(setup.names().await.len(), 2);
}

#[tokio::test]
async fn errors_name_the_call_and_vcenters_message() {
    let setup = Setup::new().await;
    let pause = vec![("retry-after", "9".to_owned())];
    let error = setup
        .trouble("/session", (429, pause, "slow down".into()))
        .await;
    assert!(
        matches!(&error, ProviderError::Throttled { after: Some(after), .. } if after.as_secs() == 9),
        "{error:?}"
    );
    let error = setup.trouble("<RetrievePropertiesEx ", bare(503)).await;
    assert!(
        matches!(error, ProviderError::Throttled { after: None, .. }),
        "{error:?}"
    );
    let message = r#"{"type":"com.vmware.vapi.std.errors.unauthorized","value":{"messages":[{"default_message":"Forbidden."}]}}"#;
    let error = setup
        .trouble("list-attached", (403, vec![], message.into()))
        .await;
    assert_eq!(
        error.to_string(),
        "listing the tagged objects at vCenter: 403 Forbidden unauthorized Forbidden. (the account needs to read tags and virtual machines)"
    );
    let error = setup.trouble("<Retrieve", bare(502)).await.to_string();
    assert!(
        error.ends_with("(RetrievePropertiesEx): 502 Bad Gateway"),
        "{error}"
    );
}

#[tokio::test]
async fn invalid_answers_are_errors() {
    let setup = Setup::new().await;
    let deep = format!("{}{}", "<a>".repeat(50_000), "</a>".repeat(50_000));
    let entities = "<!DOCTYPE a [<!ENTITY b \"cc\">]><a>&b;</a>".to_owned();
    for (what, body) in [
        ("/category", "<html>".to_owned()),
        ("/category", r#"{"value":{"a":1}}"#.to_owned()),
        ("list-attached", r#"{"value":[{"id":1}]}"#.to_owned()),
        ("list-attached", String::new()),
        ("<RetrievePropertiesEx ", "{}".to_owned()),
        ("<RetrievePropertiesEx ", "<a><b></a>".to_owned()),
        ("<RetrievePropertiesEx ", entities),
    ] {
        let error = setup.trouble(what, (200, vec![], body)).await;
        assert!(
            matches!(error, ProviderError::Unreadable { .. }),
            "{what}: {error}"
        );
    }
    let error = setup
        .trouble("<RetrievePropertiesEx ", (500, vec![], "<html/>".into()))
        .await;
    assert!(matches!(error, ProviderError::Unreadable { .. }), "{error}");
    // However deep, it is read or refused, and nothing falls over.
    setup.change(|vcenter| vcenter.instead = Some(("<Retrieve", (200, vec![], deep))));
    let _ = setup.provider.machines().await;
}

#[tokio::test]
async fn a_vcenter_that_turns_the_same_page_is_left() {
    let setup = Setup::new().await;
    let page = "<r><returnval><token>again</token></returnval></r>".to_owned();
    let error = setup
        .trouble("RetrievePropertiesEx ", (200, vec![], page))
        .await;
    assert!(error.to_string().contains("more than 100 pages"), "{error}");
}

#[tokio::test]
async fn a_machine_is_deleted_when_it_is_gone_and_its_peers_are_seen() {
    let setup = Setup::new().await;
    let machine_status = |id: &'static str| setup.provider.machine_status(id);
    assert_eq!(
        machine_status(UUID[0]).await,
        Ok(MachineStatus::Exists("poweredOn".into()))
    );
    assert_eq!(
        machine_status(UUID[1]).await,
        Ok(MachineStatus::Exists("poweredOff".into()))
    );
    assert_eq!(machine_status("i-0123").await, Ok(MachineStatus::Unknown));
    setup.names().await;
    setup.change(|vcenter| {
        vcenter.machines.remove("vm-1");
    });
    assert_eq!(machine_status(UUID[0]).await, Ok(MachineStatus::Missing));
    // Never seen by this program, and nowhere.
    assert_eq!(machine_status(UUID[2]).await, Ok(MachineStatus::Unknown));
}

#[tokio::test]
async fn a_lost_permission_does_not_look_like_a_deletion() {
    let setup = Setup::new().await;
    setup.names().await;
    // It sees none of them any more.
    setup.change(|vcenter| vcenter.hidden = vcenter.machines.keys().cloned().collect());
    assert_eq!(
        setup.provider.machine_status(UUID[0]).await,
        Ok(MachineStatus::Unknown)
    );
    // It sees its peer, and not this one, which is still there.
    setup.change(|vcenter| {
        vcenter.hidden.remove("vm-2");
    });
    let error = setup
        .provider
        .machine_status(UUID[0])
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("NoPermission"), "{error}");
}

#[tokio::test]
async fn a_machine_finds_its_own_id_by_its_bios_uuid() {
    let folder = tempfile::tempdir().unwrap();
    let put = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    let mut setup = Setup::new().await;
    setup.provider.firmware = folder.path().to_owned();
    assert_eq!(setup.provider.this_machine().await, Ok(None));
    assert_eq!(setup.server.requests().len(), 0);
    put("sys_vendor", "VMware, Inc.\n");
    put(
        "product_serial",
        "VMware-42 1c aa 5b 6f 60 3a d7-b1 7c 5d 0f 2e 16 9d c1\n",
    );
    assert_eq!(setup.provider.this_machine().await, Ok(None));
    let bios = "421caa5b-6f60-3ad7-b17c-5d0f2e169dc1";
    setup.change(|vcenter| {
        for machine in vcenter.machines.values_mut() {
            machine[2] = bios;
        }
    });
    // The other machine with this BIOS UUID is not running.
    let own = setup.provider.this_machine().await;
    assert_eq!(own, Ok(Some(UUID[0].to_owned())));
    setup.change(|vcenter| vcenter.machines.get_mut("vm-2").unwrap()[3] = "poweredOn");
    let error = setup.provider.this_machine().await.unwrap_err().to_string();
    assert!(
        error.contains("server-1 and server-2 both have this machine's BIOS UUID"),
        "{error}"
    );
}

#[test]
fn invalid_arguments_are_errors_before_any_request() {
    let judge = |key: &str, value: &str| {
        let mut args: BTreeMap<String, String> = [
            ("category_name", "a"),
            ("tag_name", "b"),
            ("host", "vcenter"),
            ("user", "u"),
            ("password", "p"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
        args.insert(key.to_owned(), value.to_owned());
        let network = AdminNetwork::Interface("eth0".into());
        Vsphere::new(&args, &network)
            .err()
            .map(|error| error.to_string())
    };
    for host in [
        "vcenter.example.com",
        "vcenter:8443",
        "10.0.0.1",
        "[fd00::1]:443",
    ] {
        assert_eq!(judge("host", host), None, "{host}");
    }
    for host in [
        "https://vcenter",
        "vcenter/sdk",
        "me@vcenter",
        "vcenter:99999",
        ":443",
    ] {
        let error = judge("host", host).unwrap_or_default();
        assert!(error.contains("with an optional port"), "{host}: {error}");
    }
    for timeout in ["15", "0s", "-1s", "soon"] {
        let error = judge("timeout", timeout).unwrap_or_default();
        assert!(
            error.contains("a duration such as 15s"),
            "{timeout}: {error}"
        );
    }
}

#[tokio::test]
async fn no_password_is_sent_to_an_unknown_vcenter() {
    let setup = Setup::with(Vcenter::with_two(), &[("thumbprint", &"ab".repeat(32))]).await;
    let error = setup.provider.machines().await.unwrap_err().to_string();
    assert!(
        error.starts_with("logging in to vCenter's REST API at localhost:"),
        "{error}"
    );
    assert!(
        error.contains("does not match the configured thumbprint"),
        "{error}"
    );
    assert!(setup.server.requests().is_empty());
    setup.change(|vcenter| assert_eq!(vcenter.logins, 0));
}
