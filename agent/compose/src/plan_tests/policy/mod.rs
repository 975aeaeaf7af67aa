mod ownership;
mod sharing;
mod stored_fields;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmer_plan::policy::resources::files;
use swarmer_plan::policy::*;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::{StackPlan, service_changes};

use crate::ComposeFile;

const BANK: &str = "
services:
  db:
    image: registry.service.dev.test:5000/bank/db:1
    environment: {SERVICE_NAME: ledger}
    ports: ['5432:5432']
    volumes: [data:/data]
    secrets: [key]
    configs: [conf]
    deploy: {labels: {swarmer.host: 'bank.example.com *.bank.example.org', swarmer.redirect: bank.example.net}}
  sso: {image: ghcr.io/bank/sso:1}
volumes: {data: }
secrets: {key: {file: f}}
configs: {conf: {file: f}}
";

fn read(stack: &str, text: &str) -> Stack {
    let file = ComposeFile {
        name: "compose.yml",
        text,
        stack,
        directory: Some("/ci"),
        variable: &|_| None,
        file: &|_| Some(b"content".to_vec()),
    };
    file.read().unwrap()
}

/// The stack `shop` with the service `web`. `keys` are that service's, and `sections` are top-level ones.
fn shop(keys: &str, sections: &str) -> Stack {
    let image = if keys.contains("image:") {
        ""
    } else {
        "image: nginx,"
    };
    read(
        "shop",
        &format!("services:\n  web: {{{image} {keys}}}\n{sections}"),
    )
}

/// A Swarm in which an operator has deployed the stack `bank`.
#[derive(Default)]
struct Swarm {
    services: BTreeMap<String, Spec>,
    objects: Vec<Object>,
    versions: BTreeMap<Resource, String>,
    owners: Owners,
    unanswered: Vec<String>,
}

impl Swarm {
    fn new() -> Self {
        let mut swarm = Self::default();
        swarm.operator(&read("bank", BANK));
        swarm
    }

    fn cluster(&self) -> Cluster {
        let mut cluster = Cluster::new(
            self.services.values().cloned().collect(),
            self.owners.clone(),
        );
        cluster.objects.clone_from(&self.objects);
        cluster.versions.clone_from(&self.versions);
        cluster.unanswered.clone_from(&self.unanswered);
        cluster.registry_ports.insert(5000);
        cluster
    }

    fn add(&mut self, kind: Kind, name: &str, stack: Option<&str>, reaches_host: bool) {
        let resource = Resource::new(kind, name);
        let stack = stack.map(str::to_owned);
        self.objects.push(Object {
            resource,
            stack,
            reaches_host,
        });
    }

    fn present(&self, stack: &str) -> BTreeMap<String, Spec> {
        let mut services = self.services.clone();
        services.retain(|_, spec| spec["Labels"][STACK_LABEL] == stack);
        services
    }

    /// What `docker stack deploy` does.
    fn write(&mut self, stack: &Stack) {
        self.services.extend(stack.services.clone());
        let networks = stack
            .networks
            .keys()
            .map(|name| Resource::new(Kind::Network, name));
        for Resource(kind, name) in networks.chain(files(stack).map(|(file, _)| file)) {
            self.add(kind, &name, Some(&stack.name), false);
        }
    }

    fn operator(&mut self, stack: &Stack) {
        self.owners
            .add_operator_deploy(stack, &self.present(&stack.name));
        self.write(stack);
    }

    fn plan(&self, stack: &Stack) -> StackPlan {
        let services = stack.services.iter();
        let services =
            services.map(|(name, spec)| service_changes(name, self.services.get(name), spec));
        StackPlan {
            services: services.collect(),
            ..StackPlan::default()
        }
    }

    fn deployer(&mut self, mut stack: Stack) -> Result<(), String> {
        let cluster = self.cluster();
        let name = stack.name.clone();
        let policy = Policy::new(&name, &cluster);
        let admission = policy
            .check(&mut stack, &BTreeSet::new())
            .map_err(|all| all.join("\n"))?;
        let plan = self.plan(&stack);
        policy
            .check_plan(&mut stack, &plan)
            .map_err(|all| all.join("\n"))?;
        self.owners
            .add_deployer_deploy(&stack, &self.present(&name), &admission)?;
        self.write(&stack);
        Ok(())
    }

    #[track_caller]
    fn refuses(&mut self, stack: Stack, why: &str) {
        let refusal = self.deployer(stack).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn a_deployer_may_read_the_time_zone_and_replicate_a_volume() {
    let keys = "volumes: ['/etc/localtime:/etc/localtime:ro', '/etc/timezone:/tz:ro', 'd:/d']";
    let stack = shop(keys, "volumes: {d: {labels: {swarmer.replicate: 'true'}}}");
    assert_eq!(Swarm::new().deployer(stack), Ok(()));
}

/// One test for each Compose file: the keys of the service, the top-level sections, and the reason.
macro_rules! refused_files {
    ($($name:ident: $keys:literal, $sections:literal => $why:literal;)*) => {$(
        #[test]
        fn $name() {
            Swarm::new().refuses(shop($keys, $sections), $why);
        }
    )*};
}

refused_files! {
    t12_a_host_path: "volumes: ['/etc:/host:ro']", "" => "mounts the host path /etc";
    t12_a_writable_time_zone: "volumes: ['/etc/localtime:/etc/localtime']", "" => "the host path /etc/localtime";
    t12_a_relative_host_path: "volumes: ['./data:/data']", "" => "the host path /ci/data";
    t12_the_docker_socket: "volumes: ['/var/run/docker.sock:/s']", "" => "the Docker socket";
    t12_volume_driver_options: "volumes: ['d:/d']", "volumes: {d: {driver_opts: {o: bind, device: /}}}" => "driver options";
    t12_a_volume_driver: "volumes: ['d:/d']", "volumes: {d: {driver: plugin}}" => "with a driver";
    t12_a_template_as_a_volume: "volumes: ['d:/d']", "volumes: {d: {name: 'shop_{{.Node.ID}}'}}" => "consist of letters";
    t12_an_added_capability: "cap_add: [sys_admin]", "" => "the capability CAP_SYS_ADMIN";
    t12_the_host_network: "networks: [h]", "networks: {h: {external: true, name: host}}" => "the node's host network";
    t12_the_bridge_network: "networks: [bridge]", "networks: {bridge: {external: true}}" => "the node's bridge network";
    t12_a_network_driver: "networks: [n]", "networks: {n: {driver: macvlan}}" => "the driver \"macvlan\"";
    t12_a_vxlan_id: "networks: [n]", "networks: {n: {driver_opts: {com.docker.network.driver.overlay.vxlanid_list: '4097'}}}" => "vxlanid_list";
    t12_a_subnet: "networks: [n]", "networks: {n: {ipam: {config: [{subnet: 10.0.0.0/24}]}}}" => "sets IPAM.Config";
    t12_attachment_options: "networks: {default: {driver_opts: {a: b}}}", "" => "driver options for the network";
    t12_a_kernel_parameter_of_the_host: "sysctls: {kernel.core_pattern: x}", "" => "kernel.core_pattern";
    t12_a_log_driver: "logging: {driver: syslog}", "" => "the log driver \"syslog\"";
    t12_options_of_the_default_log_driver: "logging: {options: {syslog-address: x}}", "" => "the log driver";
    t12_a_secret_driver: "secrets: [s]", "secrets: {s: {driver: vault}}" => "sets Driver";
    t12_a_privileged_port: "ports: ['22:22']", "" => "22/tcp, which is below 1024";
    t12_an_internal_label: "deploy: {labels: {'swarmer:run-stack': bank}}", "" => "label swarmer:run-stack";
    a_mistyped_label_names_the_right_one: "labels: {swarmer.corn: '@daily'}", "" => "swarmer.corn (did you mean swarmer.cron?)";
    t12_a_traefik_label: "labels: {Traefik.enable: 'true'}", "" => "label Traefik.enable";
    t12_an_image_id: "image: 'sha256:0123abcd'", "" => "not a valid name";
    t13_another_stacks_volume: "volumes: ['d:/d']", "volumes: {d: {name: bank_data}}" => "volume bank_data, which belongs to another";
    t13_another_stacks_external_volume: "volumes: ['bank_data:/d']", "volumes: {bank_data: {external: true}}" => "belongs to another";
    t13_a_pin_to_another_stacks_volume: "deploy: {placement: {constraints: ['node.labels.volume.bank_data == here']}}", "" => "bank_data";
    t13_an_unused_name_without_the_prefix: "volumes: ['d:/d']", "volumes: {d: {name: bank_later}}" => "begin with shop_";
    t13_another_stacks_network: "networks: [n]", "networks: {n: {external: true, name: bank_default}}" => "network bank_default, which belongs";
    t13_another_stacks_network_declared_again: "networks: [n]", "networks: {n: {name: BANK_default}}" => "belongs to another";
    t13_another_stacks_secret: "secrets: [bank_key]", "secrets: {bank_key: {external: true}}" => "secret bank_key, which belongs";
    t13_a_new_version_of_another_stacks_secret: "", "secrets: {s: {name: bank_key, file: f}}" => "defines the secret bank_key";
    t13_a_secret_labelled_as_such_a_version: "", "secrets: {s: {file: f, labels: {swarmer.version-of: bank_key}}}" => "swarmer.version-of";
    t13_another_stacks_config: "configs: [bank_conf]", "configs: {bank_conf: {external: true}}" => "config bank_conf, which belongs";
    t13_another_stacks_image: "image: 'registry.service.dev.test:5000/bank/db:1'", "" => "not below shop/";
    t13_the_registry_under_another_name: "image: 'localhost:5000/bank/db:1'", "" => "not below shop/";
    t13_images_of_a_longer_stack_name: "image: 'registry.service.dev.test:5000/shop_eu/db:1'", "" => "not below shop/";
    t13_a_copy_of_an_outside_image: "image: 'registry.corp.example/swarmer-copies/bank/0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f/sso:1'", "" => "one of the cluster's copies";
    t13_another_stacks_host_name: "deploy: {labels: {swarmer.host: Bank.example.com.}}", "" => "bank.example.com, which belongs";
    t13_a_path_below_it: "deploy: {labels: {swarmer.host: bank.example.com/login}}", "" => "belongs to another";
    t13_a_name_below_its_wildcard: "deploy: {labels: {swarmer.host: a.bank.example.org}}", "" => "belongs to another";
    t13_its_redirected_name: "deploy: {labels: {swarmer.host: bank.example.net/a}}", "" => "belongs to another";
    t13_a_redirect_from_its_name: "deploy: {labels: {swarmer.host: a.example.com, swarmer.redirect: bank.example.com}}", "" => "belongs to another";
    t13_a_wildcard: "deploy: {labels: {swarmer.host: '*.example.io'}}", "" => "is a wildcard";
    t13_its_authentication_service: "deploy: {labels: {swarmer.forward-auth: 'bank_sso:80/a'}}", "" => "authentication service bank_sso";
    t13_its_published_port: "ports: [{published: 5432, target: 1, mode: host}]", "" => "5432/tcp, which belongs";
    t13_its_name_in_dns: "environment: {SERVICE_80_Name: Ledger}", "" => "service name ledger, which belongs";
    t13_its_service_name_in_dns: "deploy: {labels: {SERVICE_NAME: bank_db}}", "" => "service name bank_db, which belongs";
    t13_its_name_with_a_port: "labels: {SERVICE_NAME: ledger-5432}", "" => "belongs to another";
    t13_a_template_as_a_name_in_dns: "environment: {SERVICE_NAME: '{{.Service.Labels.a}}'}", "" => "is a template";
    t12_a_route_tag: "environment: {SERVICE_80_TAGS: 'v1,urlprefix-bank.com/'}", "" => "a tag for Traefik or Fabio";
    t12_write_access_to_the_api: "deploy: {labels: {swarmer.api: full}}", "" => "the label swarmer.api";
    t13_a_service_id: "environment: {SERVICE_ID: 'n1:bank_db:5432'}", "" => "a SERVICE_ID";
}

/// `swarmer up` sends specifications, which need not come from any Compose file.
#[test]
fn t12_specifications_are_checked_key_by_key() {
    let bind = json!([{ "Type": "bind", "Source": "/", "Target": "/h" }]);
    let volume =
        |options: Value| json!([{ "Type": "volume", "Target": "/d", "VolumeOptions": options }]);
    for (key, value, why) in [
        ("mounts", bind.clone(), "ContainerSpec.mounts"),
        ("Mount\u{17f}", bind, "sets TaskTemplate"),
        ("labels", Value::Null, "ContainerSpec.labels"),
        (
            "Mounts",
            json!([{ "Source": "/", "Target": "/h" }]),
            "host path /",
        ),
        (
            "Mounts",
            json!([{ "Type": "volume", "type": "bind" }]),
            "Mounts.type",
        ),
        (
            "Mounts",
            volume(json!({ "DriverConfig": { "options": { "o": "" } } })),
            "driver",
        ),
        (
            "Mounts",
            volume(json!({ "driverconfig": {} })),
            "driverconfig",
        ),
        (
            "Privileges",
            json!({ "Seccomp": { "Mode": "unconfined" } }),
            "Seccomp",
        ),
        (
            "Privileges",
            json!({ "AppArmor": { "Mode": "disabled" } }),
            "AppArmor",
        ),
        (
            "Privileges",
            json!({ "SELinuxContext": { "Disable": true } }),
            "SELinux",
        ),
        ("Labels", json!({ STACK_LABEL: "bank" }), "wrong label"),
        ("FutureDevices", json!(["/dev/sda"]), "FutureDevices"),
    ] {
        let mut stack = shop("", "");
        stack.services.get_mut("shop_web").unwrap()["TaskTemplate"]["ContainerSpec"][key] = value;
        Swarm::new().refuses(stack, why);
    }
}

#[test]
fn an_ordinary_stack_is_accepted_again_and_again() {
    let keys = "image: 'registry.service.dev.test:5000/shop/web:1', ports: ['8080:80'], cap_drop: [all], hostname: web,
      volumes: ['data:/data', /anonymous, {type: tmpfs, target: /t, tmpfs: {size: 1000}}], networks: [default, back],
      secrets: [key], configs: [conf], sysctls: {net.core.somaxconn: 1024}, environment: {SERVICE_NAME: store},
      logging: {driver: json-file, options: {max-size: 1m}}, labels: {com.example.team: a},
      deploy: {labels: {swarmer.host: shop.example.com, swarmer.forward-auth: 'sso:80/a', swarmer.cron.timeout: 1m}}";
    let sections = "volumes: {data: {driver: local}}\nnetworks: {back: {internal: true, driver_opts: {encrypted: ''}}}
secrets: {key: {file: f}}\nconfigs: {conf: {file: f, template_driver: golang}}";
    let mut swarm = Swarm::new();
    let stack = shop(keys, sections);
    assert_eq!(swarm.deployer(stack.clone()), Ok(()));
    swarm.add(Kind::ServiceName, "store", None, false);
    swarm.add(Kind::Volume, "shop_data", None, false);
    // Docker returns the specification with its defaults.
    let container =
        &mut swarm.services.get_mut("shop_web").unwrap()["TaskTemplate"]["ContainerSpec"];
    container["Isolation"] = json!("default");
    container["Privileges"] =
        json!({ "CredentialSpec": null, "SELinuxContext": null, "NoNewPrivileges": false });
    assert_eq!(
        swarm.deployer(shop(&keys.replace("web:1", "web:2"), sections)),
        Ok(())
    );
    swarm.services.remove("shop_web");
    assert_eq!(swarm.deployer(stack), Ok(()));
}
