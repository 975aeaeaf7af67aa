//! Lifecycle hooks, and secrets in AWS.

use super::api::Api;
use super::lifecycle::{GroupMember, Hook};
use super::test_server::{Answer, args, env, server};
use crate::ProviderError;
use crate::test_server::{TestRequest, TestServer};

const VARIABLE: [&str; 3] = [
    "AWS_ENDPOINT_URL_AUTO_SCALING",
    "AWS_ENDPOINT_URL_SSM",
    "AWS_ENDPOINT_URL_SECRETS_MANAGER",
];

async fn answering(
    answer: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
) -> (TestServer, Api) {
    let aws_server = server(answer).await;
    let mut variables: Vec<_> = VARIABLE
        .map(|name| (name, aws_server.url.as_str()))
        .to_vec();
    variables.push(("AWS_REGION", "eu-west-1"));
    variables.push(("AWS_ACCESS_KEY_ID", "A"));
    variables.push(("AWS_SECRET_ACCESS_KEY", "B"));
    let api = Api::with_environment(&args(&[]), env(&variables)).unwrap();
    (aws_server, api)
}

const MEMBER: &str = "<DescribeAutoScalingInstancesResponse xmlns=\"http://autoscaling.amazonaws.com/doc/2011-01-01/\"><DescribeAutoScalingInstancesResult><AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>servers-a</AutoScalingGroupName><LifecycleState>Terminating:Wait</LifecycleState></member></AutoScalingInstances></DescribeAutoScalingInstancesResult></DescribeAutoScalingInstancesResponse>";
const HOOKS: &str = "<DescribeLifecycleHooksResponse xmlns=\"x\"><DescribeLifecycleHooksResult><LifecycleHooks><member><LifecycleHookName>up</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_LAUNCHING</LifecycleTransition></member><member><LifecycleHookName>drainer</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_TERMINATING</LifecycleTransition></member><member><LifecycleHookName>swarmer-leave</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_TERMINATING</LifecycleTransition></member></LifecycleHooks></DescribeLifecycleHooksResult></DescribeLifecycleHooksResponse>";

#[tokio::test]
async fn a_lifecycle_hook_is_found_extended_and_completed() {
    let (aws_server, api) = answering(|request| {
        assert!(
            request
                .header("authorization")
                .contains("/eu-west-1/autoscaling/")
        );
        let is = |action: &str| {
            request
                .body
                .starts_with(&format!("Action={action}&Version=2011-01-01&"))
        };
        let answer = match () {
            () if is("DescribeAutoScalingInstances") => MEMBER,
            () if is("DescribeLifecycleHooks") => HOOKS,
            () => "<ok/>",
        };
        (200, answer.to_owned())
    })
    .await;
    let member = api.describe_auto_scaling_instance("i-1").await;
    let waiting = GroupMember {
        group: "servers-a".to_owned(),
        lifecycle_state: "Terminating:Wait".to_owned(),
    };
    assert_eq!(member, Ok(Some(waiting)));
    assert_eq!(api.describe_auto_scaling_instance("i-2").await, Ok(None));
    let hook = Hook {
        group: "servers-a".to_owned(),
        name: "swarmer-leave".to_owned(),
        instance_id: "i-1".to_owned(),
    };
    let found = api.leave_hook("servers-a", "i-1").await;
    assert_eq!(found, Ok(Some(hook.clone())));
    api.record_lifecycle_heartbeat(&hook).await.unwrap();
    api.complete_lifecycle_action(&hook).await.unwrap();
    let last: Vec<_> = aws_server
        .requests()
        .into_iter()
        .skip(3)
        .map(|request| request.body)
        .collect();
    let rest = "AutoScalingGroupName=servers-a&LifecycleHookName=swarmer-leave&InstanceId=i-1";
    assert_eq!(
        last,
        [
            format!("Action=RecordLifecycleActionHeartbeat&Version=2011-01-01&{rest}"),
            format!(
                "Action=CompleteLifecycleAction&Version=2011-01-01&{rest}&LifecycleActionResult=CONTINUE"
            ),
        ]
    );
}

#[tokio::test]
async fn secrets_are_read_from_both_services() {
    let (_server, api) = answering(|request| match request.header("x-amz-target") {
        "AmazonSSM.GetParameter" => {
            assert!(
                request.body.contains(r#""Name":"/swarmer/token""#),
                "{}",
                request.body
            );
            assert!(
                request.body.contains(r#""WithDecryption":true"#),
                "{}",
                request.body
            );
            (200, r#"{"Parameter":{"Value":"from-ssm\n"}}"#.to_owned())
        }
        "secretsmanager.GetSecretValue" => {
            assert_eq!(
                request.body,
                r#"{"SecretId":"arn:aws:secretsmanager:x:1:secret:y"}"#
            );
            (200, r#"{"SecretString":"from-manager"}"#.to_owned())
        }
        _ => (400, String::new()),
    })
    .await;
    let secret = api.secret("ssm:/swarmer/token").await.unwrap();
    assert_eq!(secret.expose(), "from-ssm");
    let secret = api
        .secret("secretsmanager:arn:aws:secretsmanager:x:1:secret:y")
        .await
        .unwrap();
    assert_eq!(secret.expose(), "from-manager");
}

#[tokio::test]
async fn errors_never_quote_a_secret() {
    let cases = [
        (
            400,
            r#"{"__type":"ParameterNotFound"}"#,
            "no parameter or secret has that name",
        ),
        (
            400,
            r#"{"__type":"AccessDeniedException","message":"no"}"#,
            "kms:Decrypt",
        ),
        (
            200,
            r#"{"Parameter":{"Value":""}}"#,
            "the secret has no text value",
        ),
        (
            200,
            r#"{"Parameter":{"Value":["s3cret"]}}"#,
            "the secret has no text value",
        ),
        (200, "s3cret", "it is not valid JSON"),
    ];
    for (status, body, message) in cases {
        let (_server, api) = answering(move |_| (status, body.to_owned())).await;
        let error = api.secret("ssm:/x").await.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
        assert!(!format!("{error} {error:?}").contains("s3cret"), "{error}");
    }
    let (aws_server, api) = answering(|_| (200, String::new())).await;
    for source in ["ssm:", "secretsmanager:", "vault:x", "s3cret"] {
        let error = api.secret(source).await.unwrap_err();
        assert!(matches!(error, ProviderError::Argument { .. }), "{error}");
        assert!(!error.to_string().contains("s3cret"), "{error}");
    }
    assert!(aws_server.requests().is_empty());
}
