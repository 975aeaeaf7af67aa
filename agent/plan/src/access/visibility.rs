//! What the holders of restricted tokens see of responses and service specifications (T11).

use serde_json::{Value, json};

use crate::spec::credentials::is_credential;
use crate::spec::json::{container_spec, entries, items_mut, string};
use crate::spec::mask::{HIDDEN, PUBLIC_LABELS, Secrets, mask_urls};
use crate::spec::one_off::RUN_STACK_LABEL;
use crate::spec::{Service, Spec, Task};

/// Fields of responses whose text comes from containers, checks or Docker, and may quote a secret.
const FREE_TEXT_FIELDS: &str = "Output Notes What output evidence problem cause seen what decided error reason \
    message why blocked misuse text log unread waiting warnings rollback health_output";
/// The free text that is hidden completely while the services' secrets are unknown.
const OUTPUT_FIELDS: &str = "Output output evidence seen text log health_output";
/// Fields of responses that are never shown: check definitions, metadata (which comes from `SERVICE_*`
/// variables), a backup's hook, and the ACME account.
const HIDDEN_FIELDS: &str = "Definition Meta ServiceMeta before EabKeyId";
/// The parts of a service's specification that are never shown, below its `TaskTemplate`.
const HIDDEN_IN_SPEC: [&str; 4] = [
    "/ContainerSpec/Command",
    "/ContainerSpec/Args",
    "/ContainerSpec/Healthcheck/Test",
    "/LogDriver/Options",
];

/// The stack of a service or of a run, from its labels.
pub fn stack_of(spec: &Spec) -> Option<&str> {
    spec.stack().or_else(|| spec.find_label(RUN_STACK_LABEL))
}

/// Masks the values of the services that one caller may see.
#[derive(Debug, Default)]
pub struct Mask {
    secrets: Secrets,

    /// Docker has not listed the services, so any output could contain a secret.
    hides_output: bool,
}

impl Mask {
    /// `services` is `None` if Docker has not listed them. A deployer's mask has only its own stack's values, because
    /// it could otherwise print guesses and watch which ones are masked.
    pub fn of_stacks(
        is_visible: impl Fn(Option<&str>) -> bool,
        services: Option<&[Service]>,
    ) -> Self {
        let specs = services.into_iter().flatten().flat_map(Service::both_specs);
        let mut secrets = Secrets::default();
        for spec in specs.filter(|spec| is_visible(stack_of(spec))) {
            secrets.add(spec, container_spec(spec));
        }
        Self {
            secrets,
            hides_output: services.is_none(),
        }
    }

    /// Masks a JSON response of the API.
    pub fn response(&self, value: &mut Value) {
        self.field("", value);
    }

    fn field(&self, name: &str, value: &mut Value) {
        let is_in = |names: &str| names.split(' ').any(|candidate| candidate == name);
        match value {
            _ if is_in(HIDDEN_FIELDS) => hide(value),
            Value::String(_) if self.hides_output && is_in(OUTPUT_FIELDS) => hide(value),
            Value::Array(list) => list.iter_mut().for_each(|item| self.field(name, item)),
            Value::Object(facts) if name == "report" => {
                facts.values_mut().for_each(|fact| self.fact(fact))
            }
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.field(name, value);
                }
            }
            Value::String(text) if is_in(FREE_TEXT_FIELDS) => *text = self.secrets.mask(text),
            Value::String(text) => *text = mask_setting(text),
            _ => {}
        }
    }

    /// Masks a fact in a node's report. Some facts are JSON documents in a string.
    fn fact(&self, fact: &mut Value) {
        match serde_json::from_str(string(fact)) {
            Ok(mut document @ (Value::Array(_) | Value::Object(_))) => {
                each_string(&mut document, &|text| *text = self.secrets.mask(text));
                *fact = document.to_string().into();
            }
            _ => self.field("", fact),
        }
    }
}

/// Masks further secrets in the fields of a response that have an application's output.
pub fn mask_output(secrets: &Secrets, response: &mut Value) {
    match response {
        Value::Array(list) => list.iter_mut().for_each(|item| mask_output(secrets, item)),
        Value::Object(fields) => {
            for (name, value) in fields {
                if OUTPUT_FIELDS.split(' ').any(|field| field == name) {
                    each_string(value, &|text| *text = secrets.mask_values(text));
                } else {
                    mask_output(secrets, value);
                }
            }
        }
        _ => {}
    }
}

/// Masks a text that is not free text, such as a service's tag `NAME=VALUE` or a repository's address.
fn mask_setting(text: &str) -> String {
    match text.split_once('=') {
        Some((name, value)) if !name.contains([' ', '\n', '/']) && is_credential(name, value) => {
            format!("{name}={HIDDEN}")
        }
        _ => mask_urls(text),
    }
}

fn each_string(value: &mut Value, change: &dyn Fn(&mut String)) {
    match value {
        Value::String(text) => change(text),
        Value::Array(list) => list.iter_mut().for_each(|item| each_string(item, change)),
        Value::Object(fields) => fields
            .values_mut()
            .for_each(|field| each_string(field, change)),
        _ => {}
    }
}

fn hide(value: &mut Value) {
    each_string(value, &|text| {
        if !text.is_empty() {
            HIDDEN.clone_into(text);
        }
    });
}

/// Masks all environment values, commands, options and most labels in a service's specification.
pub fn mask_spec(spec: &mut Spec) {
    for path in ["/Labels", "/TaskTemplate/ContainerSpec/Labels"] {
        let labels = spec.pointer_mut(path).and_then(Value::as_object_mut);
        for (name, value) in labels.into_iter().flatten() {
            if !PUBLIC_LABELS.contains(&name.as_str()) {
                hide(value);
            }
        }
    }
    let Some(task) = spec.get_mut("TaskTemplate") else {
        return;
    };
    for path in HIDDEN_IN_SPEC {
        match task.pointer_mut(path) {
            Some(Value::Array(words)) if words.first().is_some_and(|word| word == "NONE") => {}
            Some(Value::Array(words)) if !words.is_empty() => {
                // A health check's first word is its kind.
                words.truncate(usize::from(path.ends_with("Test")));
                words.push(HIDDEN.into());
            }
            Some(options) => hide(options),
            None => {}
        }
    }
    if let Some(variables) = task.pointer_mut("/ContainerSpec/Env") {
        each_string(variables, &|entry| {
            if let Some(at) = entry.find('=') {
                entry.replace_range(at + 1.., HIDDEN);
            }
        });
    }
    let mounts = task.pointer_mut("/ContainerSpec/Mounts");
    for mount in items_mut(mounts) {
        for path in [
            "/VolumeOptions/DriverConfig/Options",
            "/VolumeOptions/Labels",
        ] {
            mount.pointer_mut(path).into_iter().for_each(hide);
        }
    }
}

/// A service of Docker's list with a masked specification. It keeps the labels with which Swarmer records its state.
pub fn masked_service(service: &Service) -> Value {
    let mut spec = service.spec().clone();
    mask_spec(&mut spec);
    for (name, value) in entries(service.spec().labels()) {
        if name.starts_with("swarmer:") {
            spec.set_label(name, value.clone());
        }
    }
    json!({ "ID": service["ID"], "Version": service["Version"], "Spec": spec })
}

/// A task of Docker's list without its specification.
pub fn masked_task(task: &Task) -> Value {
    let fields = "ID CreatedAt ServiceID Slot NodeID Status DesiredState".split(' ');
    let mut masked: Value = fields.map(|name| (name, task[name].clone())).collect();
    if task["Status"]["Err"].is_string() {
        masked["Status"]["Err"] = task.masked_error().into();
    }
    masked
}

#[cfg(test)]
mod tests;
