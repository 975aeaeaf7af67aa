//! A fake of AWS, as far as agents use it: the instance metadata service (version 2), EC2, autoscaling,
//! Systems Manager, Secrets Manager. The answers follow the public API documentation. [`Ec2`] is a smaller
//! fake for discovery, which can hang or refuse; [`crate::moto`] speaks the real protocol.

mod ec2;
mod wire;

pub use ec2::{Behavior, Ec2};

use std::collections::BTreeMap;
use std::fmt::{Debug, Formatter};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use swarmer_launcher::Role;

use self::wire::{Answer, Request};
use crate::node::Node;

#[derive(Clone)]
pub struct Amazon {
    cloud: Arc<Mutex<Cloud>>,
    api: SocketAddr,
}

#[derive(Clone, Debug, Default)]
pub struct Instance {
    /// As EC2 has it: `running`, `terminated`, …
    pub state: String,
    pub address: String,
    /// Whether it has the tag that agents search for; servers do.
    pub tagged: bool,
    /// Answers of the metadata service, by path below `latest/meta-data/`.
    pub metadata: BTreeMap<String, String>,
    /// As its autoscaling group has it: `InService`, `Terminating:Wait`, …
    pub lifecycle: String,
    /// Whether its metadata service accepts connections and never answers.
    pub hangs: bool,
}

#[derive(Default)]
struct Cloud {
    instances: BTreeMap<String, Instance>,
    parameters: BTreeMap<String, String>,
    secrets: BTreeMap<String, String>,
    calls: Vec<String>,
    watcher: Option<Watcher>,
    refuses: bool,
}

/// Called with each call before it is answered.
type Watcher = Arc<dyn Fn(&str) + Send + Sync>;

impl Debug for Amazon {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Amazon").field("api", &self.api).finish()
    }
}

impl Amazon {
    pub fn start() -> Result<Self> {
        let cloud: Arc<Mutex<Cloud>> = Arc::default();
        let answering = cloud.clone();
        let api = wire::serve(move |request| api_answer(&answering, &request))?;
        Ok(Self { cloud, api })
    }

    /// Makes the nodes instances of an autoscaling group with one termination hook; their ids are `i-NAME`.
    /// Adds the entry of `join` and the environment variables that they need.
    pub fn adopt(&self, nodes: &[Node]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.adopt_one(node))
    }

    fn adopt_one(&self, node: &Node) -> Result<()> {
        let id = format!("i-{}", node.name());
        let instance = Instance {
            state: "running".to_owned(),
            address: node.address().to_string(),
            tagged: node.role() == Role::Server,
            metadata: BTreeMap::from([
                ("instance-id".to_owned(), id.clone()),
                (
                    "autoscaling/target-lifecycle-state".to_owned(),
                    "InService".to_owned(),
                ),
            ]),
            lifecycle: "InService".to_owned(),
            hangs: false,
        };
        self.lock().instances.insert(id.clone(), instance);
        let cloud = self.cloud.clone();
        let metadata = wire::serve(move |request| metadata_answer(&cloud, &id, &request))?;
        let environment = [
            ("AWS_ENDPOINT_URL", format!("http://{}", self.api)),
            (
                "AWS_EC2_METADATA_SERVICE_ENDPOINT",
                format!("http://{metadata}"),
            ),
            ("AWS_REGION", "eu-west-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "AKIAFAKE".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "fake".to_owned()),
        ];
        node.reconfigure(|settings| {
            let environment = environment.iter().cloned();
            let environment = environment.map(|(name, value)| (name.to_owned(), value));
            settings.environment.extend(environment);
            let entry = "provider=aws tag_key=swarmer tag_value=test-dev";
            settings.join.push(entry.to_owned());
        });
        Ok(())
    }

    /// Changes the instance `i-NODE`.
    ///
    /// # Panics
    /// If there is none: the test itself is wrong.
    pub fn change(&self, node: &str, change: impl FnOnce(&mut Instance)) {
        let mut cloud = self.lock();
        let instance = cloud.instances.get_mut(&format!("i-{node}"));
        change(instance.expect("a node that was adopted"));
    }

    /// Starts the termination of the node's instance by its autoscaling group; the hook waits.
    pub fn start_termination(&self, node: &str) {
        self.change(node, |instance| {
            "Terminating:Wait".clone_into(&mut instance.lifecycle);
            let path = "autoscaling/target-lifecycle-state".to_owned();
            instance.metadata.insert(path, "Terminated".to_owned());
        });
    }

    /// A parameter of Systems Manager.
    pub fn put_parameter(&self, name: &str, value: &str) {
        self.lock()
            .parameters
            .insert(name.to_owned(), value.to_owned());
    }

    /// A secret of Secrets Manager.
    pub fn put_secret(&self, name: &str, value: &str) {
        self.lock()
            .secrets
            .insert(name.to_owned(), value.to_owned());
    }

    /// From now on, refuses every signed call for missing permissions, or does not.
    pub fn refuse(&self, refuse: bool) {
        self.lock().refuses = refuse;
    }

    /// Calls `watch` with each call, as [`Amazon::calls`] lists it, before it is answered.
    pub fn watch(&self, watch: impl Fn(&str) + Send + Sync + 'static) {
        self.lock().watcher = Some(Arc::new(watch));
    }

    /// The calls so far, each as `ACTION OBJECT`.
    pub fn calls(&self) -> Vec<String> {
        self.lock().calls.clone()
    }

    pub fn count(&self, call: &str) -> usize {
        self.lock()
            .calls
            .iter()
            .filter(|recorded| *recorded == call)
            .count()
    }

    fn lock(&self) -> MutexGuard<'_, Cloud> {
        locked(&self.cloud)
    }
}

fn locked(cloud: &Mutex<Cloud>) -> MutexGuard<'_, Cloud> {
    cloud.lock().unwrap_or_else(PoisonError::into_inner)
}

fn note(cloud: &Mutex<Cloud>, call: String) {
    let watcher = locked(cloud).watcher.clone();
    if let Some(watch) = watcher {
        watch(&call);
    }
    locked(cloud).calls.push(call);
}

fn metadata_answer(cloud: &Mutex<Cloud>, id: &str, request: &Request) -> Answer {
    let instance = locked(cloud).instances.get(id)?.clone();
    if instance.hangs {
        return None;
    }
    let token = format!("token-of-{id}");
    if (request.method.as_str(), request.path.as_str()) == ("PUT", "/latest/api/token") {
        return Some((200, token));
    }
    if request.headers.get("x-aws-ec2-metadata-token") != Some(&token) {
        return Some((401, String::new()));
    }
    let path = request.path.strip_prefix("/latest/meta-data/");
    let found = path.and_then(|path| instance.metadata.get(path));
    Some(found.map_or((404, String::new()), |text| (200, text.clone())))
}

fn api_answer(cloud: &Mutex<Cloud>, request: &Request) -> Answer {
    let signed = request.headers.get("authorization");
    if !signed.is_some_and(|text| text.starts_with("AWS4-HMAC-SHA256 ")) {
        return Some((403, refusal("AuthFailure", "not signed")));
    }
    if locked(cloud).refuses {
        let message = "You are not authorized to perform this operation.";
        return Some((403, refusal("UnauthorizedOperation", message)));
    }
    if let Some(target) = request.headers.get("x-amz-target") {
        return Some(secret_answer(cloud, target, &request.body));
    }
    let form = wire::form(&request.body);
    let get = |key: &str| form.get(key).map(String::as_str).unwrap_or_default();
    let action = get("Action");
    let id = ["InstanceId", "InstanceId.1", "InstanceIds.member.1"]
        .map(get)
        .concat();
    note(cloud, format!("{action} {id}"));
    let mut cloud = locked(cloud);
    let body = match action {
        "DescribeInstances" => {
            let all = cloud.instances.iter();
            let some = all.filter(|(instance_id, instance)| match id.as_str() {
                "" => instance.tagged,
                id => *instance_id == id,
            });
            let items = some.map(|(id, instance)| instance_item(id, &instance.state, &instance.address));
            return Some((200, describe_instances(&items.collect::<String>())));
        }
        "DescribeAutoScalingInstances" => {
            let member = cloud.instances.get(&id).map(|instance| {
                format!(
                    "<member><InstanceId>{id}</InstanceId><AutoScalingGroupName>group</AutoScalingGroupName><LifecycleState>{}</LifecycleState></member>",
                    instance.lifecycle
                )
            });
            result(action, &format!("<AutoScalingInstances>{}</AutoScalingInstances>", member.unwrap_or_default()))
        }
        "DescribeLifecycleHooks" => result(
            action,
            "<LifecycleHooks><member><LifecycleHookName>swarmer-leave</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_TERMINATING</LifecycleTransition></member></LifecycleHooks>",
        ),
        "CompleteLifecycleAction" => {
            if let Some(instance) = cloud.instances.get_mut(&id) {
                "Terminating:Proceed".clone_into(&mut instance.lifecycle);
            }
            result(action, "")
        }
        "RecordLifecycleActionHeartbeat" => result(action, ""),
        _ => return Some((400, "<ErrorResponse><Error><Code>InvalidAction</Code><Message>not in this fake</Message></Error></ErrorResponse>".to_owned())),
    };
    Some((200, format!("<{action}Response>{body}</{action}Response>")))
}

fn result(action: &str, inner: &str) -> String {
    format!("<{action}Result>{inner}</{action}Result>")
}

fn refusal(code: &str, message: &str) -> String {
    format!(
        "<Response><Errors><Error><Code>{code}</Code><Message>{message}</Message></Error></Errors></Response>"
    )
}

fn describe_instances(items: &str) -> String {
    format!(
        "<DescribeInstancesResponse xmlns=\"http://ec2.amazonaws.com/doc/2016-11-15/\"><reservationSet><item><instancesSet>{items}</instancesSet></item></reservationSet></DescribeInstancesResponse>"
    )
}

fn instance_item(id: &str, state: &str, address: &str) -> String {
    format!(
        "<item><instanceId>{id}</instanceId><instanceState><name>{state}</name></instanceState><privateIpAddress>{address}</privateIpAddress></item>"
    )
}

fn secret_answer(cloud: &Mutex<Cloud>, target: &str, body: &str) -> (u16, String) {
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let name = body["Name"].as_str().or(body["SecretId"].as_str());
    let name = name.unwrap_or_default().to_owned();
    note(cloud, format!("{target} {name}"));
    let cloud = locked(cloud);
    let (found, missing) = match target {
        "AmazonSSM.GetParameter" => {
            let value = cloud.parameters.get(&name);
            let found = value.map(|value| serde_json::json!({"Parameter": {"Value": value}}));
            (found, "ParameterNotFound")
        }
        _ => {
            let value = cloud.secrets.get(&name);
            let found = value.map(|value| serde_json::json!({"SecretString": value}));
            (found, "ResourceNotFoundException")
        }
    };
    match found {
        Some(found) => (200, found.to_string()),
        None => (
            400,
            serde_json::json!({"__type": missing, "message": "there is none of that name"})
                .to_string(),
        ),
    }
}
