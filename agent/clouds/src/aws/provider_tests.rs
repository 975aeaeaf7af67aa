//! Discovery against recorded answers.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use tokio::net::TcpListener;

use super::provider::Aws;
use super::test_server::{Answer, args, env, imds, server};
use crate::test_server::{TestRequest, TestServer};
use crate::{MachineStatus, Provider as _, ProviderError, SkipReason};
use swarmer_core::config::AdminNetwork;
use swarmer_runtime::task::clock;

/// From the API's reference, shortened.
const THREE: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
  <requestId>8f7724cf-496f-496e-8fe3-example</requestId>
  <reservationSet>
    <item><reservationId>r-1</reservationId><groupSet/><instancesSet>
      <item>
        <instanceId>i-1</instanceId><instanceState><code>16</code><name>running</name></instanceState>
        <privateIpAddress>10.0.1.5</privateIpAddress><ipAddress>198.51.100.5</ipAddress>
        <tagSet><item><key>swarmer</key><value>dev</value></item><item><key>Name</key><value>server-1</value></item></tagSet>
        <networkInterfaceSet><item>
          <privateIpAddressesSet>
            <item><privateIpAddress>10.0.1.5</privateIpAddress><primary>true</primary><association><publicIp>198.51.100.5</publicIp></association></item>
            <item><privateIpAddress>10.0.9.5</privateIpAddress><primary>false</primary></item>
          </privateIpAddressesSet>
          <ipv6AddressesSet><item><ipv6Address>2001:db8::5</ipv6Address></item><item><ipv6Address>fd12::5</ipv6Address></item></ipv6AddressesSet>
        </item></networkInterfaceSet>
      </item>
      <item>
        <instanceId>i-2</instanceId><instanceState><code>80</code><name>stopped</name></instanceState>
        <privateIpAddress>10.0.1.6</privateIpAddress><tagSet/>
      </item>
    </instancesSet></item>
    <item><reservationId>r-2</reservationId><instancesSet>
      <item><instanceId>i-3</instanceId><instanceState><code>48</code><name>terminated</name></instanceState><ipAddress/></item>
      <item><instanceId>i-4</instanceId><instanceState><code>16</code><name>running</name></instanceState><privateIpAddress>10.0.2.7</privateIpAddress></item>
    </instancesSet></item>
  </reservationSet>
</DescribeInstancesResponse>"#;

const SECRETS: [&str; 3] = ["AKIAEXAMPLE", "s3cret/key", "t0ken+=more"];

fn network(text: &str) -> AdminNetwork {
    AdminNetwork::Cidr(text.parse().unwrap())
}

fn provider(url: &str, more: &[(&str, &str)]) -> Result<Aws, ProviderError> {
    let mut all = vec![
        ("tag_key", "swarmer"),
        ("tag_value", "dev"),
        ("region", "eu-west-1"),
        ("endpoint", url),
        ("access_key_id", SECRETS[0]),
        ("secret_access_key", SECRETS[1]),
        ("session_token", SECRETS[2]),
    ];
    all.extend(more);
    let nowhere = env(&[("AWS_EC2_METADATA_DISABLED", "true")]);
    Aws::with_environment(&args(&all), &network("10.0.0.0/8"), nowhere)
}

async fn answering(
    answer: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
) -> (TestServer, Aws) {
    let aws_server = server(answer).await;
    let aws = provider(&aws_server.url, &[]).unwrap();
    (aws_server, aws)
}

#[tokio::test]
async fn running_instances_have_addresses_and_others_a_reason() {
    let (aws_server, aws) = answering(|_| (200, THREE.to_owned())).await;
    let found = aws.machines().await.unwrap();
    let found: Vec<_> = found
        .into_iter()
        .map(|machine| (machine.id, machine.name, machine.address))
        .collect();
    let at = |text: &str| Ok(text.parse::<IpAddr>().unwrap());
    let is = |state: &str| Err(SkipReason::State(state.to_owned()));
    let no = String::new;
    assert_eq!(
        found,
        [
            ("i-1".to_owned(), "server-1".to_owned(), at("10.0.1.5")),
            ("i-2".to_owned(), no(), is("stopped")),
            ("i-3".to_owned(), no(), is("terminated")),
            ("i-4".to_owned(), no(), at("10.0.2.7")),
        ]
    );
    let request = aws_server.requests().remove(0);
    assert!(
        request
            .body
            .contains("Filter.1.Name=tag%3Aswarmer&Filter.1.Value.1=dev")
    );
    assert!(!request.body.contains("state"), "all states are asked for");
    let signed = request.header("authorization");
    assert!(signed.contains("/eu-west-1/ec2/aws4_request"), "{signed}");
    assert!(signed.contains("x-amz-security-token"), "{signed}");
}

#[tokio::test]
async fn each_addr_type_is_supported() {
    let aws_server = server(|_| (200, THREE.to_owned())).await;
    for (kind, first, last) in [
        ("private_v4", "10.0.1.5", Some("10.0.2.7")),
        ("public_v4", "198.51.100.5", None),
        ("private_v6", "fd12::5", None),
        ("public_v6", "2001:db8::5", None),
    ] {
        let aws = provider(&aws_server.url, &[("addr_type", kind)]).unwrap();
        let found = aws.machines().await.unwrap();
        assert_eq!(found[0].address, Ok(first.parse().unwrap()), "{kind}");
        let none = SkipReason::NoAddress(kind.to_owned());
        let last = last.map(|last| last.parse().unwrap()).ok_or(none);
        assert_eq!(found[3].address, last, "{kind}");
    }
}

#[tokio::test]
async fn an_address_in_the_admin_network_is_preferred() {
    let aws_server = server(|_| (200, THREE.to_owned())).await;
    let all = args(&[
        ("tag_key", "swarmer"),
        ("tag_value", "dev"),
        ("region", "eu-west-1"),
        ("endpoint", &aws_server.url),
        ("access_key_id", "A"),
        ("secret_access_key", "B"),
    ]);
    let here = env(&[]);
    let aws = Aws::with_environment(&all, &network("10.0.9.0/24"), here).unwrap();
    let found = aws.machines().await.unwrap();
    assert_eq!(found[0].address, Ok("10.0.9.5".parse().unwrap()));
    let outside = Ok("10.0.2.7".parse().unwrap());
    assert_eq!(found[3].address, outside, "another zone's subnet");
}

#[tokio::test]
async fn all_pages_are_read() {
    let (aws_server, aws) = answering(|request| {
        let token = request.body.split("NextToken=page").nth(1);
        let page: usize = token.map_or(0, |page| page.parse().unwrap());
        let mut text = String::from("<DescribeInstancesResponse><reservationSet>");
        for number in page * 500..(page + 1) * 500 {
            let high = number / 250;
            let low = number % 250 + 1;
            write!(text, "<item><instancesSet><item><instanceId>i-{number}</instanceId><instanceState><name>running</name></instanceState><privateIpAddress>10.1.{high}.{low}</privateIpAddress></item></instancesSet></item>").unwrap();
        }
        text.push_str("</reservationSet>");
        if page < 9 {
            write!(text, "<nextToken>page{}</nextToken>", page + 1).unwrap();
        }
        text.push_str("</DescribeInstancesResponse>");
        (200, text)
    })
    .await;
    let found = aws.machines().await.unwrap();
    let ids: std::collections::BTreeSet<_> = found.iter().map(|machine| &machine.id).collect();
    assert_eq!(ids.len(), 5000);
    assert!(found.iter().all(|one| one.address.is_ok()));
    assert_eq!(aws_server.requests().len(), 10);
}

#[tokio::test]
async fn endless_pages_are_an_error() {
    let endless =
        "<DescribeInstancesResponse><nextToken>again</nextToken></DescribeInstancesResponse>";
    let (_server, aws) = answering(|_| (200, endless.to_owned())).await;
    let error = aws.machines().await.unwrap_err().to_string();
    assert!(error.contains("more than 100 pages"), "{error}");
}

#[tokio::test]
async fn no_matching_instance_is_no_error() {
    let none =
        "<DescribeInstancesResponse xmlns=\"x\"><reservationSet/></DescribeInstancesResponse>";
    let (_server, aws) = answering(|_| (200, none.to_owned())).await;
    assert_eq!(aws.machines().await, Ok(Vec::new()));
}

#[tokio::test]
async fn errors_are_one_line_with_a_hint_and_no_secret() {
    let of = |code: &str, message: &str| {
        format!(
            "<Response><Errors><Error><Code>{code}</Code><Message>{message}</Message></Error></Errors></Response>"
        )
    };
    let cases = [
        (401, of("AuthFailure", "AWS was not able to validate s3cret/key"), "enabled this region"),
        (400, of("RequestExpired", "Request has expired. t0ken+=more"), "timedatectl"),
        (403, of("UnauthorizedOperation", "You are not authorized"), "ec2:DescribeInstances"),
        (503, of("RequestLimitExceeded", "Request limit exceeded."), "will retry later"),
        (200, "<html>\n<p></html>".to_owned(), "it is not valid XML"),
        (200, "<html/>".to_owned(), "unexpected root element html"),
        (200, "<DescribeInstancesResponse><reservationSet><item><instancesSet><item/></instancesSet></item></reservationSet></DescribeInstancesResponse>".to_owned(), "no instanceId"),
        (502, String::new(), "502 Bad Gateway"),
    ];
    for (status, body, message) in cases {
        let (_server, aws) = answering(move |_| (status, body.clone())).await;
        let error = aws.machines().await.unwrap_err();
        let text = format!("{error} {error:?}");
        assert!(error.to_string().contains(message), "{error}");
        assert!(!error.to_string().contains('\n'), "{error}");
        for secret in SECRETS {
            assert!(!text.contains(secret), "{text}");
        }
    }
}

#[tokio::test]
async fn refused_credentials_are_looked_up_again() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials");
    let write = |id: &str| {
        let text = format!("[default]\naws_access_key_id={id}\naws_secret_access_key=x\n");
        std::fs::write(&file, text).unwrap();
    };
    write("OLD");
    let aws_server = server(|request| {
        if request.header("authorization").contains("=NEW/") {
            (200, THREE.to_owned())
        } else {
            (
                400,
                "<Response><Errors><Error><Code>ExpiredToken</Code></Error></Errors></Response>"
                    .to_owned(),
            )
        }
    })
    .await;
    let here = env(&[("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap())]);
    let all = args(&[
        ("tag_key", "swarmer"),
        ("tag_value", "dev"),
        ("region", "eu-west-1"),
        ("endpoint", &aws_server.url),
    ]);
    let aws = Aws::with_environment(&all, &network("10.0.0.0/8"), here).unwrap();
    assert!(aws.machines().await.is_err());
    write("NEW");
    assert!(aws.machines().await.is_ok());
}

#[tokio::test]
async fn the_error_for_a_wrong_region_names_it() {
    let all = args(&[
        ("tag_key", "swarmer"),
        ("tag_value", "dev"),
        ("region", "eu-mars-1"),
        ("access_key_id", "A"),
        ("secret_access_key", "B"),
    ]);
    let aws = Aws::with_environment(&all, &network("10.0.0.0/8"), env(&[])).unwrap();
    let error = aws.machines().await.unwrap_err().to_string();
    assert!(error.contains("ec2.eu-mars-1.amazonaws.com:443"), "{error}");
    assert!(error.contains("eu-mars-1 is the right region"), "{error}");
    assert!(!error.contains('\n'), "{error}");
}

#[tokio::test]
async fn an_unreachable_endpoint_is_an_error() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", closed.local_addr().unwrap());
    drop(closed);
    let started = clock::now();
    let error = provider(&url, &[]).unwrap().machines().await.unwrap_err();
    assert!(started.elapsed() < Duration::from_secs(5));
    assert!(
        error
            .to_string()
            .starts_with("DescribeInstances at 127.0.0.1:"),
        "{error}"
    );
}

#[tokio::test]
async fn the_default_region_is_the_instances_own() {
    let imds = imds(&[("placement/region", "ap-south-1"), ("instance-id", "i-7")]).await;
    let ec2 = server(|_| (200, THREE.to_owned())).await;
    let variables = [
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.url.as_str()),
        ("AWS_ENDPOINT_URL_EC2", &ec2.url),
        ("AWS_ACCESS_KEY_ID", "A"),
        ("AWS_SECRET_ACCESS_KEY", "B"),
    ];
    let all = args(&[("tag_key", "swarmer"), ("tag_value", "dev")]);
    let new = |variables: &[(&str, &str)]| {
        Aws::with_environment(&all, &network("10.0.0.0/8"), env(variables)).unwrap()
    };
    let aws = new(&variables);
    aws.machines().await.unwrap();
    assert!(
        ec2.requests()[0]
            .header("authorization")
            .contains("/ap-south-1/ec2/")
    );
    assert_eq!(aws.this_machine().await, Ok(Some("i-7".to_owned())));
    let mut named = variables.to_vec();
    named.push(("AWS_REGION", "eu-west-3"));
    new(&named).machines().await.unwrap();
    assert!(
        ec2.requests()[1]
            .header("authorization")
            .contains("/eu-west-3/ec2/")
    );
    let nowhere = [("AWS_EC2_METADATA_DISABLED", "true")];
    let error = new(&nowhere).machines().await.unwrap_err().to_string();
    assert!(error.contains("add region=REGION"), "{error}");
}

#[tokio::test]
async fn a_host_outside_aws_has_no_id() {
    let other = server(|_| (404, String::new())).await;
    let here = env(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &other.url)]);
    let all = args(&[("tag_key", "swarmer"), ("tag_value", "dev")]);
    let aws = Aws::with_environment(&all, &network("10.0.0.0/8"), here).unwrap();
    assert_eq!(aws.this_machine().await, Ok(None));
}

#[tokio::test]
async fn a_machine_is_terminated_only_if_aws_says_so_for_its_id() {
    let one = |id: &str, state: &str| {
        format!(
            "<DescribeInstancesResponse><reservationSet><item><instancesSet><item><instanceId>{id}</instanceId><instanceState><name>{state}</name></instanceState></item></instancesSet></item></reservationSet></DescribeInstancesResponse>"
        )
    };
    let not_found = "<Response><Errors><Error><Code>InvalidInstanceID.NotFound</Code><Message>The instance ID 'i-1' does not exist</Message></Error></Errors></Response>";
    let cases = [
        (
            200,
            one("i-1", "terminated"),
            Some(MachineStatus::Terminated),
        ),
        (
            200,
            one("i-1", "shutting-down"),
            Some(MachineStatus::Terminated),
        ),
        (
            200,
            one("i-1", "running"),
            Some(MachineStatus::Exists("running".into())),
        ),
        (
            200,
            one("i-1", "stopped"),
            Some(MachineStatus::Exists("stopped".into())),
        ),
        (200, one("i-2", "terminated"), Some(MachineStatus::Unknown)),
        (400, not_found.to_owned(), Some(MachineStatus::Unknown)),
        (500, String::new(), None),
        (200, "<html/>".to_owned(), None),
    ];
    for (status, body, machine_status) in cases {
        let (aws_server, aws) = answering(move |_| (status, body.clone())).await;
        assert_eq!(aws.machine_status("i-1").await.ok(), machine_status);
        assert!(aws_server.requests()[0].body.ends_with("InstanceId.1=i-1"));
    }
}

#[test]
fn errors_name_wrong_arguments_without_their_values() {
    for (key, value, message) in [
        ("addr_type", "s3cret", "private_v4, public_v4"),
        ("service", "ecs", "ec2, the only supported service"),
        ("region", "EU/../s3cret", "such as eu-central-1"),
        ("endpoint", "http://u:s3cret@h", "https://HOST"),
    ] {
        let error = provider("http://127.0.0.1:1", &[]).and_then(|_| {
            let mut all = args(&[("tag_key", "a"), ("tag_value", "b")]);
            all.insert(key.to_owned(), value.to_owned());
            Aws::with_environment(&all, &network("10.0.0.0/8"), env(&[]))
        });
        let error = error.err().unwrap().to_string();
        assert!(error.contains(message) && error.contains(key), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
    let half = args(&[("tag_key", "a"), ("tag_value", "b"), ("access_key_id", "A")]);
    let error = Aws::with_environment(&half, &network("10.0.0.0/8"), env(&[]));
    let error = error.err().unwrap().to_string();
    assert!(
        error.contains("secret_access_key must be set together with"),
        "{error}"
    );
}
